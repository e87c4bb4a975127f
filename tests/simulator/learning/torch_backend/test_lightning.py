"""A `LightningModule` trains as under Lightning's own `Trainer`, or the run says what it lacks."""

import logging
import signal
import warnings

import pytest

import bosphorus
from bosphorus import Trainable
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.results.traces import read_manifest

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    assert_trained_like,
    points,
    total,
)

pytestmark = [
    pytest.mark.torch,
    pytest.mark.slow,
    pytest.mark.filterwarnings('error:.*(model|optimizer). :bosphorus.BosphorusWarning'),
]
DataLoader = torch.utils.data.DataLoader
# Equal samples make the order of the batches irrelevant. An epoch has three batches of two.
TRAIN = torch.utils.data.TensorDataset(torch.ones(6, 4), torch.tensor([2] * 6))


@pytest.fixture
def modules():
    return pytest.importorskip('tests.simulator.learning.torch_backend.lightning_modules')


@pytest.fixture
def samples():
    torch.manual_seed(0)
    return points()


@pytest.fixture
def run(tmp_path, samples):
    def run(model, training='ddp', rounds=30, more=None, **learning):
        scenario = {
            'stop': {'rounds': rounds},
            'evaluate': {'every': '15 rounds'},
            'cluster': {'topology': {'star': {'workers': 2, 'servers': int(training != 'ddp')}}},
            'learning': {'model': model, 'data': ([TRAIN] * 2, samples), 'batch_size': 2}
            | learning,
            'training': training,
        }
        return bosphorus.run(scenario | (more or {}), out=tmp_path, progress=False)

    return run


def fit(module, samples, passes=1):
    """Train for 30 steps, and return the logged validation metrics."""
    import lightning

    with warnings.catch_warnings(action='ignore'):
        trainer = lightning.Trainer(
            accelerator='cpu',
            max_epochs=10,
            accumulate_grad_batches=passes,
            limit_val_batches=0,
            logger=False,
            enable_checkpointing=False,
            enable_progress_bar=False,
            enable_model_summary=False,
        )
        trainer.fit(module, DataLoader(TRAIN, 2 // passes))
        trainer.limit_val_batches = 1.0
        return trainer.validate(module, DataLoader(samples, 5), verbose=False)[0]


@pytest.mark.parametrize(('training', 'rounds'), [('ddp', 30), ({'fedavg': {'local_steps': 5}}, 6)])
@pytest.mark.parametrize('name', ['Scheduled', 'Averaging', 'WarmingUp', 'Recording'])
def test_a_module_trains_as_under_its_trainer(run, modules, samples, name, training, rounds):
    module = getattr(modules, name)()
    results = run(module, training, rounds, eval_batch_size=5)
    assert (module.accuracy.update_count, 'log' in vars(module)) == (0, False)
    logged = fit(module, samples)
    assert_trained_like(results, module)
    expected = logged | {'test_loss': logged['val_loss'], 'test_accuracy': logged['val/top1']}
    for key, value in expected.items():
        assert total(results, key.replace('/', '_')) == pytest.approx(value, rel=1e-4), key


@pytest.mark.parametrize(('training', 'rounds'), [('ddp', 30), ({'fedavg': {'local_steps': 5}}, 6)])
@pytest.mark.parametrize('name', ['Scheduled', 'Averaging', 'WarmingUp', 'Recording'])
def test_gradients_accumulate_as_under_the_trainer(run, modules, samples, name, training, rounds):
    module = getattr(modules, name)()
    results = run(module, training, rounds, batch_size=1, gradient_accumulation_steps=2)
    fit(module, samples, passes=2)
    assert_trained_like(results, module)


def test_a_step_that_calls_training_step_gets_the_hooks_and_the_index(run, modules, samples):
    module = modules.Scheduled()
    model = Trainable(module, step=lambda module, batch: module.training_step(batch, 0)['loss'])
    results = run(model, optimizer=lambda module: module.configure_optimizers())
    fit(module, samples)
    assert_trained_like(results, module)


def test_a_hook_that_the_step_calls_runs_once(run, modules, samples):
    class Counting(modules.Classifier):
        def on_train_batch_start(self, *_):
            self.factor *= 0.9

    def step(module, batch):
        module.on_train_batch_start(batch, 0)
        return module.training_step(batch, 0)

    module = Counting()
    results = run(Trainable(module, step=step))
    fit(module, samples)
    assert_trained_like(results, module)


def test_a_yaml_file_needs_no_optimizer(modules, samples, tmp_path):
    plugin, file = tmp_path / 'mine.py', tmp_path / 'study.yaml'
    plugin.write_text(
        'import torch\n'
        f'from {modules.__name__} import Scheduled\n'
        'def mine(task):\n'
        '    torch.manual_seed(0)\n'
        '    return Scheduled()\n'
        "BOSPHORUS = {'models': {'mine': mine}}\n"
    )
    file.write_text(
        'stop: {rounds: 30}\n'
        'cluster: {topology: {star: {workers: 2}}}\n'
        'learning: {model: mine, batch_size: 2}\n'
        'training: ddp\n'
    )
    data = {'learning.data': ([TRAIN] * 2, samples)}
    results = bosphorus.run(file, overrides=data, plugins=[plugin], out=tmp_path, progress=False)
    torch.manual_seed(0)
    module = modules.Scheduled()
    fit(module, samples)
    assert_trained_like(results, module)


def test_any_other_module_needs_an_optimizer(run):
    with pytest.raises(ScenarioError, match='has no `configure_optimizers`'):
        run(torch.nn.Linear(4, 3))


def test_an_optimizer_in_the_scenario_takes_precedence(run, modules, samples):
    module = modules.Averaging()
    results = run(module, optimizer={'sgd': {'lr': 0.01}})
    module.hparams.lr = 0.01
    fit(module, samples)
    assert_trained_like(results, module)


@pytest.mark.parametrize(('name', 'resumes'), [('WarmingUp', True), ('Scheduled', False)])
def test_a_longer_run_resumes_unless_the_module_reads_the_length(
    run, modules, samples, name, resumes
):
    module, more = getattr(modules, name)(), {'resume': {'every': '1 ms'}}
    run(module, rounds=15, more=more)
    with warnings.catch_warnings(action='ignore'):
        results = run(module, more=more)
    assert ('resumed_from' in read_manifest(results.folders[0])) == resumes
    fit(module, samples)
    assert_trained_like(results, module)


def test_a_logged_metric_can_stop_the_run(run, modules):
    results = run(modules.Classifier(), more={'stop': {'rounds': 30, 'metric': {'val_top1': 0.01}}})
    assert total(results, 'rounds') < 30


@pytest.mark.parametrize(
    'name', ['Augmenting', 'Normalizing', 'SkippingForward', 'WithoutForward', 'LoggingAtTheEnd']
)
def test_the_scores_are_those_of_the_validation_loop(run, modules, samples, name):
    module = getattr(modules, name)()
    results = run(module, eval_batch_size=5)
    logged = fit(module, samples)
    assert total(results, 'test_loss') == pytest.approx(logged['val_loss'], rel=1e-4)
    assert total(results, 'test_accuracy') == pytest.approx(logged['val/top1'])


def test_a_step_may_call_the_layers_as_forward_does(run, modules):
    results = run(modules.CallingItsLayer(), rounds=2, eval_batch_size=5)
    assert total(results, 'test_accuracy') == pytest.approx(1 - total(results, 'misses'))


def test_a_logged_accuracy_does_not_replace_that_of_the_same_layers(run, modules):
    with pytest.warns(bosphorus.BosphorusWarning, match='differs from the accuracy'):
        results = run(modules.LoggingAnotherAccuracy(), rounds=2)
    assert total(results, 'test_accuracy') == pytest.approx(1 - total(results, 'misses'))


def test_a_module_without_validation_warns_only_if_its_step_changes_the_inputs(run, modules):
    run(modules.WithoutValidation(), rounds=1)
    with pytest.warns(bosphorus.BosphorusWarning, match='changes its inputs'):
        run(modules.NormalizingWithoutValidation(), rounds=1)


def test_a_metric_gets_the_outputs_of_the_validation_step(run, modules):
    metrics = {'entropy': torch.nn.functional.cross_entropy}
    results = run(Trainable(modules.Normalizing(), metrics=metrics), rounds=2)
    assert total(results, 'entropy') == pytest.approx(total(results, 'val_loss'))


@pytest.mark.parametrize(
    ('training', 'rounds'),
    [('ddp', 30), ('parameter_server', 30), ({'fedavg': {'local_steps': 5}}, 6)],
)
def test_a_scheduler_sees_the_epoch_that_has_ended(run, modules, samples, training, rounds):
    module = modules.SteppingByEpoch()
    results = run(module, training, rounds)
    fit(module, samples)
    assert_trained_like(results, module)


def test_a_best_score_spans_the_evaluations_of_a_resumed_run(run, modules):
    module = modules.KeepingTheBest()
    more = {'resume': {'every': '1 ms'}, 'evaluate': {'every': '3 rounds'}}
    run(module, rounds=15, more=more, eval_batch_size=5)
    results = run(module, more=more, eval_batch_size=5)
    assert 'resumed_from' in read_manifest(results.folders[0])
    losses = results.curves('test_loss').test_loss.to_numpy()[1:]
    assert losses.argmin() < 4
    assert total(results, 'in_metric') == total(results, 'in_list') == pytest.approx(losses.min())


USES = {
    'exactly once': {'validation_step': lambda self, batch, _: self.layer(-batch[0])},
    'differs from the accuracy': {
        'validation_step': lambda self, batch, _: self.log('val_acc', self(batch[0]).std())
    },
    '`on_fit_end` changes `layer.bias`': {'on_fit_end': lambda self: self.layer.bias.data.zero_()},
    '`teardown` failed after the training': {'teardown': lambda self, _: self.trainer.datamodule},
    'replace `train_dataloader`': {'train_dataloader': lambda self: DataLoader(TRAIN)},
}


@pytest.mark.parametrize('expected', USES)
def test_a_missing_feature_of_the_trainer_is_reported(run, modules, expected):
    with pytest.warns(bosphorus.BosphorusWarning, match=expected):
        results = run(type('Custom', (modules.Classifier,), USES[expected])(), rounds=2)
    assert 0 <= total(results, 'test_accuracy') <= 1


def misspelled(self, *_):
    return self.class_weight


def misspelled_late(self, batch, _):
    loss = torch.nn.functional.cross_entropy(self(batch[0]), batch[1])
    return loss * self.class_weight if self.global_step else loss


IGNORED = {  # the methods of a module, and the error
    'step': ({'training_step': misspelled}, 'class_weight'),
    'later step': ({'training_step': misspelled_late}, 'class_weight'),
    'hook': ({'on_train_batch_end': misspelled}, 'class_weight'),
    'setup': ({'setup': misspelled}, 'class_weight'),
    'validation': ({'validation_step': misspelled}, 'validation loop fails.*class_weight'),
    'trainer': ({'on_train_start': lambda self: self.trainer.datamodule}, 'only the progress'),
    'gather': ({'on_before_backward': lambda self, loss: self.all_gather(loss)}, 'all_gather'),
    'mode': (
        {'on_validation_model_eval': lambda _: None},
        'cannot call `on_validation_model_eval`',
    ),
    'skip': ({'on_train_batch_start': lambda *_: -1}, 'cannot end the training'),
    'lost': ({'on_validation_epoch_end': lambda self: setattr(self, 'factor', 2)}, 'would be lost'),
    'zero': ({'optimizer_zero_grad': lambda *_: None}, 'keeps gradients'),
    'manual': ({'automatic_optimization': False}, 'manual optimization'),
}


@pytest.mark.parametrize('name', IGNORED)
def test_code_that_fails_or_would_be_ignored_stops_the_run(run, modules, name):
    methods, expected = IGNORED[name]
    with pytest.raises(bosphorus.BosphorusError, match=f'(?s){expected}'):
        run(type('Custom', (modules.Classifier,), methods)(), rounds=2)


def test_the_last_hooks_run_once_on_the_trained_weights(run, modules, samples, caplog):
    log = logging.getLogger('hooks')  # the run would undo changes to a list
    caplog.set_level(logging.INFO, 'hooks')

    class Ending(modules.Classifier):
        def on_train_end(self):
            log.info('on_train_end %d %.4f', self.global_step, self.layer.bias[0].item())

        def on_fit_end(self):
            log.info('on_fit_end %s', self.training)

        def teardown(self, stage):
            if stage == 'fit':
                log.info('teardown')

        def prepare_data(self):
            """An empty hook needs no warning."""

    module = Ending()
    results = run(module)
    fit(module, samples)
    calls = [record.message for record in caplog.records if record.name == 'hooks']
    assert (len(calls), calls[:3]) == (6, calls[3:])
    assert_trained_like(results, module)


def test_a_model_checkpoint_gets_one_warning_and_other_callbacks_an_error(run, modules):
    from lightning.pytorch import callbacks

    def having(callback):
        return type('Custom', (modules.Classifier,), {'configure_callbacks': lambda _: callback})()

    with pytest.warns(bosphorus.BosphorusWarning, match='writes nothing.*keep: best') as caught:
        run(having(callbacks.ModelCheckpoint()), rounds=2)
    assert sum('ModelCheckpoint' in str(warning.message) for warning in caught) == 1
    with pytest.raises(bosphorus.BosphorusError, match='cannot call `EarlyStopping`'):
        run(having(callbacks.EarlyStopping('val_loss')), rounds=2)


def test_a_single_worker_and_the_validation_may_gather(run, modules, samples):
    class Gathering(modules.Classifier):
        def validation_step(self, batch, batch_idx):
            super().validation_step(batch, batch_idx)
            self.log('count', float(len(self.all_gather(batch[1]))))

    assert total(run(Gathering(), rounds=1, eval_batch_size=len(samples)), 'count') == len(samples)

    class GatheringInTraining(modules.Classifier):
        def training_step(self, batch, batch_idx):
            return self.all_gather(super().training_step(batch, batch_idx))

    module, alone = GatheringInTraining(), {'cluster': {'topology': {'star': {'workers': 1}}}}
    results = run(module, more=alone, data=(TRAIN, samples))
    fit(module, samples)
    assert_trained_like(results, module)


def test_a_signal_handler_can_end_a_run_during_validation(run, modules):
    def time_out(*_):
        raise TimeoutError

    class Interrupted(modules.Classifier):
        def on_validation_epoch_start(self):
            if self.global_step:  # not in the trial before the run, which has its own fallback
                signal.raise_signal(signal.SIGABRT)

    previous = signal.signal(signal.SIGABRT, time_out)
    try:
        with pytest.raises(TimeoutError):
            run(Interrupted(), rounds=2)
    finally:
        signal.signal(signal.SIGABRT, previous)


def test_a_layer_stays_in_the_mode_that_a_validation_hook_gives_it(run, modules, samples):
    class Adapting(modules.Classifier):
        def __init__(self):
            super().__init__()
            self.norm = torch.nn.BatchNorm1d(4, affine=False, momentum=0.0)

        def on_validation_epoch_start(self):
            self.norm.train()

        def validation_step(self, batch, _):
            outputs = self(self.norm(batch[0]))
            self.log('val_loss', torch.nn.functional.cross_entropy(outputs, batch[1]))

    module = Adapting()
    results = run(module, eval_batch_size=5)
    assert total(results, 'test_loss') == pytest.approx(fit(module, samples)['val_loss'], rel=1e-4)


def test_weights_that_are_swapped_for_validation_and_back_are_scored(run, modules, samples):
    class Swapping(modules.Classifier):
        def on_validation_start(self):
            self.layer.weight.data *= 2

        def on_validation_end(self):
            self.layer.weight.data /= 2

        def validation_step(self, batch, _):
            self.log('val_loss', torch.nn.functional.cross_entropy(self(batch[0]), batch[1]))

    module = Swapping()
    results = run(module, eval_batch_size=5)  # a warning is an error here
    assert total(results, 'test_loss') == pytest.approx(fit(module, samples)['val_loss'], rel=1e-4)

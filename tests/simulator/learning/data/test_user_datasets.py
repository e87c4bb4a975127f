"""Map-style datasets as `learning.data`. The datasets here need no PyTorch."""

import random
import warnings

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import DataError, ScenarioError
from bosphorus.simulator.learning import Learning, Task
from bosphorus.simulator.learning.data import user_datasets
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.learning.gradients import fresh_batches
from bosphorus.simulator.learning.learning import deal
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.registry import ATTACKS, PARTITIONS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers, AttackPeriod
from tests.computed import next_gradient

RNG = np.random.default_rng(0)
INPUTS = RNG.standard_normal((100, 4)).astype(np.float32)
LABELS = (INPUTS[:, 0] > 0).astype(int) + (INPUTS[:, 1] > 0)


class Pairs:
    def __init__(self, inputs, targets):
        self.inputs, self.targets = inputs, targets

    def __len__(self):
        return len(self.inputs)

    def __getitem__(self, index):
        return self.inputs[index], self.targets[index]


class Noisy(Pairs):
    def __init__(self, inputs, targets, scale=0.1):
        super().__init__(inputs, targets)
        self.scale = scale

    def __getitem__(self, index):
        noise = np.random.standard_normal(4) + random.random()
        return self.inputs[index] + self.scale * noise, self.targets[index]


class Mirrored(Pairs):
    """Negates the input and the regression target together."""

    def __getitem__(self, index):
        sign = random.choice([-1, 1])
        return sign * self.inputs[index], sign * self.inputs[index, 0]


TRAIN, TEST = Pairs(INPUTS[:80], LABELS[:80]), Pairs(INPUTS[80:], LABELS[80:])
NOISY = Noisy(INPUTS[:80], LABELS[:80])


def scenario(data, training='fedavg', learning=None, **sections):
    has_server = 'all_reduce' not in training and 'gossip' not in training
    return {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'workers': 4, 'servers': int(has_server)}}},
        'learning': {
            'data': data,
            'model': 'linear',
            'batch_size': 8,
            'optimizer': {'sgd': {'lr': 0.1}},
            **(learning or {}),
        },
        'training': training,
        **sections,
    }


def run(out, *arguments, seed=0, **options):
    return bosphorus.run(scenario(*arguments, **options), out=out, seed=seed, progress=False)


def loss(*arguments, **options):
    return run(*arguments, **options).totals()['test_loss'].item()


def learning_of(value, workers=2):
    data = UserDataset(value)(None)
    data, shards = deal(data, PARTITIONS.read('iid'), workers=workers, seeds=Seeds(0))
    return Learning(data, linear(data.task), shards, Seeds(0), batch=40)


def next_batch(learning, worker):
    rows, noise = learning.next_batches(worker, 1)
    return rows[0], learning.pool._fresh.load(learning.pool.samples, rows[0], noise[0])


def test_a_pair_of_datasets_trains_like_its_arrays(tmp_path):
    arrays = (INPUTS[:80], LABELS[:80], INPUTS[80:], LABELS[80:])
    assert loss(tmp_path, (TRAIN, TEST)) == loss(tmp_path, arrays)


def test_one_dataset_gives_a_fifth_for_testing():
    data = UserDataset(Pairs(INPUTS, LABELS))(None)
    rows = [row.tobytes() for row in (*data.train.inputs, *data.test.inputs)]
    assert sorted(rows) == sorted(row.tobytes() for row in INPUTS)
    assert len(data.test.inputs) == 20
    assert np.abs(np.bincount(data.test.targets) - np.bincount(LABELS) / 5).max() < 1


@pytest.mark.parametrize('form', ['list', 'list and test', 'two lists', 'pairs'])
def test_worker_i_gets_dataset_i(form):
    spans = [slice(0, 10), slice(10, 60), slice(60, 80)]
    trains = [Pairs(INPUTS[span], LABELS[span]) for span in spans]
    tests = [Pairs(INPUTS[80 + k :: 3], LABELS[80 + k :: 3]) for k in range(3)]
    value = {
        'list': trains,
        'list and test': (trains, TEST),
        'two lists': (trains, tests),
        'pairs': list(zip(trains, tests, strict=True)),
    }[form]
    component = UserDataset(value)
    partition = PARTITIONS.read(component.properties.partition)
    data, shards = deal(component(None), partition, workers=3, seeds=Seeds(0))
    own_tests = [split.inputs for split in data.held_out.client_tests]
    assert len(own_tests) == (0 if form == 'list and test' else 3)
    for k, shard in enumerate(shards):
        held = [*data.train.inputs[shard], *(own_tests[k] if form == 'list' else ())]
        assert sorted(map(tuple, held)) == sorted(map(tuple, trains[k].inputs))
        if form in ('two lists', 'pairs'):
            assert np.array_equal(own_tests[k], tests[k].inputs)


@pytest.mark.parametrize(
    'arrange',
    [
        lambda trains, _: trains,
        lambda trains, tests: (trains, tests[0]),
        lambda trains, tests: (trains, tests),
        lambda trains, tests: list(zip(trains, tests, strict=True)),
    ],
    ids=['list', 'list and test', 'two lists', 'pairs'],
)
def test_pairs_of_arrays_in_a_list_are_clients(tmp_path, arrange):
    trains = [(INPUTS[rows], LABELS[rows]) for rows in (slice(20), slice(20, 80))]
    tests = [(INPUTS[rows], LABELS[rows]) for rows in (slice(80, 90), slice(90, 100))]
    datasets = arrange(*([Pairs(*pair) for pair in part] for part in (trains, tests)))
    two = {'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}}}
    assert loss(tmp_path, arrange(trains, tests), **two) == loss(tmp_path, datasets, **two)


SAMPLES = list(zip(INPUTS, LABELS, strict=True))


@pytest.mark.parametrize(
    'value',
    [
        SAMPLES,
        SAMPLES[:2],
        (SAMPLES[:80], SAMPLES[80:]),
        [SAMPLES[:50], SAMPLES[50:]],
        ([SAMPLES[:40], SAMPLES[40:80]], [SAMPLES[80:90], SAMPLES[90:]]),
        [{'x': x, 'label': y} for x, y in SAMPLES],
        ([(0.5, 1.0)] * 9, [(0.5, 1.0)] * 9),
        [INPUTS, LABELS],
    ],
)
def test_a_list_of_samples_or_arrays_gets_the_line_to_write(tmp_path, value):
    with pytest.raises(ScenarioError, match=r'ConcatDataset\(\[samples\]\).*\(inputs, targets\)'):
        run(tmp_path, value)


@pytest.mark.parametrize('learning', [{}, {'partition': 'iid'}])
def test_samples_that_look_like_clients_are_not_pooled(tmp_path, learning):
    with pytest.raises(ScenarioError, match=r'100 pairs .* 4 workers.*ConcatDataset'):
        run(tmp_path, [(row, row[::-1]) for row in np.tile(INPUTS, 3)], learning=learning)
    with pytest.raises(ScenarioError, match=r'one entry per client.*ConcatDataset'):
        run(tmp_path, [(row, row[::-1]) for row in INPUTS], learning=learning)


def test_the_rows_of_the_inputs_may_be_tuples(tmp_path):
    rows = [*map(tuple, INPUTS.tolist())]
    assert loss(tmp_path, (rows, LABELS.tolist())) == loss(tmp_path, (INPUTS, LABELS))


def test_clients_with_named_classes_are_told_to_number_them(tmp_path):
    with pytest.raises(ScenarioError, match="client 0's targets to be numbers"):
        run(tmp_path, [(INPUTS, LABELS.astype(str))] * 4)


def test_a_list_must_have_one_dataset_per_worker(tmp_path):
    with pytest.raises(ScenarioError, match=r'2 clients .* but 4 workers .* tuple is \(train'):
        run(tmp_path, [TRAIN, TEST])


TOKENS = RNG.integers(0, 9, (10, 7))


@pytest.mark.parametrize(
    ('inputs', 'targets', 'task', 'dtype'),
    [
        (np.zeros((10, 3, 8, 9)), LABELS, Task((3, 8, 9), 3), 'float32'),
        (np.zeros((10, 8, 8), np.uint8), LABELS[:, None], Task((8, 8), 3, dtype='uint8'), 'uint8'),
        (INPUTS, INPUTS[:, 0], Task((4,), 1, labels=False, has_scalar_targets=True), 'float32'),
        (TOKENS, LABELS, Task((7,), 3, tokens=9), 'int64'),
        (TOKENS[:, :-1], TOKENS[:, 1:], Task((6,), 9, tokens=9, steps=6, causal=True), 'int64'),
        (
            TOKENS,
            np.where(TOKENS > 4, -100, TOKENS),
            Task((7,), 5, tokens=9, steps=7, ignore_index=-100),
            'int64',
        ),
    ],
)
def test_samples_keep_their_layout_and_type(inputs, targets, task, dtype):
    data = UserDataset((Pairs(inputs, targets),) * 2)(None)
    assert (data.task, data.train.inputs.dtype) == (task._replace(is_native=True), dtype)
    assert np.array_equal(data.train.inputs, inputs)
    assert not task.labels or data.train.targets.min() >= -1


def test_transforms_are_new_per_access_and_depend_only_on_the_worker():
    first, second = learning_of((NOISY, TEST)), learning_of((NOISY, TEST))
    states = random.getstate(), np.random.get_state()[1].tobytes()
    epochs = [next_batch(first, 0) for _ in range(2)]
    noises = [batch.inputs - INPUTS[rows] for rows, batch in epochs]
    assert np.array_equal(*(np.sort(rows) for rows, _ in epochs))
    assert len(np.unique(np.concatenate(noises).round(5), axis=0)) == 80
    assert np.std(noises) == pytest.approx(0.1 * (1 + 1 / 12) ** 0.5, rel=0.15)
    rows, other = next_batch(second, 1)
    assert not np.allclose(other.inputs - INPUTS[rows], noises[0], atol=1e-3)
    assert np.array_equal(next_batch(second, 0)[1].inputs, epochs[0][1].inputs)
    assert (random.getstate(), np.random.get_state()[1].tobytes()) == states


def test_a_gradient_is_that_of_the_transformed_batch():
    learning = learning_of((NOISY, TEST))
    _, (inputs, labels) = next_batch(learning_of((NOISY, TEST)), 1)
    gradient = next_gradient(learning, 1, np.zeros(15, np.float32))
    errors = (1 / 3 - np.eye(3)[labels]) / len(labels)
    assert gradient == pytest.approx([*(inputs.T @ errors).ravel(), *errors.sum(0)], abs=1e-6)


def test_a_random_target_belongs_to_its_input():
    learning = learning_of((Mirrored(INPUTS, LABELS), Pairs(INPUTS, INPUTS[:, 0])))
    rows, (inputs, targets) = next_batch(learning, 0)
    assert np.array_equal(targets, inputs[:, :1])
    assert set(targets[:, 0] / INPUTS[rows, 0]) == {-1, 1}


def test_flipped_labels_keep_the_random_transforms():
    honest, poisoned = learning_of((NOISY, TEST)), learning_of((NOISY, TEST))
    attackers = Attackers('workers', (1,), (ATTACKS.read('label_flip'),), AttackPeriod())
    Adversary([attackers], Seeds(0)).poison(poisoned, [0, 1])
    (_, before), (_, after) = next_batch(honest, 1), next_batch(poisoned, 1)
    assert np.array_equal(after.inputs, before.inputs)
    assert np.array_equal(after.targets, 2 - before.targets)


HELD_OUT = {
    'partition': {'dirichlet': {'alpha': 5}},
    'validation': {'fraction': 0.1, 'keep': 'last'},
    'client_test_fraction': 0.2,
    'server_samples': 8,
    'model': {'mlp': {'hidden': [4], 'dropout': 0.2, 'batch_norm': True}},
}
ATTACK = {'workers': {'count': 1, 'attack': 'label_flip'}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'options'),
    [
        ({'fedavg': {'local_epochs': 2}}, {'learning': HELD_OUT, 'adversary': ATTACK}),
        ('ditto', {'learning': HELD_OUT}),
        *((name, {}) for name in ('scaffold', 'fedbuff', 'parameter_server', 'all_reduce')),
        ('gossip', {}),
    ],
)
def test_samples_read_on_demand_give_the_same_run(tmp_path, monkeypatch, training, options):
    expected = loss(tmp_path / 'stored', (TRAIN, TEST), training, **options)
    monkeypatch.setattr(user_datasets, 'IN_MEMORY_BYTES', 0)
    assert loss(tmp_path / 'read', (TRAIN, TEST), training, **options) == expected
    monkeypatch.setattr(fresh_batches, 'BATCH_BYTES', 1)
    in_parts = loss(tmp_path / 'parts', (TRAIN, TEST), training, **options)
    assert in_parts == pytest.approx(expected, rel=1e-5)


def test_a_run_is_reused_only_for_the_same_samples_and_transforms(tmp_path):
    def folder(train):
        return run(tmp_path, (train, TEST)).folders[0]

    changed = INPUTS[:80].copy()
    changed[41, 2] += 1
    trains = [TRAIN, Pairs(changed, LABELS), NOISY, Noisy(INPUTS[:80], LABELS, 0.2)]
    with warnings.catch_warnings():
        warnings.simplefilter('error', bosphorus.BosphorusWarning)
        folders = [folder(train) for train in trains]
        assert len(set(folders)) == 4
        assert folder(Pairs(INPUTS[:80].copy(), LABELS)) == folders[0]
        assert folder(Noisy(INPUTS[:80].copy(), LABELS[:80].copy())) == folders[2]


@pytest.mark.slow
def test_a_sweep_in_two_processes_gives_the_same_results(tmp_path, monkeypatch):
    (tmp_path / 'jittered.py').write_text(
        'import random\n'
        'class Jittered:\n'
        '    def __init__(self, scale): self.scale = scale\n'
        '    def __len__(self): return 40\n'
        '    def __getitem__(self, i): return [i % 2 + self.scale * random.random()] * 4, i % 2\n'
    )
    monkeypatch.syspath_prepend(tmp_path)
    from jittered import Jittered

    datasets = [(TRAIN, TEST), *((Jittered(k), Pairs(INPUTS, LABELS % 2)) for k in (1, 2))]
    study = scenario('iris', vary={'learning.data': datasets})
    with warnings.catch_warnings():
        warnings.simplefilter('error', bosphorus.BosphorusWarning)
        one, two = (
            bosphorus.run(study, out=tmp_path / str(jobs), jobs=jobs, progress=False)
            for jobs in (1, 2)
        )
    assert [folder.name for folder in one.folders] == [folder.name for folder in two.folders]
    assert list(one.totals()['test_loss']) == list(two.totals()['test_loss'])
    assert one.totals()['test_loss'].nunique() == 3


@pytest.mark.slow
def test_a_plugin_may_return_datasets(tmp_path):
    def pair(_rng):
        return TRAIN, TEST

    def clients(_rng):
        return [TRAIN] * 4

    assert loss(tmp_path, pair) == loss(tmp_path, (TRAIN, TEST))
    with pytest.raises(ScenarioError, match='one dataset per client, which the partition `iid`'):
        run(tmp_path, clients)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('data', 'learning'), [(NOISY, {}), ((NOISY, TEST), {'client_test_fraction': 0.2})]
)
def test_transformed_test_samples_get_a_warning(tmp_path, data, learning):
    with pytest.warns(bosphorus.BosphorusWarning) as caught:
        run(tmp_path, data, learning=learning)
    assert 'random_test_samples' in {item.message.kind for item in caught}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'adversary': {'workers': {'count': 1, 'attack': 'backdoor'}}}, 'changes stored inputs'),
        ({'learning': {'partition': {'feature_skew': {'noise': 1}}}}, 'has random transforms'),
        ({'learning': {'distillation': {'teacher': 'runs/none'}}}, 'labels fixed training samples'),
    ],
)
def test_features_that_need_stored_inputs_are_rejected(tmp_path, options, message):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, (NOISY, TEST), **options)


class OwnGenerator(Pairs):
    rng = np.random.default_rng(0)

    def __getitem__(self, index):
        return self.rng.random(4), index % 2


@pytest.mark.parametrize(
    ('value', 'message'),
    [
        (OwnGenerator(INPUTS, LABELS), 'twice with the same seed'),
        (Pairs(INPUTS[:0], LABELS), 'the dataset is empty'),
        (Pairs(INPUTS, LABELS[:70]), 'Cannot read sample 7. of the dataset: IndexError'),
        (Pairs(INPUTS[:4], LABELS), 'at least 5 samples'),
        ((TRAIN, TEST, TEST), 'tuple of 3 items'),
        (([TRAIN] * 3, [TEST] * 2), '3 training and 2 test sets'),
        ((TRAIN, None), 'item of type NoneType'),
    ],
)
def test_bad_datasets_are_explained(value, message):
    with pytest.raises(DataError, match=message):
        UserDataset(value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('value', 'message'),
    [
        (Pairs([[1.0], [1.0, 2.0]] * 3, LABELS), r'sample 1 of the dataset has shape \(2,\)'),
        (Pairs(['a', 'b'] * 3, LABELS), "found 'a'.* `Trainable"),
        (Pairs([[0.0], [np.nan]] * 3, LABELS), 'input of sample 1 of the dataset is not finite'),
        (Pairs(INPUTS, LABELS - 1), 'Class labels must be 0, 1, ..., found -1'),
        (Pairs(INPUTS, np.zeros((100, 3), int)), r'Targets of shape \(3,\)'),
        ((TRAIN, Pairs(INPUTS[:, :3], LABELS)), 'Use matching transforms'),
    ],
)
def test_samples_that_only_a_module_can_learn_are_explained(tmp_path, value, message):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, value)

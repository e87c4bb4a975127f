"""The metrics of a `Trainable` and of a `LightningModule` have only the directions they declare."""

import pytest

import bosphorus

pytestmark = pytest.mark.torch
torch = pytest.importorskip('torch')


def top1(logits, labels):
    return (logits.argmax(1) == labels).float().mean()


@pytest.fixture
def run(tmp_path):
    def run(model, **sections):
        scenario = {
            'stop': {'rounds': 1},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': {'data': 'iris', 'model': model, 'optimizer': {'sgd': {'lr': 0.1}}},
            'training': 'all_reduce',
        }
        return bosphorus.run(scenario | sections, out=tmp_path, progress=False).runs[0]

    return run


def directions(run):
    return {name: scope['best'] for name, scope in run.scopes.items() if 'best' in scope}


def test_a_trainable_has_the_directions_that_it_lists_or_that_its_objects_declare(run):
    torchmetrics = pytest.importorskip('torchmetrics')
    metrics = dict.fromkeys(('up', 'down', 'my_accuracy'), top1)
    metrics['f1'] = torchmetrics.F1Score('multiclass', num_classes=3)
    metrics['hamming'] = torchmetrics.HammingDistance('multiclass', num_classes=3)
    model = bosphorus.Trainable(
        torch.nn.Linear(4, 3), metrics=metrics, higher_is_better=['up'], lower_is_better=['down']
    )
    assert directions(run(model)) == {
        'up': 'highest',
        'down': 'lowest',
        'my_accuracy': 'neither',
        'f1': 'highest',
        'hamming': 'lowest',
    }
    with pytest.raises(bosphorus.ScenarioError, match=r'my_accuracy: 0\.9}, best: highest'):
        run(model, evaluate={'target': {'my_accuracy': 0.9}})
    stated = run(model, evaluate={'target': {'my_accuracy': 1}, 'best': 'lowest'})
    assert stated.summary['rounds_to_target'] == 0


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'higher_is_better': ['top2']}, "found 'top2'"),
        ({'higher_is_better': True}, 'found True'),
        ({'higher_is_better': ['top1'], 'lower_is_better': ['top1']}, 'in both'),
    ],
)
def test_a_wrong_list_of_directions_is_rejected(options, message):
    with pytest.raises(bosphorus.DataError, match=message):
        bosphorus.Trainable(torch.nn.Linear(4, 3), metrics={'top1': top1}, **options)


def test_the_name_of_a_logged_value_gives_no_direction(run):
    lightning = pytest.importorskip('lightning')
    torchmetrics = pytest.importorskip('torchmetrics')

    class Classifier(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(4, 3)
            self.f1 = torchmetrics.F1Score('multiclass', num_classes=3)

        def forward(self, inputs):
            return self.layer(inputs)

        def training_step(self, batch, batch_idx):
            return torch.nn.functional.cross_entropy(self(batch[0]), batch[1])

        def validation_step(self, batch, batch_idx):
            logits = self(batch[0])
            self.f1(logits, batch[1])
            self.log('terrain_f1', self.f1)
            self.log('terrain_top1', top1(logits, batch[1]))
            self.log('val_loss', torch.nn.functional.cross_entropy(logits, batch[1]))

    expected = {'terrain_f1': 'highest', 'terrain_top1': 'neither', 'val_loss': 'neither'}
    assert directions(run(Classifier())) == expected
    for name in ('terrain_top1', 'val_loss'):
        with pytest.raises(bosphorus.ScenarioError, match=f'by: {name}, best: highest'):
            run(Classifier(), compare={'by': name})

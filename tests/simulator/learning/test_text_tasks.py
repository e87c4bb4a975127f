"""Pairs, regression and responses have the losses that `transformers` gives without padding."""

import json

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.plugin import Shard
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.cli.check import check
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import ATTACKS
from tests.simulator.learning.tiny_text_models import (
    FAMILIES,
    logits_one_by_one,
    random_texts,
    response_loss,
    run_study,
    save_model,
    scenario_of,
    warnings_of,
    write_table,
)

pytestmark = [pytest.mark.torch, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

FIRST, SECOND = random_texts(24, 1), random_texts(24, 2)
LABELS = [k % 3 for k in range(24)]


def table_of(folder, *columns, **options):
    """Return a dataset that trains and tests on these columns, of which the last is the target."""
    names = [*'abc'[: len(columns) - 1], 'y']
    file = write_table(folder / 'rows.tsv', [*zip(*columns, strict=True)], names)
    return {'csv': {'path': file, 'target': 'y', 'test_split': False, **options}}


def pretrained(folder, **options):
    return {'huggingface': {'path': str(folder / 'base'), **options}}


def cross_entropy(logits, labels):
    import torch

    return torch.nn.functional.cross_entropy(logits, torch.tensor(labels))


def final_loss(results):
    return results.totals()['test_loss'].item()


def losses_of_a_step(module, loss, lr):
    import torch

    before = loss()
    before.backward()
    torch.optim.SGD(module.parameters(), lr=lr).step()
    return [before.item(), loss().item()]


@pytest.mark.parametrize('family', FAMILIES)
def test_a_truncated_pair_has_the_loss_of_transformers(tmp_path, family):
    module, tokenizer = save_model(tmp_path / 'base', family, num_labels=3)
    data = table_of(tmp_path, FIRST, SECOND, LABELS, length=12)
    results = run_study(tmp_path, data, pretrained(tmp_path))
    logits = logits_one_by_one(module, tokenizer, FIRST, SECOND, truncation=True, max_length=12)
    assert final_loss(results) == pytest.approx(cross_entropy(logits, LABELS).item(), rel=1e-5)
    assert 'texts were truncated to 12 tokens' in warnings_of(results)


def test_a_custom_module_trains_on_pairs_with_their_token_types(tmp_path):
    module, tokenizer = save_model(tmp_path / 'base', 'bert', num_labels=3)
    data = table_of(tmp_path, FIRST, SECOND, LABELS, tokenizer={'path': str(tmp_path / 'base')})
    results = run_study(tmp_path, data, module, lr=0.1, batch_size='full')
    expected = losses_of_a_step(
        module,
        lambda: cross_entropy(logits_one_by_one(module, tokenizer, FIRST, SECOND), LABELS),
        lr=0.1,
    )
    assert results.curves()['test_loss'].tolist() == pytest.approx(expected, rel=1e-4)
    assert 'token types' not in warnings_of(results)


def test_a_wrapper_that_cannot_take_token_types_is_reported(tmp_path):
    import torch

    class Wrapper(torch.nn.Module):
        def __init__(self):
            super().__init__()
            self.inner = save_model(tmp_path / 'base', 'bert', num_labels=3)[0].train()

        def forward(self, tokens):
            return self.inner(tokens, attention_mask=tokens != 0)

    data = table_of(tmp_path, FIRST, SECOND, LABELS, tokenizer={'path': str(tmp_path / 'base')})
    assert 'gets no token types' in warnings_of(run_study(tmp_path, data, Wrapper()))


@pytest.mark.parametrize(
    ('family', 'scores', 'options'),
    [
        ('bert', [k / 5 for k in range(24)], {}),
        ('gpt2', [k % 5 for k in range(24)], {'kind': 'values'}),
    ],
)
def test_scores_are_a_regression_with_half_the_squared_error(tmp_path, family, scores, options):
    module, tokenizer = save_model(tmp_path / 'base', family, num_labels=1)
    data = table_of(tmp_path, FIRST, SECOND, scores, **options)
    results = run_study(tmp_path, data, pretrained(tmp_path), evaluate={'also': ['rmse']})
    outputs = logits_one_by_one(module, tokenizer, FIRST, SECOND).detach().numpy()
    error = np.mean((outputs[:, 0] - scores) ** 2)
    assert final_loss(results) == pytest.approx(error / 2, rel=1e-5)
    assert results.totals()['rmse'].item() == pytest.approx(error**0.5, rel=1e-5)


def test_a_classifier_gets_a_new_head_for_a_regression(tmp_path):
    save_model(tmp_path / 'base', 'bert', problem_type='single_label_classification')
    data = table_of(tmp_path, FIRST, [k / 5 for k in range(24)])
    results = run_study(tmp_path, data, pretrained(tmp_path, lora={'rank': 1}))
    assert results.totals()['bytes_up'].item() == 2 * 4 * (2 * 16 + 9)


@pytest.mark.parametrize(
    ('family', 'length', 'is_custom'),
    [('gpt2', None, False), ('llama', 8, False), ('gpt2', None, True)],
)
def test_a_step_on_responses_is_that_of_transformers(tmp_path, family, length, is_custom):
    module, tokenizer = save_model(tmp_path / 'base', family, 'CausalLM')
    context = [text * (k % 2) for k, text in enumerate(random_texts(24, 3, (1, 4)))]
    source = {'path': str(tmp_path / 'base')}
    data = table_of(
        tmp_path, FIRST, context, SECOND, kind='response', length=length, tokenizer=source
    )
    results = run_study(
        tmp_path,
        data,
        module if is_custom else pretrained(tmp_path),
        lr=0.1,
        batch_size='full',
        cluster={'topology': {'star': {'clients': 1, 'servers': 1}}},
        learning={'eval_batch_size': 3},
    )
    prompts = [f'{first} {second}' for first, second in zip(FIRST, context, strict=True)]
    expected = losses_of_a_step(
        module, lambda: response_loss(module, tokenizer, prompts, SECOND, length), lr=0.1
    )
    assert results.curves()['test_loss'].tolist() == pytest.approx(expected, rel=1e-4)
    assert ('of these rows were dropped' in warnings_of(results)) == bool(length)


@pytest.mark.parametrize(
    ('family', 'head', 'kind'),
    [('bert', 'SequenceClassification', 'classes'), ('gpt2', 'CausalLM', 'response')],
)
def test_a_long_test_text_does_not_change_the_simulated_time(tmp_path, family, head, kind):
    save_model(tmp_path / 'base', family, head)
    rows = [(text, f'w{k % 2}') for k, text in enumerate(random_texts(16, sizes=(6, 7)))]
    data = {'path': write_table(tmp_path / 'train.tsv', rows, 'xy'), 'target': 'y', 'kind': kind}
    seconds = []
    for size in 6, 100:
        data['test_path'] = write_table(tmp_path / 'test.tsv', [*rows, ('w1 ' * size, 'w0')], 'xy')
        results = run_study(tmp_path, {'csv': data}, pretrained(tmp_path))
        seconds.append(results.totals()['simulated_seconds'].item())
        manifest = json.loads((results.folders[0] / 'manifest.json').read_text())
        assert manifest['model']['simulated_length'] == {'bert': 6 + 2, 'gpt2': 6 + 1}[family]
        assert 'padding' not in warnings_of(results)
    assert seconds[0] == seconds[1]


def test_check_prints_the_simulated_length(tmp_path):
    save_model(tmp_path / 'base', 'gpt2')
    data = table_of(tmp_path, ['w1 w2 w3', 'w4'] * 12, LABELS)
    file = tmp_path / 'study.yaml'
    file.write_text(json.dumps(scenario_of(data, pretrained(tmp_path), 0.1, batch_size=1)))
    assert 'simulated with 2 tokens' in CliRunner().invoke(check, [str(file)]).output


def test_only_the_longest_row_of_a_batch_is_computed(tmp_path):
    import torch

    save_model(tmp_path / 'base', 'gpt2', 'CausalLM')
    rows = [(text,) for text in random_texts(20, sizes=(3, 7))]
    data = {'csv': {'path': write_table(tmp_path / 'rows.csv', rows, ['text']), 'target': 'text'}}
    widths = set()

    def record(layer, arguments):
        if isinstance(layer, torch.nn.LayerNorm) and len(arguments[0]) == 4:  # not a trial pass
            widths.add(arguments[0].shape[1])

    with torch.nn.modules.module.register_module_forward_pre_hook(record):
        run_study(tmp_path, data, pretrained(tmp_path))
    assert widths
    assert max(widths) <= 6 + 1  # of 128


def test_predictions_keep_the_order_of_rows_of_different_lengths(tmp_path):
    module, tokenizer = save_model(tmp_path / 'base', 'gpt2', num_labels=3)
    scenario = scenario_of(table_of(tmp_path, FIRST, LABELS), pretrained(tmp_path), name='order')
    learning = build_setup(Scenario.model_validate(scenario)).learning
    model = learning.model
    model.scorer.eval_batch_size = 5
    parameters = model.init(np.random.default_rng(0))
    labels, predicted = model.scorer.classify(parameters, learning.data.test, model.statistics)
    assert labels.tolist() == LABELS
    assert predicted.tolist() == logits_one_by_one(module, tokenizer, FIRST).argmax(1).tolist()


@pytest.mark.parametrize('is_pretrained', [True, False])
def test_a_run_that_is_mostly_padding_warns_until_its_advice_is_followed(tmp_path, is_pretrained):
    save_model(tmp_path / 'base', 'bert', num_labels=3)
    model = pretrained(tmp_path) if is_pretrained else 'rnn'
    texts, source = ['w1 ' * 98, *['w2 w3'] * 23], {'path': str(tmp_path / 'base')}
    data = table_of(tmp_path, texts, LABELS, tokenizer=source)
    warnings = warnings_of(run_study(tmp_path, data, model, batch_size=12))
    # Half of all batches hold the row of 100 tokens.
    assert f'simulated with {52 if is_pretrained else 100} tokens' in warnings
    length = int(warnings.split('`length` to at most ')[1][:2].rstrip(',.'))
    data['csv']['length'] = length
    assert 'padding' not in warnings_of(run_study(tmp_path, data, model, batch_size=12))


def test_a_pretrained_module_does_not_silently_get_characters_or_features(tmp_path, monkeypatch):
    import peft
    import transformers

    monkeypatch.chdir(tmp_path)
    untrained, _ = save_model(tmp_path / 'base', 'bert', num_labels=3)
    loaded = transformers.AutoModelForSequenceClassification.from_pretrained(tmp_path / 'base')
    loaded = peft.get_peft_model(loaded, peft.LoraConfig(r=2, task_type='SEQ_CLS'))
    file = write_table(tmp_path / 'a.tsv', [*zip(FIRST, LABELS, strict=True)], ['text', 'label'])
    data = {'huggingface': {'path': file}}
    advice = '`tokenizer: {path: base}`'  # a stored message is relative to the working directory
    assert advice in warnings_of(run_study(tmp_path, data, loaded))
    assert 'tokenizer' not in warnings_of(run_study(tmp_path, data, untrained))
    with pytest.raises(bosphorus.BosphorusError, match="Set the dataset's `tokenizer`"):
        run_study(tmp_path, {'csv': {'path': file, 'target': 'label'}}, loaded)


def attacked_responses(folder, attack):
    save_model(folder / 'base', 'gpt2', 'CausalLM')
    adversary = {'workers': {'nodes': [1], 'attack': attack}}
    data = table_of(folder, FIRST, SECOND, kind='response')
    return run_study(folder, data, pretrained(folder), adversary=adversary)


def test_label_flip_leaves_prompts_and_padding_without_a_target(tmp_path, rng):
    samples = Shard(np.zeros((1, 4)), np.array([[-1, 0, 7, -1]]), classes=10)
    assert ATTACKS['label_flip'](samples, rng).targets.tolist() == [[-1, 9, 2, -1]]
    assert attacked_responses(tmp_path, 'label_flip').runs[0].finished


@pytest.mark.parametrize('attack', ['backdoor', {'label_flip': {'source': 10, 'target': 11}}])
def test_targeted_attacks_reject_a_label_per_token(tmp_path, attack):
    with pytest.raises(bosphorus.ScenarioError, match='requires one label per sample'):
        attacked_responses(tmp_path, attack)

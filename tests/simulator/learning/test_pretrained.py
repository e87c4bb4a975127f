"""Pretrained models and tokenizers. All but one test use tiny random models in local folders."""

import json
import shutil

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import DataError, ScenarioError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.data.downloads import NotDownloadedError, without_downloads
from bosphorus.simulator.learning.data.pretrained_source import pretrained_files
from bosphorus.simulator.registry import DATA, MODELS
from tests.simulator.learning.tiny_pretrained import TOKENS, save_models, text_of

NEXT = Task((6,), 20, tokens=20, steps=6, causal=True)
LABEL = Task((6,), 3, tokens=20)
LORA = {'rank': 2, 'alpha': 4}


@pytest.fixture(scope='module')
def folders(tmp_path_factory):
    return save_models(tmp_path_factory.mktemp('pretrained'))


def model_of(folder, task, **options):
    return MODELS.read({'huggingface': {'path': str(folder), **options}})(task)


def run(out, data, model, **learning):
    scenario = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'star': {'clients': 2, 'servers': 1}}},
        'learning': {'data': data, 'model': {'huggingface': model}, **learning},
        'training': {'fedavg': {'local_steps': 1}},
    }
    scenario['learning'].setdefault('optimizer', {'sgd': {'lr': 0.5}})
    return bosphorus.run(scenario, out=out, progress=False)


@pytest.mark.torch
@pytest.mark.parametrize('lora', [LORA, None])
def test_a_round_is_a_step_of_a_plain_loop(folders, tmp_path, lora):
    import peft
    import torch
    import transformers
    from safetensors.torch import load_file

    from bosphorus.simulator.assembly.model_files import read_model
    from bosphorus.simulator.assembly.weights import write_weights

    data = {'text': {'path': folders / 'text.txt', 'length': 8}}
    states = []
    for lr in (1e-30, 0.5):  # the first run keeps the initial model
        model = {'path': folders / 'gpt', 'lora': lora}
        results = run(tmp_path, data, model, batch_size='full', optimizer={'sgd': {'lr': lr}})
        write_weights(read_model(results.folders[0] / 'model.npz'), tmp_path / f'{lr}.safetensors')
        states.append(load_file(tmp_path / f'{lr}.safetensors'))

    module = transformers.AutoModelForCausalLM.from_pretrained(folders / 'gpt', use_kernels=False)
    if lora:
        config = peft.LoraConfig(r=2, lora_alpha=4, fan_in_fan_out=True)
        module = peft.get_peft_model(module, config)
        module.load_state_dict({k: v for k, v in states[0].items() if 'lora_A' in k}, strict=False)
    windows = [torch.tensor(TOKENS[start : start + 9]) for start in range(0, 392, 8)]
    train = torch.stack([window for k, window in enumerate(windows) if k % 5 != 4])
    module(input_ids=train, labels=train).loss.backward()
    torch.optim.SGD(module.parameters(), lr=0.5).step()
    assert states[1].keys() == module.state_dict().keys()
    for name, expected in module.state_dict().items():
        assert np.allclose(states[1][name], expected, atol=2e-6), name
    trained = sum(p.numel() for p in module.parameters() if p.requires_grad)
    assert results.totals()['bytes_up'].item() == 2 * 4 * trained


@pytest.mark.torch
@pytest.mark.parametrize('name', ['gpt', 'bert'])
def test_a_classifier_ignores_padding_and_trains_its_head(folders, name):
    padded = np.array([[[7, 8, 9, -1, -1, -1], [9, 8, 7, 6, 5, 10]]])
    outputs = []
    for task, inputs in ((LABEL, padded), (LABEL._replace(inputs=(3,)), padded[:, :1, :3])):
        model = model_of(folders / name, task, lora=LORA)
        outputs.append(model.outputs(model.init(np.random.default_rng(0))[None], inputs)[0, 0])
    assert outputs[0] == pytest.approx(outputs[1], abs=1e-6)
    assert model.dimension == {'gpt': 2 * 2 * (8 + 24) + 24, 'bert': 2 * 2 * (8 + 8) + 27}[name]


@pytest.mark.torch
def test_rows_are_tokenized_for_classification_or_for_the_next_token(
    folders, tmp_path, monkeypatch
):
    monkeypatch.setattr('datasets.config.HF_DATASETS_CACHE', tmp_path / 'cache')
    rows = [
        {'text': text_of(TOKENS[k : k + 3 + k % 2]), 'label': 0, 'user': k % 2} for k in range(10)
    ]
    rows[0]['label'] = 1
    file = tmp_path / 'rows.jsonl'
    file.write_text('\n'.join(map(json.dumps, rows)))

    def load(name, **options):
        options |= {'path': str(file), 'client': 'user', 'tokenizer': {'path': str(folders / name)}}
        return DATA.read({'huggingface': options})(None)

    labeled = load('bert')
    assert labeled.train.inputs[:2].tolist() == [[2, *TOKENS[:3], 3, -1], [2, *TOKENS[1:5], 3]]
    assert (labeled.train.targets[:2].tolist(), labeled.task.outputs) == ([1, 0], 2)
    text = load('gpt', target='text', length=3)
    assert text.train.inputs[:2].tolist() == [[*TOKENS[:3]], [*TOKENS[1:4]]]
    assert text.train.targets[:3].tolist() == [[*TOKENS[1:3], 4], [*TOKENS[2:5]], [4, -1, -1]]
    assert text.columns['user'][:3].tolist() == [0, 1, 1]
    results = run(
        tmp_path, {'huggingface': {'path': file, 'client': 'user'}}, {'path': folders / 'bert'}
    )
    assert np.isfinite(results.totals()['test_loss'].item())


@pytest.mark.torch
def test_topics_and_roles_use_the_tokenizer(folders, monkeypatch):
    topics = DATA.read({'text': {'ask': 'topic', 'tokenizer': {'path': str(folders / 'bert')}}})
    window = topics(np.random.default_rng(0)).train.inputs[0]
    assert (len(window), window[0], window[-1]) == (32, 2, 3)
    module = 'bosphorus.simulator.learning.data.shakespeare'
    monkeypatch.setattr(f'{module}.read_files', lambda *_: [('train', b''), ('test', b'')])
    monkeypatch.setattr(f'{module}._read_speeches', lambda *_: [('A', 'w0 w1 w2'), ('B', 'w3')])
    options = {'length': 2, 'tokenizer': {'path': str(folders / 'gpt')}}
    plays = DATA.read({'shakespeare': options})(None)
    assert plays.train.targets.tolist() == [[6, 7], [4, -1], [4, -1]]
    assert plays.columns['role'].tolist() == ['A', 'A', 'B']


@pytest.mark.torch
def test_changed_weights_in_a_folder_repeat_the_run(folders, tmp_path):
    from safetensors.numpy import load_file, save_file

    model = {'path': shutil.copytree(folders / 'gpt', tmp_path / 'gpt')}
    data = {'text': {'path': folders / 'text.txt', 'length': 8}}
    first, same = (run(tmp_path, data, model) for _ in range(2))
    file = tmp_path / 'gpt' / 'model.safetensors'
    save_file({name: 2 * values for name, values in load_file(file).items()}, file)
    other = run(tmp_path, data, model)
    assert first.folders == same.folders != other.folders
    assert first.totals()['test_loss'].item() != other.totals()['test_loss'].item()


@pytest.mark.torch
@pytest.mark.parametrize(
    ('name', 'task', 'options', 'message'),
    [
        ('bert', NEXT, {}, 'attends to later tokens'),
        ('gpt', NEXT._replace(tokens=21), {}, 'has 20 token ids'),
        ('gpt', NEXT._replace(inputs=(17,), steps=17), {}, 'at most 16 tokens'),
        ('gpt', NEXT, {'lora': {'target_modules': ['c_attn', 'q']}}, 'c_attn, c_fc, c_proj'),
        ('missing', NEXT, {}, 'Expected a folder written by `save_pretrained`'),
    ],
)
def test_a_model_that_does_not_fit_is_rejected(folders, name, task, options, message):
    with pytest.raises(DataError, match=message):
        model_of(folders / name, task, **options)


@pytest.mark.torch
def test_check_does_not_download():
    pytest.importorskip('transformers')
    with without_downloads(), pytest.raises(NotDownloadedError):
        MODELS.read({'huggingface': {'name': 'nobody/not-cached'}})(NEXT)


@pytest.mark.torch
def test_distilgpt2_by_name_starts_from_its_pretrained_weights(tmp_path, monkeypatch):
    pytest.importorskip('peft')
    monkeypatch.delenv('BOSPHORUS_OFFLINE', raising=False)
    (tmp_path / 'text.txt').write_text('The capital of the United States is Washington. ' * 20)
    data = {'text': {'path': tmp_path / 'text.txt', 'length': 9, 'samples': 10}}
    model = {'name': 'distilbert/distilgpt2', 'lora': {'rank': 8}}
    totals = run(tmp_path, data, model, batch_size=1, optimizer={'sgd': {'lr': 0.01}}).totals()
    assert totals['bytes_up'].item() == 2 * 4 * 6 * 8 * (768 + 3 * 768)
    assert totals['test_loss'].item() < 6  # a random model has log(50257) = 10.8


@pytest.mark.parametrize(
    ('data', 'model', 'message'),
    [
        ('digits', {'name': 'a/b'}, 'Expected sequences of tokens'),
        ('text', {}, 'Specify either `name`'),
        ('text', {'name': './model'}, 'Use `path` instead'),
        ({'text': {'unit': 'words'}}, {'name': 'a/b'}, 'do not apply to a pretrained tokenizer'),
        ({'text': {'ask': 'masked'}}, {'name': 'a/b'}, 'does not support a pretrained tokenizer'),
    ],
)
def test_contradictory_settings_are_rejected_without_the_libraries(tmp_path, data, model, message):
    with pytest.raises(ScenarioError, match=message):
        run(tmp_path, data, model)


def test_a_dataset_with_its_own_vocabulary_is_rejected(tmp_path):
    user = {'x': ['ab', 'ba'] * 5, 'y': ['a', 'b'] * 5}
    (tmp_path / 'leaf.json').write_text(json.dumps({'user_data': {'a': user, 'b': user}}))
    with pytest.raises(ScenarioError, match='requires its own token ids'):
        run(tmp_path, {'leaf': {'path': tmp_path / 'leaf.json'}}, {'name': 'a/b'})


def logits_of(model, tokens):
    return model.outputs(model.init(np.random.default_rng(0))[None], np.array([tokens]))[0]


def save_classifier(folders, name, folder, **options):
    import torch
    import transformers

    torch.manual_seed(0)
    loader = transformers.AutoModelForSequenceClassification
    module = loader.from_pretrained(folders / name, use_kernels=False, **options).eval()
    module.save_pretrained(folder)
    transformers.AutoTokenizer.from_pretrained(folders / name).save_pretrained(folder)
    return module


@pytest.mark.torch
def test_a_decoder_classifies_at_a_final_end_of_text_token(folders, tmp_path):
    import torch

    module = save_classifier(folders, 'gpt', tmp_path, num_labels=3)
    rows = [[7, 8, 9, 6, 5, 4], [7, 8, 4], [7, 0]]
    expected = torch.cat([module(torch.tensor([row])).logits for row in rows]).detach().numpy()
    padded = [row + [-1] * (6 - len(row)) for row in rows]
    assert logits_of(model_of(tmp_path, LABEL), padded) == pytest.approx(expected, abs=1e-5)


@pytest.mark.torch
def test_classes_are_matched_to_the_labels_of_the_checkpoint(folders, tmp_path):
    import torch

    labels = {0: 'NO', 1: 'YES', 2: 'MAYBE'}
    module = save_classifier(folders, 'bert', tmp_path / 'nli', id2label=labels)
    (tmp_path / 'rows.csv').write_text('text,label\n' + 'w0,no\nw1,yes\nw2,maybe\n' * 5)
    data = {'huggingface': {'path': tmp_path / 'rows.csv'}}
    results = run(tmp_path / 'runs', data, {'path': tmp_path / 'nli'})
    tokens = torch.tensor([[2, 5, 3], [2, 6, 3], [2, 7, 3]])
    expected = module(tokens, labels=torch.arange(3)).loss.item()
    assert results.curves()['test_loss'][0] == pytest.approx(expected, rel=1e-5)
    with collect_warnings() as messages:
        model_of(tmp_path / 'nli', LABEL._replace(classes=('a', 'b', 'c')))
    assert "are not the checkpoint's labels" in messages[0]


@pytest.mark.torch
@pytest.mark.parametrize('task_type', ['CAUSAL_LM', 'SEQ_CLS'])
def test_a_saved_adapter_is_continued(folders, tmp_path, task_type):
    import peft
    import torch
    import transformers

    base = shutil.copytree(folders / 'gpt', tmp_path / 'base')
    torch.manual_seed(0)
    tokens = torch.randint(5, 20, (4, 7))
    inputs = tokens[:, :-1]
    is_causal = task_type == 'CAUSAL_LM'
    targets = tokens[:, 1:] if is_causal else torch.arange(4) % 2
    loader = 'AutoModelForCausalLM' if is_causal else 'AutoModelForSequenceClassification'
    module = getattr(transformers, loader).from_pretrained(base, pad_token_id=0, use_kernels=False)
    config = peft.LoraConfig(
        task_type=task_type, r=2, lora_alpha=4, fan_in_fan_out=True, init_lora_weights=False
    )
    module = peft.get_peft_model(module, config)
    module.save_pretrained(tmp_path / 'adapter')
    optimizer, expected = torch.optim.SGD(module.parameters(), lr=0.5), []
    for _ in range(2):
        logits = module(input_ids=inputs).logits
        loss = torch.nn.functional.cross_entropy(logits.flatten(0, -2), targets.flatten())
        expected.append(loss.item())
        loss.backward()
        optimizer.step()

    data = (torch.utils.data.TensorDataset(inputs, targets),) * 2
    start = tmp_path / 'adapter' / 'adapter_model.safetensors'
    for model, options in (
        ({'path': tmp_path / 'adapter'}, {}),
        ({'path': base, 'lora': LORA}, {'start': start}),
        ({'path': base, 'lora': LORA}, {'start': start, 'start_layers': 'fitting'}),
    ):
        results = run(tmp_path / 'runs', data, model, batch_size='full', **options)
        assert results.curves()['test_loss'].tolist() == pytest.approx(expected, rel=1e-4)
    assert base / 'model.safetensors' in pretrained_files(tmp_path / 'adapter')
    for lora, message in (({'rank': 2}, '`lora_alpha` = 4'), ({'alpha': 4}, 'the model lacks')):
        with pytest.raises(bosphorus.BosphorusError, match=message):
            run(tmp_path / 'runs', data, {'path': base, 'lora': lora}, start=start)
    shutil.rmtree(base)
    with pytest.raises(DataError, match='its base model was not found'):
        model_of(tmp_path / 'adapter', NEXT)

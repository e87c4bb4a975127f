"""What users wait for besides training: short runs, results in a notebook, and exports."""

import json
from itertools import count

import matplotlib.pyplot as plt
import numpy as np
import pyarrow.compute as pc
import pyarrow.dataset as ds
import pytest
from click.testing import CliRunner
from PIL import Image, ImageSequence

import bosphorus
from bosphorus.analysis.export.timeline import events, write_timeline
from bosphorus.analysis.groups import group
from bosphorus.analysis.player.animation import write_animation
from bosphorus.analysis.reading.load import read_run
from bosphorus.analysis.reading.small_table import open_parts
from bosphorus.simulator.cli import main
from bosphorus.simulator.scenario.spec import to_yaml
from tests.benchmarks.timing import LR, LoopTimer, RoundTimer, Runs, print_ratio, time_in_turns

STUDY = {
    'name': 'short',
    'stop': {'rounds': 20},
    'evaluate': {'every': '5 rounds'},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}},
    'variants': {'server': {'training': 'parameter_server'}, 'ring': {'training': 'all_reduce'}},
    'vary': {'seed': [*range(15)]},
}
NOTEBOOK = (
    repr,
    lambda results: results._repr_html_(),
    lambda results: results.totals(),
    lambda results: results.curves(),
    lambda results: plt.close(results.plot().figure),
    lambda results: plt.close(results.plot(y='test_loss').figure),
    lambda results: results.headline,
)


@pytest.fixture(scope='module')
def folders(tmp_path_factory):
    return bosphorus.run(STUDY, out=tmp_path_factory.mktemp('short'), progress=False).folders


@pytest.fixture(scope='module')
def ring(tmp_path_factory):
    """The folder of a ring all-reduce among 16 workers."""
    learning = {'data': 'digits', 'model': 'mlp'}
    runs = Runs(
        tmp_path_factory.mktemp('ring'), 16, learning, {'all_reduce': {'algorithm': 'ring'}}
    )
    return bosphorus.load(runs(30)).folders[0]


def test_checking_and_storing_short_runs(guard, tmp_path):
    file = tmp_path / 'short.yaml'
    file.write_text(to_yaml(STUDY | {'stop': {'rounds': 1}, 'vary': {'seed': [*range(5)]}}))
    outs = (str(tmp_path / str(number)) for number in count())

    def run():
        words = ['run', str(file), '--jobs', '1', '--no-report', '--out', next(outs)]
        assert CliRunner().invoke(main, words).exit_code == 0

    guard(run)


def test_a_notebook_against_reading_the_runs_for_each_call(guard, in_turns, folders):
    def kept():
        results = bosphorus.Results(folders, {})
        for call in NOTEBOOK:
            call(results)

    def read_again():
        for call in NOTEBOOK:
            call(bosphorus.Results(folders, {}))

    guard(kept)
    ours, baseline = in_turns(kept, read_again, turns=3)
    print_ratio('Time relative to reading again', ours / baseline, at_most=0.8)


def test_small_tables_against_a_scanner(guard, in_turns, folders):
    paths = [[str(folder / 'metrics' / 'part-00000.parquet')] for folder in folders]
    where = pc.field('device') == -1

    def direct():
        return [open_parts(parts, may_keep=False).to_table(filter=where) for parts in paths]

    def scanned():
        return [ds.dataset(parts).to_table(filter=where) for parts in paths]

    assert guard(direct) == scanned()
    ours, baseline = in_turns(direct, scanned, turns=5)
    print_ratio('Time relative to a scanner', ours / baseline, at_most=0.5)


def test_the_timeline_against_dumping_each_event(guard, in_turns, ring, tmp_path):
    def export():
        return write_timeline(read_run(ring), tmp_path / 'timeline.json')

    def dump_each():
        with (tmp_path / 'events.json').open('w') as file:
            for event in events(read_run(ring)):
                file.write(json.dumps(event, ensure_ascii=False, separators=(',', ':')))

    guard(export)
    ours, baseline = in_turns(export, dump_each, turns=3)
    print_ratio('Time relative to json.dumps', ours / baseline, at_most=0.6)


def test_an_animation_against_encoding_its_frames(guard, in_turns, ring, tmp_path):
    def export():
        return write_animation(group([read_run(ring)]), tmp_path / 'round.gif')

    with Image.open(guard(export)) as animation:
        first, *others = (frame.convert('RGB') for frame in ImageSequence.Iterator(animation))

    def encode():
        first.save(tmp_path / 'frames.gif', save_all=True, append_images=others)

    ours, baseline = in_turns(export, encode, turns=3)
    print_ratio('Time relative to Pillow', ours / baseline, at_most=1)


def test_rounds_of_a_gru_against_an_eager_loop(guard, torch, tmp_path):
    """One worker, 192 units, 40 positions and batches of 16, including the recounts of FLOPs."""
    nn, rounds = torch.nn, 100

    class Recurrent(nn.Module):
        def __init__(self):
            super().__init__()
            self.embed, self.body = nn.Embedding(64, 32), nn.GRU(32, 192, batch_first=True)
            self.head = nn.Linear(192, 64)

        def forward(self, tokens):
            return self.head(self.body(self.embed(tokens))[0])

    tokens = torch.from_numpy(np.random.default_rng(0).integers(64, size=(256, 41)))
    data = tuple(
        torch.utils.data.TensorDataset(part[:, :-1], part[:, 1:]) for part in tokens.split(240)
    )
    peer = Recurrent()
    descent = torch.optim.SGD(peer.parameters(), lr=LR)

    def eager(steps):
        for rows in torch.randint(240, (steps, 16)):
            descent.zero_grad()
            outputs = peer(tokens[rows, :-1]).flatten(0, 1)
            nn.functional.cross_entropy(outputs, tokens[rows, 1:].flatten()).backward()
            descent.step()

    runs = Runs(tmp_path, 1, {'data': data, 'model': Recurrent(), 'batch_size': 16}, 'all_reduce')
    guard(runs, rounds=20)
    ours, loop = time_in_turns(RoundTimer(runs, rounds), LoopTimer(eager, rounds))
    print_ratio('Time relative to an eager loop', ours / loop, at_most=1.17)

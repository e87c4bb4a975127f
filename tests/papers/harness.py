"""A least-squares problem, and runs of Bosphorus on it that a reference loop is compared with."""

import json
import warnings
from collections import defaultdict

import numpy as np

import bosphorus
from bosphorus.plugin import Network, dense, head
from tests.papers.optimizers import PLAIN

TOLERANCE = 2e-5  # relative; Bosphorus computes in float32 and the loops in float64
FLOAT_BYTES = 4
ROUNDS = 8
UNEVEN = {'stragglers': {'lognormal': {'sigma': 0.7}}, 'device': {'speed': '1 Mflop/s'}}
"""A cluster in which the duration of each step is random, so that workers overtake each other."""

_training_passes = []  # of the current run: a checksum of the inputs, and the parameters


def covers(category, *names):
    """Declare that a test is the reference loop of these components of a registry category."""

    def declare(test):
        test.covers = [*getattr(test, 'covers', ()), *((category, name) for name in names)]
        return test

    return declare


def timed_cluster(problem, *, gradient, transfer):
    """Return a cluster in which a gradient and a lone transfer of the model take these seconds.

    With a few hundred samples per worker, the time of vector arithmetic is negligible.
    """
    flop_count = 6 * problem.samples * problem.shape[0] * problem.shape[1]
    return {
        'device': {'speed': f'{flop_count / gradient} flop/s'},
        'link': {'bandwidth': f'{problem.model_bytes / transfer} B/s', 'latency': '1 us'},
        'transport': 'ideal',
    }


class Problem:
    """Least squares with full batches, in which every worker has a different optimum.

    It has `n` workers and `d` parameters. `points` lists, per worker, the parameters at which the
    loop has taken gradients.
    """

    def __init__(self, workers=6, inputs=6, outputs=5, samples=8):
        self.n = workers
        self.d = (inputs + 1) * outputs
        self.shape = (inputs, outputs)
        self.samples = samples
        self.model_bytes = FLOAT_BYTES * self.d
        self.points = defaultdict(list)

        rng = np.random.default_rng(0)
        features = rng.standard_normal((workers, samples, inputs)).astype('f4')
        optima = rng.standard_normal(self.shape) + rng.standard_normal((workers, *self.shape))
        targets = features @ optima + rng.standard_normal((workers, 1, outputs))
        self.inputs = features.astype(float)
        self.targets = targets.astype('f4').astype(float)

    def gradient(self, worker, model):
        """Return a worker's gradient, and record the point."""
        self.points[worker].append(np.array(model))
        weights, bias = self.layers(model)
        error = self.inputs[worker] @ weights + bias - self.targets[worker]
        return np.r_[(self.inputs[worker].T @ error).ravel(), error.sum(0)] / self.samples

    def gradients(self, models):
        """Return one gradient per worker, at a common model or at one model per worker."""
        models = np.broadcast_to(models, (self.n, self.d))
        return np.array([self.gradient(worker, model) for worker, model in enumerate(models)])

    def layers(self, model):
        """Split a vector into the weight matrix and the bias."""
        outputs = self.shape[1]
        return model[:-outputs].reshape(self.shape), model[-outputs:]

    def save(self, path):
        """Write the dataset, with each sample's worker in the column `site`."""
        inputs = np.concatenate(self.inputs).astype('f4')
        targets = np.concatenate(self.targets).astype('f4')
        site = np.repeat(np.arange(self.n), self.samples)
        np.savez(
            path,
            site=site,
            inputs=inputs,
            targets=targets,
            test_inputs=inputs,
            test_targets=targets,
        )


def recording_linear(task):
    """A linear model that records the parameters of each training pass."""
    layer = dense(task.inputs[0], head(None, task).units, 'glorot_uniform')

    def forward(parameters, inputs, context):
        if context.training:
            for weights, bias, batch in zip(*parameters, inputs, strict=False):
                point = np.r_[weights.ravel(), bias].astype(float)
                _training_passes.append((np.abs(batch).sum(dtype=float), point))
        return layer.forward(parameters, inputs, context)

    return Network([layer._replace(forward=forward, split=None)], head(None, task).loss)


class Run:
    """One run of Bosphorus on a problem. Tests create it with the `simulate` fixture.

    Attributes
    ----------
    start, starts
        The initial model, and one copy of it per worker.
    model
        The final model.
    points
        Per worker, the parameters at which Bosphorus took gradients.
    summary, messages
        The run's summary and its table of messages. `table` returns any other table.
    """

    def __init__(
        self,
        folder,
        problem,
        training,
        setting=PLAIN,
        *,
        rounds=ROUNDS,
        servers=0,
        cluster=(),
        learning=(),
        **sections,
    ):
        problem.save(folder / 'data.npz')
        scenario = {
            'name': 'loop',
            'stop': {'rounds': rounds},
            'evaluate': {'every': f'{rounds} rounds'},
            'cluster': {
                'topology': {'star': {'workers': problem.n, 'servers': servers}},
                **dict(cluster),
            },
            'learning': {
                'data': {'npz': {'path': str(folder / 'data.npz'), 'kind': 'values'}},
                'partition': {'column': {'name': 'site'}},
                'model': recording_linear,
                'batch_size': problem.samples,
                **setting.learning,
                **dict(learning),
            },
            'training': training,
            **sections,
        }
        _training_passes.clear()
        with warnings.catch_warnings():
            warnings.simplefilter('ignore', bosphorus.BosphorusWarning)  # the summary has them
            results = bosphorus.run(scenario, out=folder, progress=False)

        [model_file] = folder.glob('**/model.npz')
        with np.load(model_file) as arrays:
            self.model = arrays['parameters'].astype(float)
        self.folder = model_file.parent
        self.summary = json.loads((self.folder / 'summary.json').read_text())
        self.table = results.table
        self.messages = results.table('messages')
        self.problem = problem
        self.points = _points_by_worker(problem)
        self.scenario = scenario
        if _training_passes:  # there are none if `learning` names another model
            self.start = _training_passes[0][1]
            self.starts = np.tile(self.start, (problem.n, 1))
        problem.points.clear()

    def links(self, number=1):
        """Return the matrix with 1 at (i, j) if worker j sent to worker i in a round, from 1."""
        sent = self.messages[self.messages.step == number]
        matrix = np.zeros((self.problem.n, self.problem.n))
        matrix[sent.target, sent.source] = 1
        return matrix

    def assert_matches(self, final=None, *, skips=False):
        """Assert that each worker took its gradients at the same points as in the loop.

        *final* is the loop's final model. Bosphorus does not compute gradients that no node uses.
        With *skips*, a worker's points may therefore be a subsequence of the loop's.
        """
        expected = self.problem.points
        assert expected, 'The loop took no gradient.'
        for worker in range(self.problem.n):
            found = self.points[worker]
            counts = f'{len(found)} gradients, and {len(expected[worker])} in the loop'
            assert skips or len(found) == len(expected[worker]), f'Worker {worker} took {counts}.'
            candidates = iter(expected[worker])
            for index, point in enumerate(found):
                if not any(distance(point, other) < TOLERANCE for other in candidates):
                    nearest = min(distance(point, other) for other in expected[worker])
                    raise AssertionError(
                        f'Gradient {index} of worker {worker} ({counts}) is off the loop. The '
                        f'nearest point is at a relative distance of {nearest:.1e}.'
                    )
        compared = sum(map(len, self.points.values()))
        assert 2 * compared >= sum(map(len, expected.values())), 'Too few points were compared.'
        if final is not None:
            assert_close(self.model, final)

    def assert_round_seconds(self, expected):
        """Assert the mean time of a round, within 2 % for latency and vector arithmetic."""
        found = self.summary['simulated_seconds'] / self.summary['rounds']
        assert np.isclose(found, expected, rtol=0.02), f'Expected {expected} s, found {found}.'

    def assert_bytes(self, expected):
        """Assert the total number of bytes sent."""
        found = self.summary['bytes']
        assert np.isclose(found, expected, rtol=1e-9), f'Expected {expected} bytes, found {found}.'


def _points_by_worker(problem):
    checksums = np.abs(problem.inputs).sum(axis=(1, 2))
    points = defaultdict(list)
    for checksum, point in _training_passes:
        # The pass that validates the model before the run matches no worker.
        for worker in np.flatnonzero(np.isclose(checksums, checksum, rtol=1e-7)):
            points[int(worker)].append(point)
    return points


def distance(found, expected):
    """Return the L2 distance between two vectors, relative to the norm of *expected*."""
    return np.linalg.norm(found - expected) / np.linalg.norm(expected)


def assert_close(found, expected):
    """Assert that a model of Bosphorus equals the loop's."""
    gap = distance(found, expected)
    assert gap < TOLERANCE, f'The model is at a relative distance of {gap:.1e} from the loop.'


def top_k(values, k):
    """Keep the k entries of largest magnitude along the last axis, and set the others to zero."""
    ranks = np.argsort(np.argsort(-np.abs(values), axis=-1, kind='stable'), axis=-1)
    return np.where(ranks < k, values, 0)


def scaled_sign(values):
    """Return the signs along the last axis, times the mean magnitude."""
    return np.sign(values) * np.abs(values).mean(axis=-1, keepdims=True)

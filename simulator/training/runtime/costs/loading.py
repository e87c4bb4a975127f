"""The input pipelines of GPU nodes, which load each batch during the previous step."""

from __future__ import annotations

from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node
from bosphorus.simulator.training.basics.work import Work, finished_work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.nodes.state import NodeState

LOADING = 'data_loading'
"""The operation of a `wait` span that lasts from the request of a late batch to its arrival."""


class Loader:
    """The data loader of one worker, which loads *rate* samples per second, one step ahead."""

    def __init__(self, experiment: Experiment, rate: float):
        self._experiment = experiment
        self.rate = rate
        self._started: float | None = None  # when it began to load the next batch
        self._pending: set[Work] = set()

    def next_batch(self, node: NodeState, samples: float, step_seconds: float) -> Work:
        """Return a `Work` that ends when the *samples* of the next step have been loaded.

        The first batch has a head start of *step_seconds*, as if a step had just ended at time 0.
        """
        clock, round_ = node.clock, node.round
        started = -step_seconds if self._started is None else self._started
        loaded_at = started + samples / self.rate
        self._started = max(loaded_at, clock.now)
        if loaded_at <= clock.now:
            return finished_work(LOADING)
        work = Work(LOADING)

        def loaded(_: object) -> None:
            if work in self._pending:
                self._pending.remove(work)
                self._experiment.waited(node.device, LOADING, round_, max(started, 0.0))
                work.end()

        self._pending.add(work)
        clock.timeout(loaded_at - clock.now).callbacks.append(loaded)
        return work

    def cancel(self) -> None:
        """Discard the steps that wait for a batch, and start to load another one."""
        if self._pending:
            self._pending.clear()
            self._started = self._experiment.clock.now


def build_loaders(experiment: Experiment) -> dict[int, Loader]:
    """Return the loader of each worker by its device, or nothing if loading takes no time.

    The workers of a machine divide its rate in proportion to their batch sizes.
    """
    graph = experiment.cluster.graph
    rate = graph.graph.get('input_samples_per_second')
    if rate is None:
        return {}
    sizes = {gpu: experiment.learning.batch(k) for k, gpu in enumerate(experiment.workers)}
    loaders: dict[int, Loader] = {}
    for gpus in gpus_by_node(graph):
        workers = [gpu for gpu in gpus if gpu in sizes]
        total = sum(sizes[gpu] for gpu in workers)
        loaders |= {gpu: Loader(experiment, rate * sizes[gpu] / total) for gpu in workers}
    return loaders

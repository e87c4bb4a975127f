"""Count the rounds of a run, and end it when a stopping condition is met.

The model is evaluated in `evaluations`, and the conditions are in `stopping`. The summary, the
checkpoint and the progress reports are built in `outputs`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple, TypeVar

import numpy as np
import simpy
from numpy.typing import NDArray

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.transport import uploaded_bytes
from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.samples.token_counts import predicts_next_token
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.results.measures import Target, target_of
from bosphorus.simulator.results.schema.entries import Best
from bosphorus.simulator.results.traces import STORED_AXES
from bosphorus.simulator.training.basics.journal.journal import Journal, observe
from bosphorus.simulator.training.measurement.monitors import Hooks
from bosphorus.simulator.training.measurement.progress.evaluations import Evaluations, Held
from bosphorus.simulator.training.measurement.progress.loss_trend import DivergedUpdates, LossTrend
from bosphorus.simulator.training.measurement.progress.outputs import (
    checkpoint_arrays,
    progress_report,
    summarize_run,
    worker_arrays,
)
from bosphorus.simulator.training.measurement.progress.stopping import Every, Stop, should_stop
from bosphorus.simulator.training.measurement.progress.target import Cost

GLOBAL = -1  # the device number of a metric that describes the whole run

Result = TypeVar('Result')


class _Array(NamedTuple):
    """Gives an array the `value` attribute of a lazy vector, so that *held* can be either."""

    value: Floats


class SimulatedTokens(NamedTuple):
    """The tokens per step of all workers under a plan, or else per sample."""

    per_step: int = 0
    per_sample: int = 0


@dataclass(eq=False)
class Scoreboard:
    """Counts rounds, records metrics and signals the end of the run.

    Attributes
    ----------
    progress : callable, optional
        Called with the run's progress after each round.
    target : Target, optional
        The target at which time and traffic are recorded; by default the one in *stop*.
    stated_directions : dict
        The directions that the scenario states beside its targets, by the name of the metric.
    patience : int, optional
        Stop after this many evaluations without a better validation score (Prechelt, "Early
        Stopping - But When?", Neural Networks: Tricks of the Trade, 1998). By default there is no
        early stopping.
    keep : {'best', 'last'}
        Which parameters the run ends with, if there is a validation set.
    timing_only : bool
        Whether the model is only a placeholder, which is neither evaluated nor reported.
    select_by : {'loss', 'accuracy'}
        The validation score for *keep* and *patience*.
    checks_target : bool, optional
        Whether to look for the target between evaluations. By default, only if *every* is `auto`.
    simulated_tokens : SimulatedTokens, optional
        Given if the tokens of the simulated model count, instead of those of the data.
    last_round_at : float
        Simulated time at which the last round ended.
    over : Event
        Fires when a stop condition is met, which also sets *ended*.
    can_continue : bool
        Whether `stop.time` ended the run between two events, so that no program has seen *ended*.
    steps : float
        Optimizer steps per worker that have been applied to the model, averaged over all workers.
    epochs : float
        Samples used so far, in multiples of the training set.
    tokens : int
        Tokens in the samples used so far, if the run `counts_tokens`.
    has_uncounted_training : bool
        Whether work that `samples` does not count, such as a server's, has trained the model.
    epsilon, next_epsilon : float
        The privacy loss of a private run so far, and after one more round.
    client_seconds : callable, optional
        Returns the time that clients have spent on tasks so far, if the run has tasks.
    bytes_within_workers : list of callable
        Each returns the traffic of one worker's parallel plan so far.
    held : Held, optional
        The current model: that of the server or of a rank, or the average of the peers.
    journal : Journal, optional
        Records the run, so that it can be resumed.
    on_stop : callable
        Called whenever *stop* is about to affect the run. Until then, a longer run is identical.
    hooks : Hooks
        The methods of the run's monitors.
    evaluations : Evaluations
        Evaluates *held* when that is due.
    batch_loss : float, optional
        The mean loss of the last round's batches.
    metrics : dict
        Metrics for the summary that do not describe a model.
    """

    cluster: Cluster
    stop: Stop
    every: Every = field(default_factory=Every)
    learning: Learning | None = None
    progress: Callable[[Progress], None] | None = None
    target: Target | None = None
    patience: int | None = None
    keep: Literal['best', 'last'] = 'last'
    timing_only: bool = False
    select_by: Literal['loss', 'accuracy'] = 'loss'
    checks_target: bool | None = None
    simulated_tokens: SimulatedTokens | None = None
    stated_directions: dict[str, Best] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.over = simpy.Event(self.cluster.clock)
        self.ended = False
        self.can_continue = False
        self.rounds = 0
        self.last_round_at = 0.0
        self.samples = 0
        self.tokens = 0
        self.has_uncounted_training = False
        self.steps = 0.0
        self.epochs = 0.0
        self.epsilon = 0.0
        self.next_epsilon = 0.0
        self.client_seconds: Callable[[], float] | None = None
        self.bytes_within_workers: list[Callable[[], float]] = []
        self.held: Held | None = None if self.learning is None else _Array(self.learning.initial)
        self.journal: Journal | None = None
        self.on_stop: Callable[[], None] = lambda: None
        self.hooks = Hooks()
        self.diverged_updates = DivergedUpdates()
        self.loss_trend = LossTrend()
        self.batch_loss: float | None = None
        self.metrics: dict[str, Any] = {'target': None}
        self.target = self.target or target_of({'stop': self.stop.model_dump()})
        self.evaluations = Evaluations(self)
        self._withheld_rows: list[tuple[Any, ...]] | None = None
        if self.stop.time is not None:
            self.cluster.clock.nap(self.stop.time).callbacks.append(self._end_at_time_limit)

    @property
    def now(self) -> float:
        """The current simulated time in seconds."""
        return self.cluster.clock.now

    @property
    def counts_tokens(self) -> bool:
        """Whether the run trains or simulates a model of next-token prediction."""
        if self.simulated_tokens or self.timing_only or self.learning is None:
            return self.simulated_tokens is not None
        return predicts_next_token(self.learning.data.task)

    @property
    def bytes(self) -> float:
        """The traffic so far, including that between the GPUs of each worker."""
        within = sum(count() for count in self.bytes_within_workers)
        return float(self.cluster.fabric.totals['bytes']) + within

    @property
    def parameters(self) -> Floats | None:
        """The current model's parameters, of shape (d,). Prefer to read them within `observe`."""
        return None if self.held is None else self.held.value

    @parameters.setter
    def parameters(self, parameters: Floats | None) -> None:
        self.held = None if parameters is None else _Array(parameters)

    def observe(self, measure: Callable[[], Result]) -> Result:
        """Return ``measure()``, which a resumed run takes from its journal instead.

        See `Journal.observe` for what *measure* may do.
        """
        return observe(self.journal, measure, self.held)

    def note_timing_read(self) -> None:
        """Keep runs on other clusters from replaying this one, because a measurement reads it."""
        if self.journal is not None:
            self.journal.bindings.give_up()

    def wants(self, round_: int) -> bool:
        """Return whether round *round_* (1-based) is still within the run's limits."""
        if self.stop.rounds is not None and round_ > self.stop.rounds:
            self.on_stop()
            return False
        return not self.ended

    def _end_at_time_limit(self, _: object) -> None:
        self.cluster.clock.awaits_crashes = False  # a crash after the limit is not part of the run
        # Retransmissions to a dead node can outlast the limit, and hide a deadlock from the clock.
        # Unlike `check_last_round`, this test holds whichever faults come after the limit.
        if not self.ended and self.cluster.clock.is_retrying_in_vain():
            raise StalledError(self.cluster.diagnosis())
        self.can_continue = not self.ended and self.cluster.clock.peek() > self.now
        self.end()

    def end(self, _: object = None) -> None:
        """End the run now."""
        if not self.ended:
            self.on_stop()
            self.ended = True
            self.over.succeed()

    def metric(
        self, name: str, value: float, *, device: int = GLOBAL, step: int | None = None
    ) -> None:
        """Record a metric at the current simulated time."""
        step = self.rounds if step is None else step
        row = self.cluster.clock.now, step, self.epochs, device, name, value
        if self._withheld_rows is None:
            self.cluster.recorder.metric(*row)
        else:
            self._withheld_rows.append(row)

    @contextmanager
    def withheld_metrics(self) -> Iterator[list[tuple[Any, ...]]]:
        """Collect the rows of `metric` in a list, instead of recording them."""
        self._withheld_rows = []
        yield self._withheld_rows
        self._withheld_rows = None

    def round_done(
        self,
        parameters: Floats | Held | None = None,
        losses: Sequence[float] = (),
        samples: int = 0,
        steps: float = 1.0,
        tokens: int = 0,
    ) -> None:
        """Count a round, evaluate if scheduled, and end the run if a stopping condition is met.

        *parameters*, of shape (d,), is the model after the round. *losses* are the losses of the
        round's batches, and *samples* and *tokens* are their total size. *steps* is the mean number
        of optimizer steps per worker in the round.
        """
        if parameters is not None:
            self.held = _Array(parameters) if isinstance(parameters, np.ndarray) else parameters
        self._count_round(losses, samples, steps, tokens)
        self.evaluations.round_done()
        if should_stop(self):
            self.end()
        if self.ended:  # peers can apply further updates in this instant
            self.evaluations.keep_tested_models()
        else:  # the final evaluation may still add metrics
            self.cluster.recorder.end_evaluation()
            self.cluster.round_events.advance(self.rounds)
        self.cluster.recorder.tick()
        if self.progress is not None:
            self.progress(progress_report(self))

    def _count_round(
        self, losses: Sequence[float], samples: int, steps: float, tokens: int
    ) -> None:
        self.samples += samples
        self.steps += steps
        self._count_tokens(tokens)
        if self.learning is not None and not self.timing_only:
            self.epochs = self.samples / self.learning.samples_per_epoch
        self.rounds += 1
        self.last_round_at = self.now
        if self.counts_tokens and not self.timing_only:  # for curves with a point in every round
            self.metric(STORED_AXES['tokens'], self.tokens)
        for hook in self.hooks.round_counted:
            hook()
        if losses and not self.timing_only:
            self.batch_loss = loss = sum(losses) / len(losses)
            self.metric('train_loss', loss)
            self.diverged_updates.record(self.rounds, losses)
            self.loss_trend.record(loss)
        self.cluster.clock.progress()

    def skip_rounds(self, count: int) -> None:
        """Advance the round and step counters by *count* without simulating those rounds."""
        self.rounds += count
        self.steps += count
        self._count_tokens(0)

    def _count_tokens(self, of_data: int) -> None:
        if rates := self.simulated_tokens:
            self.tokens = round(rates.per_step * self.steps) + rates.per_sample * self.samples
        else:
            self.tokens += of_data

    def begin(self) -> None:
        """Evaluate the initial model, so that all learning curves start at the same point."""
        self.evaluations.begin()
        self.cluster.recorder.end_evaluation()

    def position(self) -> dict[str, float]:
        """Return the run's position on each axis of its curves."""
        return {
            'seconds': self.now,
            'rounds': self.rounds,
            'epochs': self.epochs,
            'steps': self.steps,
            'bytes': self.bytes,
            'bytes_up': uploaded_bytes(self.cluster),
            **({'tokens': self.tokens} if self.counts_tokens else {}),
            **({'client_seconds': self.client_seconds()} if self.client_seconds else {}),
        }

    def record_axes(self) -> None:
        """Record the position on the axes that are no columns of the table `metrics`."""
        for axis, value in self.position().items():
            if axis in STORED_AXES:
                self.metric(STORED_AXES[axis], value)

    def spent(self) -> Cost:
        """Return the time, rounds, traffic, samples and client time of the run so far."""
        client_seconds = self.client_seconds() if self.client_seconds else 0.0
        return Cost(self.now, self.rounds, self.bytes, self.samples, client_seconds)

    def summary(self) -> dict[str, Any]:
        """Return the run's summary: the scores of the kept model, and the run's total costs."""
        return summarize_run(self)

    def model(self) -> dict[str, Any]:
        """Return the trained model as a dictionary of arrays for saving in a checkpoint.

        With ``keep='best'``, this is the model with the best validation score.
        """
        best = self.evaluations.best if self.keep == 'best' else None
        arrays = checkpoint_arrays(self, best.statistics if best else None)
        return arrays | worker_arrays(best or self.evaluations.latest, arrays.get('statistics'))

    def latest_model(self) -> dict[str, NDArray[Any]]:
        """Return the model after the latest round of an unfinished run, as `model` does."""
        return checkpoint_arrays(self)

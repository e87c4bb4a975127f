"""Checkpointing, rollback and goodput for a model that is split across devices."""

from __future__ import annotations

import math
from collections.abc import Generator
from copy import deepcopy
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from simpy.events import Event

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.training.experiment import Experiment

# consecutive failures without a new checkpoint, if there is no time limit
MAX_FUTILE_FAILURES = 1000
TOLERANCE = 1e-9  # relative, for sums of step times


class _Saved(NamedTuple):
    rounds: int
    samples: int
    tokens: int
    parameters: Any
    optimizer_state: Any


class Checkpoints:
    """Saves checkpoints periodically and tracks how much training time is lost to failures.

    If *devices* hold the only replica of the model, a crash of any of them rolls the scoreboard
    back to the last checkpoint, or to the start. Training also counts as down while one of them is
    paused, or a link that it uses has failed.

    Attributes
    ----------
    optimizer_state : object
        The optimizer's state after the scoreboard's last round. The training loop updates it.
    batches : dict of int to object
        The mini-batches of the rounds that a crash could repeat. The training loop adds them.
    failures : int
        Crashes that interrupted training or saving.
    """

    def __init__(self, experiment: Experiment, devices: list[int], *, only_replica: bool = True):
        cluster = experiment.cluster
        self._cluster, self._board = cluster, experiment.scoreboard
        self._devices, self._only_replica = devices, only_replica
        self._settings = settings = cluster.checkpointing
        self._interval = settings.interval(cluster.failure_rate) if settings else math.inf
        self._interval_steps = (settings and settings.steps) or math.inf
        self._seconds = dict.fromkeys(('kept', 'saving', 'lost', 'down'), 0.0)
        self._activity, self._since = 'kept', 0.0
        self._saved_seconds = self._finished_seconds = 0.0
        self._saving: Event | None = None
        self._count = self.failures = self._futile_failures = 0
        self._can_roll_back = only_replica and not cluster.crashable.isdisjoint(devices)
        self.batches: dict[int, Any] = {}
        self.optimizer_state: Any = None
        if not experiment.scoreboard.timing_only:
            self.optimizer_state = experiment.optimizer.init(experiment.learning.initial)
        self._saved = self._state()
        self._paused: set[int] = set()
        self._down_links = set(np.flatnonzero(cluster.fabric.links['down']).tolist())
        cluster.fabric.on_device_rate.append(self._rate_changed)
        cluster.fabric.on_link_change.append(self._link_changed)
        cluster.on_crash.append(self._crashed)
        cluster.on_return.append(self._returned)
        if self._is_down():
            self._activity = 'down'

    def steps_until_due(self, step_seconds: float) -> float:
        """Return the number of steps until the next checkpoint, or infinity if there is none."""
        by_steps = self._interval_steps - (self._board.rounds - self._saved.rounds)
        if self._interval == math.inf:
            return by_steps
        remaining = self._interval * (1 - TOLERANCE) - (self._seconds['kept'] - self._saved_seconds)
        return math.ceil(remaining / step_seconds)

    def after_round(self) -> Generator[Event, Any, None]:
        """Record the duration of a finished round, and save a checkpoint if one is scheduled."""
        self._switch(self._activity)
        self._finished_seconds = self._seconds['kept']
        if not self._can_roll_back:
            self.batches.clear()
        if self._settings is None or self._board.ended or self.steps_until_due(1.0) > 0:
            return
        if self._activity == 'down':
            return
        self._switch('saving')
        self._saving = saving = Event(self._cluster.clock)
        saved = self._cluster.clock.timeout(self._settings.save)
        saved.callbacks.append(partial(_end_save, saving))
        began = self._cluster.clock.now
        is_saved = yield saving
        if is_saved:
            self._saved, self._saved_seconds = self._state(), self._seconds['kept']
            self._count += 1
            self._futile_failures = 0
            self.batches.clear()
            if self._activity == 'saving':
                self._switch('kept')
        now, rounds = self._cluster.clock.now, self._board.rounds
        self._cluster.recorder.span(self._devices[0], 'checkpoint', 'wait', rounds, began, now)

    def summary(self) -> dict[str, Any]:
        """Return the goodput and the checkpoint statistics for the run's summary.

        The result is empty if the run has no crashes, outages or checkpoints.
        """
        self._switch(self._activity)
        elapsed = self._cluster.clock.now
        can_crash = not self._cluster.crashable.isdisjoint(self._devices)
        if not elapsed or not (self._settings or can_crash or self._seconds['down']):
            return {}
        details = {
            'saved': self._count,
            'interval': self._interval if self._interval < math.inf else None,
            'failures': self.failures,
            'seconds': dict(self._seconds),
        }
        return {'goodput': self._seconds['kept'] / elapsed, 'checkpoints': details}

    def _state(self) -> _Saved:
        board = self._board
        state = deepcopy(self.optimizer_state)
        return _Saved(board.rounds, board.samples, board.tokens, board.parameters, state)

    def _switch(self, activity: str) -> None:
        now = self._cluster.clock.now
        is_stalled = self._activity == 'kept' and (self._paused or self._is_route_cut())
        self._seconds['down' if is_stalled else self._activity] += now - self._since
        self._activity, self._since = activity, now

    def _rate_changed(self, device: int, rate: float) -> None:
        if device in self._devices and (rate == 0) != (device in self._paused):
            self._switch(self._activity)
            self._paused ^= {device}

    def _link_changed(self, link: int) -> None:
        if bool(self._cluster.fabric.links['down'][link]) != (link in self._down_links):
            self._switch(self._activity)
            self._down_links ^= {link}

    def _is_route_cut(self) -> bool:
        """Return whether a link is down on a route that training has requested so far."""
        if not self._down_links:
            return False
        return self._cluster.fabric.routes_cross(self._down_links)

    def _is_down(self) -> bool:
        return any(map(self._cluster.has_crashed, self._devices))

    def _crashed(self, device: int) -> None:
        if self._board.stop.time is not None:  # the run ends even if no step does
            self._cluster.clock.progress()
        if device not in self._devices or self._activity == 'down' or self._board.ended:
            return
        self._switch('down')
        self.failures += 1
        if self._saving is not None and not self._saving.triggered:
            self._saving.succeed(False)
        if self._only_replica:
            self._roll_back()
        self._seconds['lost'] += self._seconds['kept'] - self._finished_seconds
        self._seconds['kept'] = self._finished_seconds

    def _roll_back(self) -> None:
        board, saved = self._board, self._saved
        self._futile_failures += 1
        if self._futile_failures > MAX_FUTILE_FAILURES and board.stop.time is None:
            raise StalledError(futile_crashes(board.now, f'step {saved.rounds}'))
        board.skip_rounds(saved.rounds - board.rounds)
        board.samples, board.tokens = saved.samples, saved.tokens
        board.parameters = saved.parameters
        self.optimizer_state = deepcopy(saved.optimizer_state)
        self._finished_seconds = self._saved_seconds

    def _returned(self, device: int) -> None:
        if device in self._devices and self._activity == 'down' and not self._is_down():
            self._switch('kept')


def futile_crashes(now: float, checkpoint: str) -> str:
    """Return the error for a run that crashes keep rolling back to the same *checkpoint*."""
    return (
        f'The simulation stalled at {now:.6g} s: {MAX_FUTILE_FAILURES:,} consecutive crashes '
        f'rolled training back to {checkpoint}. Save checkpoints more often with `checkpoint: '
        '{every: ..., save: ...}`, or set `stop.time`.'
    )


def _end_save(saving: Event, _: Event) -> None:
    if not saving.triggered:  # otherwise a crash has interrupted it
        saving.succeed(True)

"""Runtime state and step timing for a multi-GPU worker."""

from __future__ import annotations

from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.devices.stragglers import has_delay, split_step
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.training.basics.gpus.checkpoint_schedule import CheckpointSchedule
from bosphorus.simulator.training.basics.gpus.deployment import Deployment, Floats
from bosphorus.simulator.training.basics.gpus.grouping import crash_together
from bosphorus.simulator.training.basics.gpus.step_causes import Degradation, Step, StepCauses
from bosphorus.simulator.training.basics.gpus.stripes import StripedLinks

if TYPE_CHECKING:
    from bosphorus.simulator.training.basics.gpus.step import StepResult


CACHED_STATES = 64  # fault combinations whose step time is cached


class GpuGroup:
    """The GPUs that form one worker.

    The group's work is charged to its first GPU, the *leader*.

    A step is simulated once and reused until something changes. While a fault slows a GPU or a
    link, the leader's speed is scaled by the ratio of the normal step time to the degraded one.
    While a GPU or link is down, the leader stalls, and if a GPU crashes, the leader crashes too.

    Attributes
    ----------
    steps : int
        Steps charged so far.
    has_saved : bool
        Whether the current round includes saving a checkpoint.
    totals : float array
        The sum of the `Breakdown` of those steps.
    undisturbed_seconds, undisturbed_steps
        The steps during which no device or link was down, and their duration, including
        communication between workers but excluding checkpoints.
    saw_outage : bool
        Whether a device was paused or a link was down at any time.
    """

    TOTALS = ('steps', '_ended_steps', 'totals')
    """The attributes to which every round adds."""

    def __init__(
        self,
        cluster: Cluster,
        deployment: Deployment,
        worker: int,
        links: StripedLinks,
        schedule: CheckpointSchedule,
    ):
        self._cluster, self._deployment, self._worker = cluster, deployment, worker
        self._striped = links
        self.has_saved = False
        self.gpus = deployment.worker_gpus(worker)
        self.leader = self.gpus.start
        self.steps = 0
        self._ended_steps = 0.0  # a crash ends a step partway
        self._running = 0, 0.0, 0.0  # the latest steps, their start and their duration
        self._pace = 0.0, 0.0, 1.0  # the last change of speed, `_paced_time` then, and the speed
        self.totals: Floats = np.zeros(1)
        self._rates = np.ones(len(self.gpus))
        self._degradations: dict[bytes, Degradation] = {}
        self._degradation: Degradation | None = None
        self._degraded_since = 0.0
        self._schedules = schedule, CheckpointSchedule(cluster)  # with and without a barrier
        self.undisturbed_seconds = 0.0
        self.undisturbed_steps = 0
        self._skipped_seconds = 0.0  # before the next steps
        self._cycle_start = 0.0
        self._cycle_steps = 0  # also 0 if an outage began or ended during the cycle
        self.saw_outage = False
        self._outages: set[tuple[str, int]] = set()  # of all workers, who wait for each other
        self._is_pacing = False
        self._is_stale = False
        crash_together(cluster, self.gpus)
        cluster.on_crash.append(self._crashed)
        cluster.on_return.append(self._returned)
        cluster.fabric.on_device_rate.append(self._rate_changed)
        cluster.fabric.on_link_change.append(self._link_changed)
        cluster.permanence.on_permanent.append(self._links_lost)

    @property
    def nominal(self) -> StepResult:
        """The result of simulating a step without stragglers or faults."""
        return self._deployment.nominal_step(self._worker)

    @cached_property
    def causes(self) -> StepCauses:
        """The time lost to slow GPUs and slowed links, until the last call of `record_faults`."""
        return StepCauses(self._deployment, self._worker, self.nominal)

    def record_faults(self) -> None:
        """Add the time since the last call to `causes`, if faults have slowed the group."""
        now = self._cluster.clock.now
        if self._degradation is not None:
            seconds = now - self._degraded_since
            self.causes.add_faults(seconds, self._steady_step, self._degradation)
        self._degraded_since = now

    def charge(self, steps: int, scale: float = 1.0) -> float:
        """Advance the step counter by *steps*, and return their duration including stragglers.

        *scale* is the size of their batches relative to the global batch. It does not scale delays.
        """
        seconds = self._steps_seconds(steps, scale)
        self._end_steps()
        self._running = steps, self._paced_time(), seconds
        return seconds

    def skip(self, rounds: int, seconds: float, saving: float) -> None:
        """Count *rounds* like the last one, which take *seconds* including *saving*."""
        self._skipped_seconds = seconds
        if not self._cluster.down:
            self.undisturbed_seconds += seconds - saving
            self.undisturbed_steps += rounds * self._cycle_steps

    def sent_bytes(self) -> float:
        """Return the traffic between the group's GPUs so far. A step sends at an even rate."""
        return sum(self.nominal.bytes.values()) * self._executed_steps()

    def _executed_steps(self) -> float:
        steps, start, seconds = self._running
        elapsed = self._paced_time() - start
        # The clock's rounding must not leave a finished step short of its last bytes.
        fraction = 1.0 if elapsed >= seconds * (1 - 1e-9) else elapsed / seconds
        return self._ended_steps + steps * fraction

    def _paced_time(self) -> float:
        """Return the time of a clock that faults slow down as they do the group."""
        since, paced, rate = self._pace
        return paced + rate * (self._cluster.clock.now - since)

    def _end_steps(self) -> None:
        self._ended_steps, self._running = self._executed_steps(), (0, 0.0, 0.0)

    def _steps_seconds(self, steps: int, scale: float) -> float:
        self._record_cycle(steps)
        self.steps += steps
        if self._deployment.steady and (scale == 1 or not has_delay(self._cluster.straggler)):
            self.totals = self.totals + steps * np.array(self._steady_step.breakdown)
            if not self.causes.excess:  # all steps are equal
                self.causes.add_steps([Step(self._steady_step, *self._steady_stragglers)])
            return steps * self._steady_step.seconds * scale
        seconds, sampled = 0.0, []
        for _ in range(steps):
            slowdown, delay = self._sample_stragglers(self._cluster.clock.now + seconds)
            step = self._deployment.simulate(self._worker, slowdown, delay=delay / scale)
            self.totals = self.totals + np.array(step.breakdown)
            seconds += step.seconds
            sampled.append(Step(step, slowdown, delay))
        self.causes.add_steps(sampled)
        return seconds * scale

    def checkpoint_seconds(self, round_: int, steps: int, seconds: float) -> float:
        """Return the time spent saving checkpoints during the next *steps* training steps.

        Used in runs with several workers. A single worker uses `Checkpoints`.
        """
        settings = self._cluster.checkpointing
        if settings is None:
            return 0.0
        schedule = self._schedules[self._cluster.is_asynchronous]
        saving = schedule.start_task(self._worker, round_, steps, seconds) * settings.save
        self.has_saved |= saving > 0
        self._cycle_start += saving
        return saving

    def restart_checkpoint_interval(self) -> None:
        """Count the time until the next checkpoint from now, because one has just been loaded."""
        self.has_saved = False
        for schedule in self._schedules:
            schedule.restart()

    @property
    def steady_seconds(self) -> float:
        """The step time with persistent stragglers, excluding random stragglers and faults."""
        return self._steady_step.seconds

    def _record_cycle(self, steps: int) -> None:
        """Record the elapsed time and step count of fault-free training for goodput metrics."""
        now = self._cluster.clock.now
        if self._cycle_steps and not self._cluster.down:
            self.undisturbed_seconds += now - self._cycle_start
            self.undisturbed_steps += self._cycle_steps
        self._cycle_start = now + self._skipped_seconds
        self._skipped_seconds = 0.0
        self._cycle_steps = steps

    def _sample_stragglers(self, start: float) -> tuple[Floats, Floats]:
        """Return each host's slowdown factor and delay in the step that begins at *start*."""
        seconds, hosts = self.nominal.seconds, self._deployment.network.hosts
        slowdown, delay = np.ones(hosts), np.zeros(hosts)
        for gpu in self.gpus:
            delay[gpu], straggler = split_step(self._cluster.straggler, gpu)
            slowdown[gpu] = straggler(gpu, start, seconds) / seconds
        return slowdown, delay

    @cached_property
    def _steady_stragglers(self) -> tuple[Floats, Floats]:
        if self._deployment.steady:
            return self._sample_stragglers(0.0)
        hosts = self._deployment.network.hosts
        return np.ones(hosts), np.zeros(hosts)

    @cached_property
    def _steady_step(self) -> StepResult:
        slowdown, delay = self._steady_stragglers
        if (slowdown == 1).all() and not delay.any():
            return self.nominal
        return self._deployment.simulate(self._worker, slowdown, delay=delay)

    @cached_property
    def _links(self) -> Integers:
        return self._deployment.layout(self._worker).links()

    def _interrupt_cycle(self) -> None:
        self._cycle_steps = 0
        for schedule in self._schedules:
            schedule.interrupt()

    def _crashed(self, device: int) -> None:
        self._interrupt_cycle()
        if device == self.leader:
            self.has_saved = False
            self._end_steps()

    def _returned(self, _: int) -> None:
        self._interrupt_cycle()
        self._schedules[0].repeat_round()

    def _track_outage(self, part: tuple[str, int], *, is_down: bool) -> None:
        if is_down != (part in self._outages):
            self._outages ^= {part}
            self.saw_outage = True
            self._interrupt_cycle()

    def _rate_changed(self, device: int, rate: float) -> None:
        self._track_outage(('device', device), is_down=rate == 0)
        if device in self.gpus and not self._is_pacing:
            self._rates[device - self.leader] = rate
            self._schedule_speed_update()

    def _link_changed(self, link: int) -> None:
        self._track_outage(('link', link), is_down=bool(self._cluster.fabric.links['down'][link]))
        place = np.searchsorted(self._links, link)
        if place < len(self._links) and self._links[place] == link:
            self._schedule_speed_update()

    def _links_lost(self, links: set[int]) -> None:
        """Record that the group never continues if it needs one of these failed *links*."""
        if np.isin([*links], self._links).any():
            self._cluster.fabric.paused_forever.add(self.leader)

    def _schedule_speed_update(self) -> None:
        """Schedule an update of the group's compute speed.

        All changes at the same simulated time are handled by a single update.
        """
        if not self._is_stale:
            self._is_stale = True
            self._cluster.clock.timeout(0).callbacks.append(self._update_speed)

    def _update_speed(self, _: object) -> None:
        """Update the group's compute speed to reflect the current state of its GPUs and links."""
        self._is_stale = False
        fabric = self._cluster.fabric
        is_stopped = not self._rates.all() or fabric.links['down'][self._links].any()
        self.record_faults()
        self._degradation = None if is_stopped else self._current_degradation()
        rate = 0.0 if is_stopped else 1.0
        if self._degradation is not None:
            rate = self.steady_seconds / self._degradation.gpus_and_links.seconds
        now = self._cluster.clock.now
        is_stalled = bool(is_stopped) and self.leader not in self._cluster.down
        self._cluster.tracer.set_stalled(self.leader, now, is_stalled=is_stalled)
        self._pace = now, self._paced_time(), rate
        self._is_pacing = True
        fabric.set_device_rate(now, self.leader, rate)
        self._is_pacing = False

    def _current_degradation(self) -> Degradation | None:
        """Return the step under the current faults, or None without any."""
        cluster, real, used = self._cluster, self._deployment.network, self._links
        factor = self._striped.factor[used]
        loss = cluster.fabric.links['loss'][used]
        links_are_healthy = (factor == 1).all() and (loss == real.loss[used]).all()
        if links_are_healthy and (self._rates == 1).all():
            return None
        state = np.concatenate([self._rates, factor, loss]).tobytes()
        if state not in self._degradations:
            if len(self._degradations) == CACHED_STATES:
                self._degradations.clear()
            slowdown, delay = (values.copy() for values in self._steady_stragglers)
            slowdown[self.gpus] /= self._rates
            delay[self.gpus] /= self._rates
            simulate = partial(self._deployment.simulate, self._worker, slowdown, delay=delay)
            both = gpus = self._steady_step if (self._rates == 1).all() else simulate()
            if not links_are_healthy:
                network = replace(real, bandwidth=real.bandwidth.copy(), loss=real.loss.copy())
                network.bandwidth[used] *= factor
                network.loss[used] = loss
                both = simulate(network)
            self._degradations[state] = Degradation(Step(gpus, slowdown, delay), both)
        return self._degradations[state]

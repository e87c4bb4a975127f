"""Report where `cluster.messaging` matters, and where it does not apply."""

from __future__ import annotations

from collections import defaultdict
from itertools import pairwise
from typing import TYPE_CHECKING

import numpy as np

from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.cluster.networking.tcp import FAR_LATENCY
from bosphorus.simulator.collectives.pieces import in_pieces
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.results.measures import LATENCY_ERROR

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.networking.routes import RouteTable
    from bosphorus.simulator.collectives.timed import Call, Group

LIMITING_LATENCY = 0.25  # fraction of a run; gloo pays it twice, which exceeds our usual error
MAX_BARRIER = 0.1  # fraction of a run
TWO_WAY_DELAY = 0.5  # of the time in communication; typical of the measured gossip and butterflies


class MessagingCheck:
    """Follows the collective calls of a run, and sums the latency and the barriers in them."""

    def __init__(self, cluster: Cluster):
        self._cluster = cluster
        self._messaging = cluster.link_settings.messaging or 'lockstep'
        self._latencies: dict[Group, tuple[float, float]] = {}
        self.has_gossip_rounds = False
        self._has_steps = False
        self._has_flows = False
        self.seconds = defaultdict[str, float](float)
        self._counted_until = defaultdict[str, float](float)
        cluster.on_collective.append(self._record_call)

    def _record_call(self, group: Group, call: Call) -> None:
        if not call.is_stepwise:
            self._has_flows = True
            return
        self._has_steps = True
        if group not in self._latencies:
            self._latencies[group] = call_latencies(group, self._cluster.fabric.table)
        lockstep, eager = self._latencies[group]
        # A ready notice takes as long as the message that follows it.
        latencies = {'eager': eager, 'lockstep': lockstep, 'rendezvous': 2 * lockstep}
        paid = latencies[call.messaging]
        self._add('excess', paid - eager)
        if call.messaging == 'lockstep':
            self._add('latency', lockstep)
        else:
            # The call may be much shorter than the latency that it avoided.
            self.seconds['avoided'] += latencies['rendezvous'] - paid
            delay = call.launched_at - min(call.entered)
            self._add('barrier', min(delay, self._cluster.clock.now - call.launched_at))

    def _add(self, part: str, seconds: float) -> None:
        """Add the *seconds* of a call that ends now. Concurrent calls count once."""
        if seconds > 0:
            now = self._cluster.clock.now
            self.seconds[part] += min(seconds, now - self._counted_until[part])
            self._counted_until[part] = now

    def _fraction(self, part: str) -> float:
        """Return the fraction of the run in *part*, without what computation must have hidden."""
        return self._exposed(self.seconds[part])

    def _exposed(self, seconds: float) -> float:
        if not seconds:
            return 0.0
        now = self._cluster.clock.now
        idle = now - float(self._cluster.fabric.devices['busy'].max())
        return min(seconds, idle) / now

    @property
    def has_only_nccl(self) -> bool:
        """Whether the run had collectives, and all were timed as NCCL's pipelines."""
        return self._has_flows and not self._has_steps

    def time_factors(self, rounds: int, *, has_two_way_queues: bool) -> dict[str, float]:
        """Estimate the factor on the run's time under each library, and for two-way traffic.

        The result is empty without long routes.
        """
        longest = float(self._cluster.fabric.table.requested['latency'].max(initial=0.0))
        if longest < FAR_LATENCY:
            return {}
        queued = self._exposed(self._cluster.clock.now) if has_two_way_queues else 0.0
        notices = rounds * longest if self.has_gossip_rounds else 0.0
        has_notices = self._messaging == 'rendezvous'
        added = self._exposed(self.seconds['latency'] + (0.0 if has_notices else notices))
        if self.seconds['avoided']:
            added += self.seconds['avoided'] / self._cluster.clock.now
        return {
            'two_way': 1 + TWO_WAY_DELAY * queued,
            'eager': 1 - self._exposed(self.seconds['excess'] + (notices if has_notices else 0.0)),
            'rendezvous': 1 + added,
        }

    def margins(self) -> list[str]:
        """Return a sentence on the expected error if latency limits the collectives."""
        if self._fraction('latency') < LIMITING_LATENCY:
            return []
        if self._cluster.link_settings.sharing == 'fifo':
            return [f'{LATENCY_ERROR} Under `sharing: fair`, `cluster.messaging` can simulate it.']
        return [f'{LATENCY_ERROR} To simulate it, set `cluster.messaging: rendezvous`.']

    def warn(self, *, has_plan: bool) -> None:
        """Issue the warnings about a finished run, which *has_plan* if it uses `parallelism`."""
        # Every resolved scenario has a `messaging`, so the defaults must not draw a warning.
        network = self._cluster.network
        defaults = ('lockstep',) if network.tcp is None else ('lockstep', 'eager')
        is_chosen = self._messaging not in defaults and network.hosts > 1
        if is_chosen and not (self._has_steps or self.has_gossip_rounds):
            message = (
                '`cluster.messaging` has no effect because the run completed no collective that is '
                'timed step by step. It does not apply to `algorithm: auto`, to the traffic within '
                'a parallel plan, or to other messages, except those of gossip protocols that '
                'declare `collect` in `uses`.'
            )
            warn(no_effect(message, 'cluster.messaging'))
        elif is_chosen and (self._has_flows or has_plan):
            warn(
                '`cluster.messaging` applied to only some collectives of this run. Those of '
                '`algorithm: auto`, and those within a worker of several GPUs, are timed as '
                "NCCL's pipelines.",
                kind='approximate_costs',
            )
        if (barrier := self._fraction('barrier')) > MAX_BARRIER:
            warn(
                'Each all-reduce waited for its last rank, because '
                'the sizes of compressed sums depend on all inputs. Without that wait, this '
                f'run would be up to {100 * barrier:.0f} % shorter. A ring with `exchange: gather` '
                'has no such wait.',
                kind='approximate_costs',
            )


def call_latencies(group: Group, table: RouteTable) -> tuple[float, float]:
    """Return the seconds of a call with empty messages under `lockstep`, and under `eager`.

    Both are 0 if the call has no long-distance route.
    """
    if table.routes['latency'][: table.count].max(initial=0.0) < FAR_LATENCY:
        return 0.0, 0.0
    devices = np.array(group.devices)
    lockstep, eager = np.zeros((2, len(devices)))
    longest = 0.0
    for step, sources, targets, *_ in in_pieces(group.schedule):
        routes = table.between(devices, sources, targets)
        latencies = table.routes['latency'][routes]
        longest = latencies.max(initial=longest)
        for start, stop in pairwise([0, *(np.flatnonzero(np.diff(step)) + 1), len(step)]):
            source, target, latency = (row[start:stop] for row in (sources, targets, latencies))
            np.maximum.at(eager, target, eager[source] + latency)
            arrival = np.maximum(lockstep[source], lockstep[target]) + latency
            np.maximum.at(lockstep, source, arrival)
            np.maximum.at(lockstep, target, arrival)
    return (float(lockstep.max()), float(eager.max())) if longest >= FAR_LATENCY else (0.0, 0.0)

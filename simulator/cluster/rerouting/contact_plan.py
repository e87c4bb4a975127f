"""Open and close the links of a contact plan at their times."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.rerouting.contact_routes import ContactRoutes
from bosphorus.simulator.cluster.stall_report import like_others

if TYPE_CHECKING:
    from bosphorus.simulator.cluster.engine.clock import Clock
    from bosphorus.simulator.cluster.health.conditions import Conditions
    from bosphorus.simulator.cluster.health.transitions import Transitions


class Contact(NamedTuple):
    """A period in which a node has a link to *peer*, in simulated seconds."""

    start: float
    end: float
    peer: int


class ContactPlan:
    """The contacts of a network. A gap between two of them is no fault."""

    def __init__(
        self,
        contacts: NDArray[Any],
        routes: ContactRoutes,
        clock: Clock,
        transitions: Transitions,
        conditions: Conditions,
    ):
        self._contacts = contacts[contacts['start'] < contacts['end']]
        self._routes = routes
        self._clock = clock
        self._network = clock.fabric.network
        self._transitions = transitions
        self._bandwidths = conditions.bandwidth
        self._starting = defaultdict[float, list[tuple[int, float, float]]](list)
        self._ending = defaultdict[float, set[int]](set)
        for link, start, end, bandwidth, latency in self._contacts.tolist():
            self._starting[start].append((link, bandwidth, latency))
            self._ending[end].add(link)
        self._ending[0.0] = {*contacts['link'].tolist()}
        self._times = sorted({*self._starting, *self._ending} - {math.inf}, reverse=True)
        self._change()

    def of(self, device: int) -> tuple[Contact, ...]:
        """Return the contacts of *device*, by their start. A change of rate does not end one."""
        return self._by_device.get(device, ())

    @cached_property
    def _by_device(self) -> dict[int, tuple[Contact, ...]]:
        by_link = defaultdict[int, list[Contact]](list)
        for link, start, end, *_ in self._contacts.tolist():
            earlier = by_link[link]
            if earlier and earlier[-1].end == start:
                earlier[-1] = earlier[-1]._replace(end=end)
            else:
                earlier.append(Contact(start, end, self._network.target.item(link)))
        by_device = defaultdict[int, list[Contact]](list)
        for link, contacts in by_link.items():
            by_device[self._network.source.item(link)] += contacts
        return {device: tuple(sorted(contacts)) for device, contacts in by_device.items()}

    def rows(self) -> dict[str, NDArray[Any]]:
        """Return the columns of the table `contacts`."""
        contacts = self._contacts[self._contacts['start'] <= self._clock.now]
        links, network = contacts['link'], self._network
        given = network.bandwidth if network.given_bandwidth is None else network.given_bandwidth
        factors = np.nan_to_num(contacts['bandwidth'] / given[links], nan=1.0)
        return {
            'link': links,
            'source': network.source[links],
            'target': network.target[links],
            'start': contacts['start'],
            'end': contacts['end'].clip(max=self._clock.now),
            'bandwidth_bps': 8 * factors * network.bandwidth[links],
            'latency': contacts['latency'],
        }

    def stall_causes(self) -> Iterator[str]:
        """Yield a sentence if messages wait although no further contact begins."""
        routes = self._clock.fabric.routes_awaiting_contacts()
        if len(routes) and not self._starting:
            source, target = self._clock.fabric.table.routes[['source', 'target']].item(routes[0])
            last = self._contacts['start'].max(initial=0.0)
            yield (
                f'A message from device {source} to device {target}{like_others(len(routes) - 1)} '
                f'waits for a contact, but the last one of the plan started at {last:.6g} s. '
                'Extend the plan, or end the run within it with `stop.time`.'
            )

    def _change(self) -> None:
        """Apply the changes of this instant, and wait for the next."""
        time = self._times.pop()
        starting = self._starting.pop(time, [])
        links = [link for link, _, _ in starting]
        if ending := self._ending.pop(time, set()).difference(links):
            self._routes.close(sorted(ending))
        for link, bandwidth, _ in starting:
            if not math.isnan(bandwidth):
                self._bandwidths.set_profiled(link, bandwidth, self)
        if links:
            self._routes.open(links, [latency for _, _, latency in starting])
        if self._times:
            self._transitions.call_at(self._times[-1], self._change, heals=True)
        else:  # as if a later contact could follow, so that `stop.time` still ends the run
            self._clock.nap_until(math.inf, heals=True)

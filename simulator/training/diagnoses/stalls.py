"""Explain why a run has stalled."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from collections.abc import Set as AbstractSet

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.nodes.state import Roster
from bosphorus.simulator.training.runtime.execution.lifecycle import Lifecycle
from bosphorus.simulator.training.runtime.execution.rounds import Rounds
from bosphorus.simulator.training.runtime.messaging.inbox import Inbox

MAX_DEVICES_SHOWN = 10


def stall_causes(
    settings: Settings, roster: Roster, down: Collection[int], silent: Collection[int]
) -> Iterator[str]:
    """Yield sentences that explain a stall caused by absent workers or withheld messages.

    *down* holds the devices that are down, and *silent* those that have withheld a message.
    """
    workers = {roster.nodes[worker].device for worker in roster.workers}
    noun = 'client' if settings.traits.federated else 'worker'
    if workers.issubset(down):
        yield (
            f'All {noun}s are offline. Change `cluster.faults` so that some {noun}s stay '
            'online or come back, or stop the run earlier.'
        )
        return
    if not silent:
        yield from _crash_remedy(settings, roster, down, workers)
        return
    listed = ', '.join(map(str, sorted(silent)[:MAX_DEVICES_SHOWN]))
    if len(silent) > MAX_DEVICES_SHOWN:
        listed += f' and {len(silent) - MAX_DEVICES_SHOWN:,} more'
    withholding = f'Byzantine devices ({listed}) withhold messages'
    if not settings.traits.federated or not workers.issuperset(silent):
        yield f'{withholding}, and their receivers have no timeout.'
    elif workers.issubset({*down, *silent}):
        yield (
            f'{withholding}, and no other client is left. A client cannot be selected again '
            'until it replies. Reduce the number of Byzantine clients.'
        )
    else:
        yield f'{withholding}. {settings.traits.if_withheld}'.rstrip()


def _crash_remedy(
    settings: Settings, roster: Roster, down: Collection[int], workers: AbstractSet[int]
) -> Iterator[str]:
    """Yield the setting with which the other workers would not wait for one that is down."""
    if settings.timeout is not None or settings.traits.federated:
        return
    if roster.missing:
        yield (
            'The workers wait for one that crashed and has not returned. Set the `timeout` of '
            'the training algorithm, as in `timeout: 1 s`, to continue without it.'
        )
    elif down and set(down) <= workers and settings.traits.if_withheld:
        yield f'A worker is down and has not returned. {settings.traits.if_withheld}'


def stall_report(
    roster: Roster,
    rounds: Rounds,
    inboxes: Mapping[int, Inbox],
    lifecycle: Lifecycle,
    *,
    federated: bool = False,
) -> Iterator[str]:
    """Describe what each node of a stalled run is waiting for, with the source location.

    In a *federated* run, idle clients of built-in algorithms are omitted. Descriptions that differ
    only in the device and the time have the same kind.
    """
    nodes = roster.nodes
    for id_ in sorted(rounds.joining()):
        yield Diagnostic(
            f'device {nodes[id_].device} crashed and has not received a model since', 'crashed'
        )
    for node in nodes.values():
        inbox = inboxes[node.id]
        processes = lifecycle.running.get(node.id, ())
        places = ', '.join(process.place for process in processes if process.is_user_defined)
        location = places and f' ({places})'
        waits = [*inbox.waiting, *inbox.asked]
        if federated and node.host == 'worker' and not places:
            waits = [wait for wait in waits if 'task' not in wait.kinds]
        unexpected = ' and '.join(inbox.unexpected())
        received = unexpected and f', and has received unexpected messages ({unexpected})'
        # Background programs often wait forever, so prefer the waits of the main program.
        for wait in [wait for wait in waits if wait.blocks_node] or waits:
            kinds = ' or '.join(wait.kinds)
            since = f'{wait.since:.6g} s'
            yield Diagnostic(
                f'device {node.device} has been waiting for {kinds} since '
                f'{since}{location}{received}',
                f'waiting:{kinds}:{places}:{unexpected}',
            )
        if places and not waits:
            yield Diagnostic(f'device {node.device} is blocked at {places}', f'blocked:{places}')
    for id_ in sorted(roster.departed):
        node = nodes[id_]
        yield Diagnostic(f'device {node.device} left in round {node.round}', f'left:{node.round}')
    for id_ in roster.missing:
        yield Diagnostic(f'the workers are waiting for device {nodes[id_].device}', 'missing')

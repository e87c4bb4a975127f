"""Lower bounds on a run's simulated time and memory, computed before it starts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.recording.columns import HORIZON
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.prediction.sizes import sizes_of
from bosphorus.simulator.units import format_bytes

# Memory per message in bytes, measured with an all-to-all of 1500 ranks.
IN_FLIGHT_BYTES = 300  # in flight
TRACE_BYTES = 190  # its trace record
QUEUED_BYTES = 130  # scheduled but not yet sent
GRADIENT_COST = 3  # cost of a gradient in forward passes


class Messages(NamedTuple):
    """Number of messages that a run holds in memory at the same time.

    Attributes
    ----------
    under_way, waiting : float
        Messages in flight, and messages queued in the schedules of collectives.
    """

    under_way: float
    waiting: float = 0.0

    def bytes(self, *, traced: bool) -> float:
        """Return the memory required to hold these messages, in bytes."""
        per_message = IN_FLIGHT_BYTES + TRACE_BYTES * traced
        return per_message * self.under_way + QUEUED_BYTES * self.waiting


def messages_at_once(scenario: Scenario, info: RunInfo, figures: Mapping[str, float]) -> Messages:
    """Estimate the peak number of messages that the simulator holds in memory.

    Parameters
    ----------
    scenario : Scenario
    info : RunInfo
    figures : mapping of str to float
        The closed-form predictions for the run.
    """
    training = scenario.training
    algorithm = training.options.get('algorithm')
    if isinstance(algorithm, Choice) and not training.properties.accepts_all_options:
        from bosphorus.simulator.training.basics.prediction.collective_plan import LARGE, Collective

        sizes = sizes_of(training)
        steps = Collective.of(info, algorithm, sizes.vector_bytes).streamed.steps()
        return Messages(steps.at_once, min(steps.rows, LARGE) if sizes.may_stream else steps.rows)
    return Messages(figures.get('messages', 0.0) / (info.rounds or 1))


def message_memory(scenario: Scenario, info: RunInfo, figures: Mapping[str, float]) -> float:
    """Estimate the peak memory required to hold a run's messages, in bytes.

    See `messages_at_once` for how the messages are counted.
    """
    messages = messages_at_once(scenario, info, figures)
    return messages.bytes(traced=bool(scenario.record.messages))


def least_seconds(scenario: Scenario, info: RunInfo, figures: Mapping[str, float]) -> float:
    """Return a lower bound on a run's simulated time, from its computation and traffic."""
    rounds = info.rounds or 1
    sizes = sizes_of(scenario.training)
    calls = sizes.calls or rounds
    call_seconds = max((v for k, v in figures.items() if k.endswith('_seconds')), default=0.0)
    total_bytes = figures.get('bytes', 0.0)
    sending = total_bytes / info.network.bandwidth.sum() if info.network and total_bytes else 0.0
    flops = GRADIENT_COST * info.model.forward_flops * info.scale.flops if info.model else 0.0
    fastest = info.devices.speed.max() if info.devices else float('inf')
    computing = rounds * info.passes_per_step * (info.batch or 1) * flops / fastest
    working = calls * sizes.flops_per_call / fastest
    rate = info.graph.graph.get('input_samples_per_second') if info.graph else None
    loading = (info.batch or 1) / rate if rate else 0.0
    return float(max(call_seconds * calls + working, sending, computing, loading))


def limit_errors(
    scenario: Scenario, info: RunInfo, figures: Mapping[str, float], memory: float
) -> Iterator[str]:
    """Yield an error if a run would exceed the simulated-time limit or the available memory.

    Parameters
    ----------
    scenario : Scenario
    info : RunInfo
    figures : mapping of str to float
        The closed-form predictions for the run.
    memory : float
        Bytes of memory available to the run.
    """
    seconds = least_seconds(scenario, info, figures)
    if scenario.stop.time is None and seconds >= HORIZON:
        yield (
            f'The run would take at least {seconds / (365.25 * 86400):.3g} simulated years, '
            'but traces are limited to 292 years. Use faster links, devices and data loading, '
            'or reduce the workload.'
        )
    messages, traced = messages_at_once(scenario, info, figures), bool(scenario.record.messages)
    needed = messages.bytes(traced=traced)
    if needed > memory:
        without = messages.bytes(traced=False)
        remedy = 'Use fewer workers, or reduce --jobs.'
        if traced and without <= memory:
            remedy = f'Set `record: {{messages: false}}` to reduce this to {format_bytes(without)}.'
        yield (
            f'Simulating {max(messages):,.0f} messages at once requires '
            f'{format_bytes(needed)} of memory, but only {format_bytes(memory)} is available. '
            f'{remedy}'
        )

"""Spread the requests of several workers over CUDA streams."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import cache, partial
from itertools import cycle
from typing import Any, NamedTuple

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.host.process import deferred_interrupts
from bosphorus.simulator.learning.gradients.requests import ResultTuple
from bosphorus.simulator.learning.torch_backend.device import AT_ONCE, Device
from bosphorus.simulator.learning.torch_backend.gpu_tasks import GpuTasks

MAX_LANES = 8
"""CUDA's default number of hardware queues. Further streams would share them."""

MEMORY_FRACTION = 0.2
"""The lanes' share of the device. Vectors may take half, and eager passes need the rest."""

Finish = Callable[[], ResultTuple]


class Launch(NamedTuple):
    """A request's parameters, and ``start(parameters, lane)``, which does not wait for it."""

    parameters: Any
    start: Callable[[Any, int], Finish]


@dataclass(eq=False)
class _Task:
    launch: Launch | None
    result: ResultTuple | None = None


class Lanes:
    """Runs requests concurrently. A *lane* is a stream with a copy of the module and its graph.

    Parameters
    ----------
    device : Device
    tasks : GpuTasks
    lane_bytes, result_bytes : float
        The memory of one lane, and that of one request's result.

    Attributes
    ----------
    count : int
        The number of lanes that fit. The results do not depend on it.
    """

    def __init__(self, device: Device, tasks: GpuTasks, lane_bytes: float, result_bytes: float):
        self._device = device
        self._tasks = tasks
        _, total = device.free_and_total_bytes()
        self.count = min(MAX_LANES, int(MEMORY_FRACTION * total / lane_bytes))
        # The budget of the vectors applies only after the streams have joined.
        self._at_once = max(self.count, int(min(AT_ONCE, total / 32) / result_bytes))
        self._waiting = deque[_Task]()

    def results(self, launches: Sequence[Launch]) -> Iterator[ResultTuple]:
        """Queue requests. Reading the first also runs those of other calls, on further lanes."""
        own = deque(map(_Task, launches))
        self._waiting += own
        return self._read(own)

    def _read(self, own: deque[_Task]) -> Iterator[ResultTuple]:
        while own:
            task = own.popleft()
            while task.result is None:
                count = min(self._at_once, len(self._waiting))
                group = [self._waiting[index] for index in range(count)]
                self._tasks.run('training', partial(self._run, group))
                for _ in group:
                    self._waiting.popleft()
            yield task.result

    def _run(self, group: Sequence[_Task]) -> None:
        group = [task for task in group if task.launch]  # Ctrl-C can leave finished ones queued
        cuda, memory = self._device.accelerator, self._device.memory
        main = cuda.current_stream()
        streams = _streams(cuda, cuda.current_device())[: min(self.count, len(group))]
        launches = [task.launch for task in group if task.launch]
        inputs = {id(launch.parameters): launch.parameters for launch in launches}
        for key, parameters in inputs.items():  # once, and before the streams share them
            if type(parameters) is not DeviceArray:
                inputs[key] = self._device.tensor(parameters)
        finishes = []
        # A freed block is reused at once on its own stream. So the inputs must live, and no other
        # stream may go on, until all lanes have ended, also after Ctrl-C.
        with nullcontext() if memory is None else memory.holding():
            try:
                for stream in streams:
                    stream.wait_stream(main)
                for (parameters, start), lane in zip(launches, cycle(range(len(streams)))):
                    with cuda.stream(streams[lane]):
                        finishes.append(start(inputs[id(parameters)], lane))
            finally:
                with deferred_interrupts():
                    for stream in streams:
                        stream.synchronize()
        results = [finish() for finish in finishes]
        for task, result in zip(group, results, strict=True):
            task.launch, task.result = None, result


@cache
def _streams(cuda: Any, index: int) -> list[Any]:
    """Return the streams of a device. Runs share them, because each gets a workspace of cuBLAS."""
    return [cuda.Stream(index) for _ in range(MAX_LANES)]

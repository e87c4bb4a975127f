"""Give each job its PyTorch device, and report stored results that come from another type."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import replace

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.messages import Diagnostic, no_effect
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.host.devices import (
    AUTO,
    describe_choice,
    device_type,
    list_gpus,
    names_accelerator,
    using_device,
)
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.sweep.job import Job, Outcome


def using_local_device(device: str, address: str | None) -> AbstractContextManager[None]:
    """Select the device on which this process checks scenarios. That of a cluster is not here."""
    return using_device('cpu' if address is not None and device != AUTO else device)


def unused_device_notices(specs: Iterable[RunSpec], device: str) -> list[str]:
    """Return a notice if *device* is an accelerator that none of the runs would use."""
    if not names_accelerator(device) or any(_trains_with_torch(specs)):
        return []
    message = (
        f'The device `{device}` stays unused, because no run trains with PyTorch. Set '
        '`learning.backend: torch` for a built-in network, or select no device.'
    )
    return [no_effect(message, '--device')]


def print_device(specs: Iterable[RunSpec], device: str, address: str | None) -> None:
    """Name the real device on stderr, if a run trains with PyTorch on this machine."""
    # Checking a run that needs PyTorch has imported it.
    if address is None and sys.modules.get('torch') and any(_trains_with_torch(specs)):
        sys.stderr.write(f'PyTorch computes on {describe_choice(device)}\n')


def assign_devices(jobs: Sequence[Job], device: str, *, is_local: bool = True) -> list[Job]:
    """Return the jobs with their device, and with the local GPUs that they may be spread over."""
    jobs = [replace(job, device=device) for job in jobs]
    # Checking a run that needs PyTorch has imported it.
    gpus = list_gpus(device) if is_local and sys.modules.get('torch') else ()
    if not gpus:
        return jobs
    uses_gpu = _trains_with_torch(job.spec for job in jobs)
    return [
        replace(job, gpus=gpus) if is_used else job
        for job, is_used in zip(jobs, uses_gpu, strict=True)
    ]


def other_device_notices(outcomes: Sequence[Outcome], *, is_local: bool = True) -> list[str]:
    """Return one notice per type of device whose results were reused in place of the selected."""
    reused = Counter[tuple[str, str]]()
    examples = {}
    for outcome in outcomes:
        job = outcome.job
        if not outcome.skipped or (job.device == AUTO and not is_local):
            continue
        stored = (read_manifest(job.folder).get('model') or {}).get('device_type')
        with suppress(DataError):  # without PyTorch, this machine could not repeat the run
            if stored and stored != (selected := device_type(job.device)):
                reused[stored, selected] += 1
                examples[stored, selected] = job.folder
    return [
        Diagnostic(
            f'{count} of {len(outcomes)} results were computed on `{stored}` and are reused, '
            f'although the device is now `{selected}`, which rounds and samples differently. To '
            'compute them again, select another results folder, or delete their folders, such as '
            f'{examples[stored, selected]}.',
            'other_device',
        )
        for (stored, selected), count in reused.items()
    ]


def _trains_with_torch(specs: Iterable[RunSpec]) -> Iterator[bool]:
    """Yield for each run whether it trains with PyTorch, which only its built model may show."""
    is_module: dict[str, bool] = {}
    for spec in specs:
        learning = spec.scenario.learning
        if learning is None or spec.scenario.timing_only:
            yield False
        elif learning.backend == 'torch' or learning.model.properties.needs_torch:
            yield True
        else:
            key = repr(spec.resolved['learning']['model'])
            if key not in is_module:
                is_module[key] = _builds_module(spec)
            yield is_module[key]


def _builds_module(spec: RunSpec) -> bool:
    from bosphorus.simulator.assembly.setup import build_setup

    with suppress(BosphorusError), collect_warnings(propagate=False):  # the run reports both
        return is_torch_model(build_setup(spec.scenario).model)
    return True

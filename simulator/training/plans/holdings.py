"""Per-GPU memory requirements of a parallel plan, for scenario validation."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from bosphorus.simulator.training.basics.footprint.memory import Holding, of_part
from bosphorus.simulator.training.basics.gpus.deployment import Deployment
from bosphorus.simulator.training.basics.gpus.gpu_memory import avoidable_bytes, stage_memory
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.plans.validity import memory_remedy


def gpu_holdings(
    deployment: Deployment, info: RunInfo, algorithm: Iterable[Holding]
) -> Iterator[Holding]:
    """Yield the per-GPU memory requirement of each pipeline stage, largest first.

    The requirements of any servers follow. *algorithm* is the training algorithm's estimate for
    unsplit workers. Any state beyond that of ordinary training, such as DiLoCo's outer state, is
    sharded over the GPUs of a worker.
    """
    model, plan, profile = deployment.model, deployment.plan, deployment.profile
    training = sum(of_part(info.profile, info.profile.parameters or 0, info.moments, 0).values())
    training += info.profile.element * info.profile.frozen
    extra, others = 0.0, []
    for holding in algorithm:
        if list(holding.devices) == info.hosts:
            state = holding.total - holding.bytes.get('activations', 0.0)
            extra = max(state - training, 0.0) / plan.gpus
        else:
            others.append(holding)
    ranks = plan.ranks()
    memories = [stage_memory(model, plan, profile, stage) for stage in range(plan.pipeline)]
    for stage in sorted(range(plan.pipeline), key=lambda stage: -memories[stage].total):
        gpus = [host + rank for host in info.hosts for rank in ranks[:, stage].ravel().tolist()]
        capacity = float(deployment.devices.memory[gpus].min()) - extra
        fits = memories[stage].total <= capacity
        yield Holding(
            f'each GPU of stage {stage}' if plan.pipeline > 1 else 'each GPU',
            gpus,
            {**memories[stage]._asdict(), 'algorithm state': extra},
            '' if fits else memory_remedy(model, plan, profile, capacity),
            avoidable=0.0 if fits else avoidable_bytes(model, plan, profile, stage),
        )
    yield from others

"""Check the submodules that an algorithm's roles hold, and estimate their memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.models.submodules import LayerSlices, is_within
from bosphorus.simulator.training.basics.footprint.memory import Holding, of_part
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime.execution.programs import Programs

REMEDY = 'Give it a smaller submodule, or use devices with more memory.'


def holds_errors(info: RunInfo, programs: Programs) -> Iterator[str]:
    """Yield an error if the model does not have the submodules, or has others as well."""
    if info.scale.large is not None:
        yield (
            'The nodes hold submodules, whose size in a simulated larger model is unknown. Remove '
            '`learning.simulate_as`.'
        )
        return
    if info.model is None:
        return
    layers = LayerSlices(info.model.layers)
    counts = {'worker': info.workers, 'server': info.servers}
    held = [_held_on(programs, host, counts[host]) for host in {*programs.hosts.values()}]
    names = sorted({name for nodes in held for _, submodules in nodes for name in submodules})
    try:
        for name in names:
            layers[name]
    except AlgorithmError as error:
        yield f'holds: {error} Use a model with that submodule, or fewer nodes.'
        return
    unheld = [layer for layer in layers if not any(is_within(layer, name) for name in names)]
    if unheld and programs.is_assembled:
        yield (
            f'holds: No node holds the layer {unheld[0]!r}, so it would never be trained. Use one '
            "node per submodule, or list it in the algorithm's `holds`."
        )


def of_holders(info: RunInfo, programs: Programs, whole: Iterable[Holding]) -> Iterator[Holding]:
    """Reduce the memory of the workers and of the servers to that of their submodules."""
    for host, holding in zip(('worker', 'server'), whole, strict=False):
        groups = defaultdict[tuple[str, tuple[str, ...]], list[int]](list)
        nodes = _held_on(programs, host, len(holding.devices))
        for device, node in zip(holding.devices, nodes, strict=True):
            groups[node].append(device)
        for (role, names), devices in groups.items():
            if names:
                who = f'each {role} that holds {" and ".join(names)}'
                yield Holding(who, devices, _bytes_of(info, holding, names), REMEDY)
            else:
                yield holding._replace(devices=devices)


def _held_on(programs: Programs, host: str, count: int) -> list[tuple[str, tuple[str, ...]]]:
    """Return the role and the submodules of each of the *count* workers or servers."""
    roles = [role for role, own_host in programs.hosts.items() if own_host == host] * count
    if host == 'server':
        roles = programs.server_roles(count)
    return [(role, programs.held_by(role, number)) for number, role in enumerate(roles)]


def _bytes_of(info: RunInfo, whole: Holding, names: Iterable[str]) -> dict[str, float]:
    profile = info.profile
    layers = [item for item in profile.layers if any(is_within(item.name, name) for name in names)]
    parameters = sum(layer.parameters for layer in layers)
    activations = (info.batch or 1) * (profile.inputs + sum(layer.kept for layer in layers))
    # The buffers of the algorithm and of the compressor grow with the parameters.
    fraction = parameters / sum(layer.parameters for layer in profile.layers)
    sizes = {name: size * fraction for name, size in whole.bytes.items()}
    sizes |= of_part(profile, parameters, info.moments, activations)
    sizes['frozen weights'] = profile.element * sum(layer.frozen for layer in layers)
    return sizes | {name: whole.bytes[name] for name in whole.bytes.keys() & {'reserve'}}

"""Export and load the frozen parameters and the buffers of a module."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np

from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    are_equal,
    parameters_of,
    persistent_buffers,
    read_only_array,
    sparse_checksum,
    sparse_tensors,
    tied_names,
)
from bosphorus.simulator.learning.torch_backend.export.adapter_record import describe_adapter
from bosphorus.simulator.learning.torch_backend.workers.workers import Workers


class StoredTensors:
    """The tensors of a module that are not in the trained vector, by keys like ``layer/name``."""

    def __init__(self, workers: Workers):
        self._workers = workers
        self._device = workers.device
        self._root = type(workers.module).__name__
        self._seeded = set[str]()  # the frozen parameters that depend on the seed
        self._loaded = set[str]()  # those that a checkpoint has changed

    def note_seeded(self, module: Any) -> None:
        """Record the frozen parameters in which a *module* from another seed differs."""
        self._seeded |= self._differing_frozen(parameters_of(module, trainable=False))

    def take_from(self, module: Any) -> None:
        """Overwrite the frozen parameters and the buffers with those of *module*."""
        own = {**self._parameters(trainable=False), **self.buffers()}
        new = {**dict(module.named_parameters()), **dict(module.named_buffers())}
        self._assign(own, {name: new[name] for name in own})

    def frozen_arrays(self) -> dict[str, Floats]:
        """Return the frozen parameters, keyed by ``layer/name``."""
        frozen = self._as_scored(self._parameters(trainable=False))
        return {self._key(name): read_only_array(tensor) for name, tensor in frozen.items()}

    def frozen_groups(self) -> list[set[str]]:
        """Split the keys of `frozen_arrays` by which other runs have the same values.

        The groups are those that the module comes with, those from a checkpoint, and those that
        depend on the seed or on training. Empty groups are left out.
        """
        frozen, own = self._parameters(trainable=False).keys(), self._specific_to_run()
        groups = frozen - self._loaded - own, self._loaded - own, frozen & own
        return [{*map(self._key, names)} for names in groups if names]

    def describe_adapter(self) -> str | None:
        """Return the metadata for exporting the adapter of a `PeftModel`, or else None."""
        changed = {*self._specific_to_run(), *self._loaded, *self._workers.behavior.statistics}
        return describe_adapter(self._workers.module, changed)

    def buffer_arrays(self, statistics: Floats | None = None) -> dict[str, Floats]:
        """Return the buffers of the `state_dict`, with the given *statistics*.

        They are float32, or float64 if they hold integers that float32 would round.
        """
        arrays = {}
        for name, buffer in self._as_scored(persistent_buffers(self._workers.module)).items():
            if name not in self._workers.behavior.statistics and name.endswith(
                'num_batches_tracked'
            ):
                continue
            values = buffer.detach().cpu().double().numpy()
            if name in self._workers.behavior.statistics and statistics is not None:
                mean = statistics[self._workers.behavior.statistics[name].place].reshape(
                    values.shape
                )
                values = mean if buffer.is_floating_point() else np.asarray(mean.round())
            single = values.astype(np.float32)
            is_exact = buffer.is_floating_point() or np.array_equal(single, values)
            arrays[self._key(name)] = single if is_exact else values
        return arrays

    def required_buffers(self) -> list[str]:
        """Return the keys of the running statistics that trained weights must come with."""
        buffers = persistent_buffers(self._workers.module)
        names = [name for name in self._workers.behavior.statistics if name in buffers]
        return [self._key(name) for name in names if buffers[name].is_floating_point()]

    def tied_keys(self) -> dict[str, str]:
        """Map each further key of a shared parameter or buffer to its first key."""
        return {self._key(a): self._key(b) for a, b in tied_names(self._workers.module).items()}

    def sparse_checksums(self) -> dict[str, str]:
        """Return a hash per sparse tensor, which a checkpoint holds instead of its entries."""
        tensors = sparse_tensors(self._workers.module)
        return {name: sparse_checksum(tensor) for name, tensor in tensors.items()}

    def load_arrays(self, arrays: Mapping[str, Floats]) -> None:
        """Overwrite frozen parameters and buffers with *arrays*, keyed like `frozen_arrays`."""
        own = {**self._parameters(trainable=False), **self.buffers()}
        names = [name for name in own if self._key(name) in arrays]
        values = {name: self._device.torch.tensor(arrays[self._key(name)]) for name in names}
        for name in names:  # a large integer is stored rounded, so an equal one is kept
            if not own[name].is_floating_point():
                stored = values[name].reshape(own[name].shape)
                if stored.equal(own[name].to(stored)):
                    del values[name]
        self._loaded |= self._differing_frozen(values)
        self._assign(own, values)

    def _specific_to_run(self) -> set[str]:
        state = self._workers.scored_state()
        return {*self._seeded, *(state.checksums if state else ())}

    def _differing_frozen(self, values: Mapping[str, Tensor]) -> set[str]:
        """Return the names of the frozen parameters for which *values* has other values."""
        return {
            name
            for name, own in self._parameters(trainable=False).items()
            if name in values and not are_equal(own, values[name].reshape(own.shape))
        }

    def _as_scored(self, tensors: dict[str, Tensor]) -> dict[str, Tensor]:
        """Replace those of the template's *tensors* that training has changed."""
        if not (state := self._workers.scored_state()) or not state.checksums:
            return tensors
        with self._workers.for_evaluation(state) as replica:
            scored = replica.module.state_dict()
            return tensors | {
                name: scored[name].clone() for name in tensors.keys() & state.checksums
            }

    def _parameters(self, *, trainable: bool) -> dict[str, Tensor]:
        return parameters_of(self._workers.module, trainable=trainable)

    def buffers(self) -> dict[str, Tensor]:
        """Return the buffers that are stored or that training changes."""
        names = {*persistent_buffers(self._workers.module), *self._workers.behavior.statistics}
        return {
            name: buffer for name, buffer in self._workers.module.named_buffers() if name in names
        }

    def _assign(self, own: Mapping[str, Tensor], values: Mapping[str, Tensor]) -> None:
        self._workers.copies.clear()
        for name, tensor in values.items():  # not in place, because frozen ones share their memory
            own[name].data = tensor.detach().reshape(own[name].shape).to(own[name])
            own[name].__dict__.update(vars(tensor))
        self._workers.read_statistics()

    def _key(self, name: str) -> str:
        owner, _, attribute = name.rpartition('.')
        return f'{owner or self._root}/{attribute}'

"""Working copies of a module, whose parameters are views of one flat tensor."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from types import FunctionType
from typing import Any

import numpy as np

from bosphorus.simulator.host.torch_internals import (
    BUFFERS,
    GRADIENT_HOOKS,
    add_to_each,
    copy_to_each,
    data_address,
    replace_values,
)
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.models.model import Array
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    ROLE,
    copy_values,
    is_unused_counter,
    locate,
    owner_of,
    parameters_of,
)
from bosphorus.simulator.learning.torch_backend.state.object_state import ObjectState
from bosphorus.simulator.learning.torch_backend.state.placement import move_module
from bosphorus.simulator.learning.torch_backend.state.schedulers import is_optimizer, is_scheduler

_NO_STATISTICS = np.empty(0, np.float32)


class Replica:
    """A module on the compute device that one thread uses for one task at a time.

    Parameters
    ----------
    module : torch.nn.Module
        It is moved to the device.
    statistics : mapping of str to Array
        The position of each buffer that training changes.
    device : Device

    Attributes
    ----------
    module : torch.nn.Module
    vector : Tensor, shape (d,)
        The trainable parameters.
    leaves : list of Tensor
        The module's trainable parameters, which are views of `vector`.
    objects : ObjectState
        All other state of the module, once `track` has been called.
    """

    objects: ObjectState

    def __init__(self, module: Any, statistics: Mapping[str, Array], device: Device):
        if device.is_gpu:
            _share_frozen(module, device)
        self.module, self._device = move_module(module, device.place), device
        torch = device.torch
        trainable = parameters_of(module, trainable=True)
        self._arrays = list(locate(trainable).values())
        self.leaves: list[Tensor] = list(trainable.values())
        self.vector = torch.empty(self._arrays[-1].place.stop, device=device.place)
        self._views = self.split(self.vector)
        self._addresses = [view.data_ptr() for view in self._views]
        for leaf, view in zip(self.leaves, self._views, strict=True):
            view.copy_(leaf.detach())
            leaf.data, leaf.grad = view, None
        self._statistics = [(*self._slot(name), array) for name, array in statistics.items()]
        self._sizes = [place.stop - place.start for place, _ in statistics.values()]

    def track(self, shared: Collection[int] = (), *, has_state: bool = False) -> None:
        """Take the module's state as the initial one, except the objects with *shared* ids.

        With *has_state*, that includes the attributes and hooks of the trainable parameters.
        """
        module = self.module
        self.tensors = [*module.parameters(), *module.buffers()]
        counters = [b for name, b in module.named_buffers() if is_unused_counter(module, name)]

        def is_foreign(value: Any) -> bool:
            if isinstance(value, FunctionType | type) or id(value) in shared:
                return True
            return hasattr(type(value), 'step') and (is_optimizer(value) or is_scheduler(value))

        roots = module, *map(_attributes_and_hooks, self.leaves if has_state else ())
        self.objects = ObjectState(roots, self.exchanged() + counters, is_foreign, self._device)

    def exchanged(self) -> list[Tensor]:
        """Return the trainable parameters and the running statistics."""
        return [*self.leaves, *(buffers[name] for buffers, name, _ in self._statistics)]

    def split(self, vector: Tensor) -> list[Tensor]:
        """Return views of a flat tensor that have the shapes of the trainable parameters."""
        return [vector[place].view(shape) for place, shape in self._arrays]

    def load(self, parameters: Floats, statistics: Floats) -> None:
        """Set the parameters and the running statistics."""
        self.reattach()
        self._device.upload_model(parameters, self.vector)
        self.set_statistics(statistics)

    def set_statistics(self, statistics: Floats) -> None:
        """Set the running statistics."""
        if self._statistics:
            values = self._device.tensor(np.asarray(statistics, np.float32))
            targets, sources = [], []
            parts = values.split(self._sizes)
            for (buffers, name, (_, shape)), part in zip(self._statistics, parts, strict=True):
                targets.append(buffer := buffers[name])
                source = part if len(shape) == 1 else part.view(shape)
                sources.append(source if buffer.is_floating_point() else source.round())
            with self._device.torch.no_grad():
                copy_to_each(targets, sources)

    def set_gradients(self, gradient: Tensor, missing: Collection[int]) -> None:
        """Give the parameters views of a flat *gradient*, except those with *missing* indices."""
        for index, (leaf, part) in enumerate(zip(self.leaves, self.split(gradient), strict=True)):
            leaf.grad = None if index in missing else part

    def clear_gradients(self) -> None:
        """Set the gradients to None."""
        for leaf in self.leaves:
            leaf.grad = None

    def take_gradients(self, missing: set[int]) -> list[Tensor]:
        """Remove and return one dense gradient per trainable parameter.

        *missing* is set to the indices of those that have none, and therefore get zeros.
        """
        missing.clear()
        gradients = []
        for index, leaf in enumerate(self.leaves):
            gradient, leaf.grad = leaf.grad, None
            if gradient is None:
                missing.add(index)
                gradient = leaf.new_zeros(leaf.shape)
            gradients.append(gradient.to_dense() if gradient.is_sparse else gradient)
        self.reattach()
        return gradients

    def descend(self, gradients: list[Tensor], lr: float) -> None:
        """Take a plain SGD step, without concatenating the gradients."""
        add_to_each(self._views, gradients, alpha=-lr)

    def concatenate(self, gradients: list[Tensor]) -> Tensor:
        """Return the gradients as a new flat tensor."""
        parts = [gradient.flatten() for gradient in gradients]
        return self._device.torch.cat(parts, out=self._device.empty_vector(len(self.vector)))

    def statistics(self) -> Floats:
        """Return the current running statistics."""
        parts = [buffers[name].detach().flatten() for buffers, name, _ in self._statistics]
        if not parts:
            return _NO_STATISTICS
        return self._device.array(self._device.torch.cat(parts).float())

    def _slot(self, name: str) -> tuple[dict[str, Tensor], str]:
        """Return the dictionary and the key of a buffer, which a module may replace."""
        owner = self.module.get_submodule(owner_of(name))
        return vars(owner)[BUFFERS], name.rpartition('.')[2]

    def reattach(self) -> None:
        """Move parameters back into `vector` if the module has assigned to their `data`."""
        if [leaf.data_ptr() for leaf in self.leaves] != self._addresses:
            for leaf, view in zip(self.leaves, self._views, strict=True):
                view.copy_(leaf.detach())
                leaf.data = view


def _share_frozen(module: Any, device: Device) -> None:
    """Move the frozen parameters to a GPU, where the module's copies share them as on the CPU."""
    for parameter in parameters_of(module, trainable=False).values():
        if not parameter.is_cpu or type(parameter) is not device.torch.nn.Parameter:
            continue
        # The entry keeps these values alive, so that no others can take their address.
        values = copy_values(parameter)
        key = data_address(values), values.shape, values.stride(), values.dtype
        if key[0] != data_address(parameter):  # this version of PyTorch has copied them
            continue
        _, moved = device.frozen.get(key) or (None, values.to(device.place))
        setattr(moved, ROLE, vars(parameter).get(ROLE))
        own = copy_values(moved)
        if data_address(own) == data_address(moved):
            device.frozen[key] = values, moved
        replace_values(parameter, own)


def _attributes_and_hooks(parameter: Tensor) -> tuple[Any, ...]:
    """Return the dictionaries of a parameter. PyTorch creates those of hooks on first use."""
    for method in GRADIENT_HOOKS.values() if parameter.requires_grad else ():
        getattr(parameter, method)(lambda _: None).remove()
    return vars(parameter), *(getattr(parameter, name) for name in GRADIENT_HOOKS)

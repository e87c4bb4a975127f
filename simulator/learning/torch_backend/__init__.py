"""PyTorch backend, for the built-in networks and for a user's `torch.nn.Module`, on any device.

Each layer constructor in `bosphorus.simulator.learning.models` has an equivalent of the same name
here. It implements the forward pass, and autograd provides the gradient. Parameters, random
numbers, losses and optimizers remain NumPy arrays and functions. On a GPU, long vectors are
`device_arrays`.

`TorchModel` trains a user's module.
The user's instance never runs. `preparation` copies it to a template, and measures throwaway copies
of that. Each of the `workers` trains its own copy, on which its `optimizers` are created, and
`lightning` calls the hooks of a `LightningModule`. After each task, the `state` of the copy is
saved as a value, which any other copy can load: for `scoring`, after a crash, or to save memory.
One of the `engines` computes its gradients. The faster ones rest on `proofs` about `forward`.

Built-in optimizers declare an `UpdateRule`, from which their PyTorch version is built, and
`optimizer_for` makes them skip parameters without a gradient. The state of a `torch.optim`
optimizer is a value too, and includes the run's `Position`. A scheduler is stepped up to that
position, because a client may have missed rounds.

A worker's next task takes its saved state as an input, which keeps its tasks in order. Proven
modules need no saved state. Replicas share one optimizer step, unless the optimizer or a hook
can reach the module.
"""

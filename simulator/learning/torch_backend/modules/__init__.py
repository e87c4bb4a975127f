"""The parts of `TorchModel`, which trains a user's `torch.nn.Module`.

The user's instance never runs. `preparation` copies it to a template, and measures throwaway copies
of that. Each of the `workers` trains its own copy, on which its `optimizers` are created, and
`lightning` calls the hooks of a `LightningModule`. After each task, the `state` of the copy is
saved as a value, which any other copy can load: for `scoring`, after a crash, or to save memory.
If the module is a plain chain of layers, `twins` computes its gradients instead.

Built-in optimizers declare an `UpdateRule`, from which their PyTorch version is built, and
`optimizer_for` makes them skip parameters without a gradient. The state of a `torch.optim`
optimizer is a value too, and includes the run's `Position`. A scheduler is stepped up to that
position, because a client may have missed rounds.
"""

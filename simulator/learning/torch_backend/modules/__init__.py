"""The parts of `TorchModel`, which trains a user's `torch.nn.Module`.

The user's module is never run or modified. It is copied to a template (`copying`), which is
examined once (`inputs`, `objective`, `inspection`). Each thread trains its own copy of the template
(`replica`, `training`, `optimizers`), and many workers with a tiny module share one call
(`vectorized`).
"""

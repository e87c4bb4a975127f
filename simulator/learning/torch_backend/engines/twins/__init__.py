"""Train a module with the built-in layers, if it provably computes a chain of them.

That built-in network is the module's *twin*. Read the proof in this order:

- `proof` lists all conditions, and compares one gradient with PyTorch's.
- `proofs.screening` rules out code that would run outside `forward`, or escape from confinement.
- `proofs.confinement` runs `forward` on stand-ins, so that one call shows what every call does.
- `chain` translates the operations of that call to built-in layers.

`twin` computes the gradients, and `layout` converts between the two orders of the parameters.

The twin uses PyTorch's dropout masks, so only the rounding differs from the module.
"""

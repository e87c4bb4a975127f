"""The tensors that a checkpoint holds besides the trained vector."""

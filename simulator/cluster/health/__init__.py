"""What the cluster knows of its faults: their effects, their timing, and checkpoints."""

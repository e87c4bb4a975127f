"""What the other layers share: options, sizes, overlays, predictions and the adversary."""

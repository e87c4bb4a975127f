"""Gossip learning: its protocols and their checks. The overlays are in `basics.overlays`."""

"""The neighbor graphs of gossip, their mixing weights, and the rules that mix models."""

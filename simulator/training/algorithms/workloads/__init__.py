"""Workloads that run on the cluster without training a model: collectives, graphs and traces."""

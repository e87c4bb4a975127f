"""Federated learning: client sampling, FedAvg and its variants, privacy and secure aggregation."""

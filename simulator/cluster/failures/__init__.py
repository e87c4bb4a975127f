"""Inject faults of links and devices, churn, and changes of speed into a cluster."""

"""Read the values of metrics from runs, and what they were measured on."""

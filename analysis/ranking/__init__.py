"""Choose a metric, test the differences between variants, and rank them."""

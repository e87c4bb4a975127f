"""Built-in distributed training algorithms."""

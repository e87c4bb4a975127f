"""The built-in training algorithms. A family with several files has a folder."""

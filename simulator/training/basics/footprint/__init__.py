"""The sizes of a model in training: its memory, its gradient buckets and its scale."""

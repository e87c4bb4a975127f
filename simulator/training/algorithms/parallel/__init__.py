"""Model, pipeline and tensor parallelism: training a model that is split across devices."""

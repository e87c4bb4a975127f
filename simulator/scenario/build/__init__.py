"""Turn one validated scenario into the objects of a run. Start at `setup`."""

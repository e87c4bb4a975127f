"""Divide, transform and batch the samples of a dataset."""

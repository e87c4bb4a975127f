"""Derive summary entries, manifest entries and warnings from a run that has ended."""

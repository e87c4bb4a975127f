"""Arrange groups of runs as a study of variants and conditions, and name them."""

"""Arrange runs as a study: seeds, variants, conditions and their controls."""

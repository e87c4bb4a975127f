"""Closed-form predictions of the time of collectives and transfers."""

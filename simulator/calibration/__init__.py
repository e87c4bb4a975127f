"""Calibration of device profiles against measured step times, memory usage and collective times."""

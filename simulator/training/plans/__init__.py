"""Run workers that consist of several GPUs, and check, search and summarize their parallel plans.

`basics.gpus` gives the time and the memory of a step.
"""

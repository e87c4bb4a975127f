"""Workers that consist of several GPUs, and GPU nodes that act as one worker."""

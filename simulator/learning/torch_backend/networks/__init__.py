"""The built-in networks in PyTorch, the ResNets, and pretrained models from Hugging Face."""

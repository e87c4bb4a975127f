"""Pretrained models and their adapters from Hugging Face (requires ``bosphorus[transformers]``)."""

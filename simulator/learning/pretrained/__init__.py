"""Pretrained models and tokenizers from Hugging Face (requires ``bosphorus[transformers]``)."""

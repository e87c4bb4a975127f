"""Prove what every call of a module does, by running it on stand-ins."""

"""The keys of a scenario file: its YAML (`document`), their types (`schema`), and their spellings.

Add a key to `sections/`, or to `schema.py` if its section is there.
"""

"""Backward compatibility with earlier releases.

`moved_names` lists Python names that moved, and `imports` keeps them importable.
`format1_options` and `format1_names` describe how scenarios changed from run format 1 to 2,
`format2_options` from 2 to 3, and so on. `stored_scenarios` applies those tables
in memory when an old run is read, and `old_keys` lets programs index the result with old keys.
"""

"""Cells that fail because of a fault that is not fixed yet."""

import re

KNOWN_FAILURES = ['^optimum/busy_server/.*server_momentum']


def is_known_failure(name):
    return any(re.search(pattern, name) for pattern in KNOWN_FAILURES)

"""Examples have no deadline, and each test has a long timeout, so that the tests pass on a busy machine.

If `CI` is set, Hypothesis draws the same examples each time, so that a failure can be reproduced. Otherwise it draws
new examples.
"""

import os

import pytest
from hypothesis import settings

TIMEOUT_SECONDS = 900
"""Hypothesis may shrink a failing example for 300 s. A timeout during shrinking ends the process without a report."""

settings.register_profile("untimed", settings.get_profile("ci" if os.environ.get("CI") else "default"), deadline=None)
settings.load_profile("untimed")


def pytest_itemcollected(item):
    if item.get_closest_marker("timeout") is None:
        item.add_marker(pytest.mark.timeout(TIMEOUT_SECONDS))

"""Each test has a long timeout, so that the tests pass on a busy machine."""

import pytest

TIMEOUT_SECONDS = 900
"""Hypothesis may shrink a failing example for 300 s. A timeout during shrinking ends the process without a report."""


def pytest_itemcollected(item):
    if item.get_closest_marker("timeout") is None:
        item.add_marker(pytest.mark.timeout(TIMEOUT_SECONDS))

"""Counts the tests of several runs of pytest, which loads this module as a plugin.

Pytest's own summary counts a test twice if its teardown fails, and a killed pytest prints none. So the plugin appends
each result to a file at once.
"""

import json
import os
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import pytest

PYTEST_OPTIONS: Final = ("-p", __name__)
_FILE_VARIABLE: Final = "PIPELINE_TEST_RESULTS"


@contextmanager
def count_tests(counts: Counter[str]) -> Iterator[None]:
    """When the block ends, add the tests that child processes have run with `PYTEST_OPTIONS` to `counts`.

    Its keys are `passed`, `failed` and `skipped`. A file that can't be imported counts as one failed test.
    """
    with tempfile.NamedTemporaryFile("r", prefix="sharedlogkv-results-") as file:
        before = os.environ.get(_FILE_VARIABLE, "")
        os.environ[_FILE_VARIABLE] = file.name
        try:
            yield
        finally:
            os.environ[_FILE_VARIABLE] = before
        counts.update(dict(map(json.loads, file)).values())  # the last result of each test


class _Recorder:
    def __init__(self, file: Path) -> None:
        self._file = file

    def pytest_runtest_logreport(self, report: "pytest.TestReport | pytest.CollectReport") -> None:
        if report.when == "call" or not report.passed:
            with self._file.open("a") as file:
                file.write(f"{json.dumps([report.nodeid, report.outcome])}\n")

    pytest_collectreport = pytest_runtest_logreport


def pytest_configure(config: "pytest.Config") -> None:
    """Record the results in pytest's main process, which also gets the results of its workers."""
    if (file := os.environ.get(_FILE_VARIABLE)) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(Path(file)))

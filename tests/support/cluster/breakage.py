"""Injects faults into the testbed, and undoes them after the test."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Protocol

import pytest

from tools.commands import run
from tools.environment import Environment

MENDS: Final = {
    "broker-kill": "broker-start",
    "broker-stop": "broker-start",
    "broker-pause": "broker-resume",
    "node-kill": "node-start",
    "node-pause": "node-resume",
    "apiserver-stop": "apiserver-start",
}
"""The command that undoes each fault."""
TIMEOUT_SECONDS: Final = 300.0


class Fault(Protocol):
    """Runs `testbed fault` with these arguments."""

    def __call__(self, *words: str) -> None: ...


@contextmanager
def breaking(environment: Environment) -> Iterator[Fault]:
    """Yield a function that injects faults. Fail the test if there is no testbed.

    Remaining faults are undone at the end, so that a failed test does not break the following tests.
    """
    testbed = environment.testbed
    if testbed is None:
        pytest.fail("this breaks things, so it needs the testbed: deselect it on a cluster of yours by -m 'not faults'")
    mends: list[tuple[str, ...]] = []

    def act(*words: str) -> None:
        if words in mends:
            mends.remove(words)
        elif words[0] in MENDS:
            mends.append((MENDS[words[0]], *words[1:]))
        run(testbed, "fault", *words, timeout_seconds=TIMEOUT_SECONDS)

    try:
        yield act
    finally:
        while mends:
            run(testbed, "fault", *mends.pop(), timeout_seconds=TIMEOUT_SECONDS)

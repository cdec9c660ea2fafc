"""Waiting for a state of a real system, with a deadline: tests never sleep for a guess."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

HANG_SECONDS = 60.0
"""The deadline of a step that must succeed. It ends a test that hangs, and claims nothing about speed."""


class DeadlinePassed(AssertionError):
    """A state was not reached in time."""


def wait_until(probe: Callable[[], T | None], *, what: str, timeout_seconds: float, every_seconds: float = 0.1) -> T:
    """Call `probe` until its result is true, and return the result.

    An assertion that fails inside the probe, and a refused or broken connection, mean "not yet".

    Raises:
        DeadlinePassed: The timeout passed. The message contains the last result or error.
    """
    deadline = time.monotonic() + timeout_seconds
    while True:
        last: object
        try:
            if result := probe():
                return result
            last = result
        except (AssertionError, OSError) as error:
            last = error
        if time.monotonic() > deadline:
            raise DeadlinePassed(f"not within {timeout_seconds} s: {what}; last seen: {last!r}")
        time.sleep(every_seconds)

"""Waiting for a state, with a deadline: tests never sleep for a guess."""

import asyncio
from collections.abc import Callable

from tests.support.waiting import HANG_SECONDS


async def eventually(
    condition: Callable[[], object],
    *,
    timeout_seconds: float | None = None,
    every_seconds: float = 0.005,
    what: str = "",
) -> None:
    """Returns once `condition()` is true.

    The default timeout is `HANG_SECONDS`, or the `default_wait_seconds` of a loop with virtual time.

    Raises:
        AssertionError: it was not within `timeout_seconds` of the event loop's clock.
    """
    loop = asyncio.get_running_loop()
    if timeout_seconds is None:
        timeout_seconds = getattr(loop, "default_wait_seconds", HANG_SECONDS)
    deadline = loop.time() + timeout_seconds
    while not condition():
        assert loop.time() < deadline, f"not within {timeout_seconds} s: {what or condition}"
        await asyncio.sleep(every_seconds)

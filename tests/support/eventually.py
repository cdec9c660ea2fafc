"""Waiting for a state, with a deadline: tests never sleep for a guess."""

import asyncio
from collections.abc import Callable


async def eventually(
    condition: Callable[[], object], *, timeout_seconds: float = 10.0, every_seconds: float = 0.005, what: str = ""
) -> None:
    """Returns once `condition()` is true.

    Raises:
        AssertionError: it was not within `timeout_seconds` of the event loop's clock.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout_seconds
    while not condition():
        assert loop.time() < deadline, f"not within {timeout_seconds} s: {what or condition}"
        await asyncio.sleep(every_seconds)

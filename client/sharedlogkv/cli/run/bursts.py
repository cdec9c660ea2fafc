"""Merges changes that follow each other closely."""

import asyncio
import random


class Bursts:
    """A burst ends after `pause_seconds` without a change, and at the latest `limit_seconds` after its start.

    A random time of up to `splay_seconds` lengthens both. So copies that see the same changes act at different moments,
    and each with the changes that have arrived until then.
    """

    def __init__(self, pause_seconds: float, limit_seconds: float, splay_seconds: float = 0) -> None:
        self._pause_seconds = pause_seconds
        self._limit_seconds = limit_seconds
        self._splay_seconds = splay_seconds
        self._has_begun = asyncio.Event()
        self._changed_at = 0.0

    def add(self) -> None:
        """Count a change."""
        self._changed_at = asyncio.get_running_loop().time()
        self._has_begun.set()

    async def wait(self, timeout_seconds: float | None = None) -> bool:
        """Return True at the end of the next burst, or False after the timeout if none has begun.

        The limit counts from this call at the earliest. So steady writes leave a restarted command some time to work.
        """
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._has_begun.wait()
        except TimeoutError:
            return False
        deadline, delay_seconds = loop.time() + self._limit_seconds, random.uniform(0, self._splay_seconds)
        while (seconds := min(deadline, self._changed_at + self._pause_seconds) + delay_seconds - loop.time()) > 0:  # noqa: ASYNC110 -- a change moves the end
            await asyncio.sleep(seconds)
        self._has_begun.clear()
        return True

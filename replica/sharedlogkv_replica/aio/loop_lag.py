"""Measures the lag of the event loop: the time by which a timer is late."""

import asyncio
import time
from collections.abc import Callable
from typing import Final

PROBE_SECONDS: Final = 0.05


async def measure_loop_lag(observe: Callable[[float], None]) -> None:
    """Pass the lag in seconds to `observe` at regular intervals, until cancelled."""
    while True:
        due_at = time.monotonic() + PROBE_SECONDS
        await asyncio.sleep(PROBE_SECONDS)
        observe(max(0.0, time.monotonic() - due_at))

"""Reads a key with the project's client. `load` describes the settings, the pace and the output.

Each connection has its own `Store`. A shared one would use only a few connections while the load is light.
"""

import asyncio
import json
import os
import signal
import time
from collections import Counter
from pathlib import Path

import uvloop

from sharedlogkv.client import Store, StoreError
from sharedlogkv.client.transport import Transport

TICK_SECONDS, OVERDUE_SECONDS, REFRESH_SECONDS = 0.1, 0.2, 0.2


class Pace:
    """The schedule of all connections."""

    def __init__(self) -> None:
        self._due = self._refreshed_at = self._rate = 0.0

    async def wait(self) -> None:
        now = time.monotonic()
        if now > self._refreshed_at + REFRESH_SECONDS:
            self._rate, self._refreshed_at = _read_rate(), now
        self._due = max(self._due + 1 / self._rate, now - OVERDUE_SECONDS)
        if (seconds := self._due - self._due % TICK_SECONDS - now) > 0:
            await asyncio.sleep(seconds)


def _read_rate() -> float:
    return float(Path(os.environ["LOAD_RATE_FILE"]).read_text())


def count_failed_attempts(outcomes: Counter[str]) -> None:
    """Count the errors that the client retries. It has no public way to report them."""
    attempt = Transport._attempt

    async def counted(*arguments):
        try:
            return await attempt(*arguments)
        except StoreError as error:
            outcomes["overloaded" if error.code == "overloaded" else str(error)] += 1
            raise

    Transport._attempt = counted


async def read(pace: Pace, outcomes: Counter[str], stop: asyncio.Event) -> None:
    key = os.environ["LOAD_KEY"]
    async with Store(server_name=os.environ["LOAD_SERVER_NAME"]) as store:
        while not stop.is_set():
            await pace.wait()
            try:
                outcome = "answered" if await store.get(key) else "the key is missing"
            except StoreError as error:
                outcome = f"gave up: {error}"
            outcomes[outcome] += 1


async def main() -> None:
    pace, outcomes, stop = Pace(), Counter[str](), asyncio.Event()
    count_failed_attempts(outcomes)
    asyncio.get_running_loop().add_signal_handler(signal.SIGINT, stop.set)
    await asyncio.gather(*(read(pace, outcomes, stop) for _ in range(int(os.environ["LOAD_CONNECTIONS"]))))
    print(json.dumps(outcomes))


if __name__ == "__main__":
    uvloop.run(main())

"""An event loop with real sockets, whose clock counts only the time in which the loop has nothing to do.

Work and pauses of the process take no time on this clock. So a short timeout ends a wait that is meant to fail, and
never a request that is meant to succeed. This holds if the client and the server both run on the loop.

Mark a test `idle_time` to run it on this loop. The `conftest.py` of its folder must call `choose_loop`.
"""

import asyncio
import selectors
import time

import uvloop

from sharedlogkv_replica.aio import clock

TURN_SECONDS = 1e-5
"""The duration of a busy turn. It is above zero, so that the timers of a loop that never rests still expire."""


class _IdleSelector(selectors.DefaultSelector):
    def __init__(self):
        super().__init__()
        self.now = time.monotonic()

    def select(self, timeout=None):
        self.now += TURN_SECONDS
        if (events := super().select(0)) or timeout == 0:
            return events
        began = time.monotonic()
        events = super().select(timeout)
        idle_seconds = time.monotonic() - began
        self.now += idle_seconds if timeout is None else min(idle_seconds, timeout)
        return events


class IdleTimeLoop(asyncio.SelectorEventLoop):
    """While the loop runs, the replica's monotonic clock follows it."""

    def __init__(self):
        self._idle = _IdleSelector()
        super().__init__(self._idle)

    def time(self):
        return self._idle.now

    def run_forever(self):
        with clock.use(clock.Source(monotonic=self.time, unix_seconds=time.time, slice_time=time.perf_counter)):
            super().run_forever()


def choose_loop(item):
    """Return the loop factory of a test by name: uvloop, as in the replica, unless the test is marked `idle_time`."""
    return {"idle-time": IdleTimeLoop} if item.get_closest_marker("idle_time") else {"uvloop": uvloop.new_event_loop}

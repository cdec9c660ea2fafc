"""The replica's source of time, outside its Kafka client. A test or a simulation replaces it with `use`.

| function | for |
|---|---|
| `monotonic` | leases, timeouts and ages |
| `unix_seconds`, `unix_ms`, `unix_us` | times that others see or set: timestamps of records, expiry of tokens |
| `slice_time` | the length of a slice of long work (`long_work.py`) |

Timers use `loop.time()` instead. It does not fit a lease: uvloop reads it once per turn of the loop, so it would not
show that the process was suspended within a turn.
"""

import contextlib
import time
from collections.abc import Callable
from typing import Final, final


@final
class Source:
    """Three clocks. Each one returns seconds.

    Attributes:
        monotonic: never goes back. Only differences have a meaning.
        unix_seconds: the wall clock, which may jump.
        slice_time: like `monotonic`. A simulation advances it during a turn of the loop, so that slices end.
    """

    def __init__(
        self, *, monotonic: Callable[[], float], unix_seconds: Callable[[], float], slice_time: Callable[[], float]
    ) -> None:
        self.monotonic: Final = monotonic
        self.unix_seconds: Final = unix_seconds
        self.slice_time: Final = slice_time


SYSTEM: Final = Source(monotonic=time.monotonic, unix_seconds=time.time, slice_time=time.perf_counter)


@final
class _Current:
    """Holds the source in use. Compiled code reads an attribute faster than a global variable."""

    def __init__(self) -> None:
        self.source = SYSTEM

    def set(self, source: Source) -> None:
        self.source = source


_current: Final = _Current()


def use(source: Source) -> contextlib.ExitStack:
    """Read `source` from now on, in all threads. Return a context manager whose end restores the previous source."""
    stack = contextlib.ExitStack()
    stack.callback(_current.set, _current.source)
    _current.set(source)
    return stack


def monotonic() -> float:
    """Return the time of the monotonic clock, in seconds."""
    return _current.source.monotonic()


def unix_seconds() -> float:
    """Return the seconds since the epoch."""
    return _current.source.unix_seconds()


def unix_ms() -> int:
    """Return the milliseconds since the epoch."""
    return int(_current.source.unix_seconds() * 1000)


def unix_us() -> int:
    """Return the microseconds since the epoch."""
    return int(_current.source.unix_seconds() * 1_000_000)


def slice_time() -> float:
    """Return the time by which slices of long work are measured, in seconds."""
    return _current.source.slice_time()

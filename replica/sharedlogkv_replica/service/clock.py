"""Coarse clock of a server: reads the time once per sweep instead of once per request."""

from email.utils import formatdate

from sharedlogkv_replica.aio import clock


class CoarseClock:
    """Time of the last tick.

    Attributes:
        now: monotonic time in seconds, late by at most one tick. It changes with every tick, so a cache of
            time-dependent bytes is valid as long as `now` is the same.
        unix_seconds: the wall clock, also late by at most one tick.
        date_line: the `Date` header field of this second, with its line end (RFC 9110 section 6.6.1).
    """

    __slots__ = ("_second", "date_line", "now", "unix_seconds")

    def __init__(self) -> None:
        self.now = 0.0
        self.unix_seconds = 0.0
        self.date_line = b""
        self._second = -1
        self.tick()

    def tick(self) -> None:
        """Read the clocks."""
        self.now = clock.monotonic()
        self.unix_seconds = clock.unix_seconds()
        second = int(self.unix_seconds)
        if second != self._second:
            self._second = second
            self.date_line = b"Date: %b\r\n" % formatdate(second, usegmt=True).encode("ascii")

"""Tells a lasting problem from a brief one, so that reports about it do not flap."""

from typing import final


@final
class Streak:
    """The occurrences of one problem. All times are monotonic seconds.

    Args:
        lasting_seconds: the problem lasts once its occurrences span this time.
        gap_seconds: before that, this time without the problem ends the streak.
        hold_seconds: afterwards, this time without the problem ends it.
    """

    def __init__(self, *, lasting_seconds: float, gap_seconds: float, hold_seconds: float) -> None:
        self._lasting_seconds = lasting_seconds
        self._gap_seconds = gap_seconds
        self._hold_seconds = hold_seconds
        self._first_at: float | None = None
        self._last_at = 0.0
        self._message = ""

    @property
    def message(self) -> str:
        """The problem's description, which stays the same while it lasts; empty if it does not last."""
        return self._message

    def note(self, problem: str, now: float) -> None:
        """Add an observation. `problem` is empty if there is none now."""
        if problem:
            self._last_at = now
            if self._first_at is None:
                self._first_at = now
            if not self._message and now - self._first_at >= self._lasting_seconds:
                self._message = problem
        elif now - self._last_at >= (self._hold_seconds if self._message else self._gap_seconds):
            self.end()

    def end(self) -> None:
        """Forget the problem, because it is known to be solved."""
        self._first_at, self._message = None, ""

"""A leader lets its successor prepare before it resigns, so that writes pause only for the appends (ADR 48).

1. The leader sends a `HandoverNotice` to its followers, and continues to take writes.
2. The successor checks the topic, raises the epoch, and reports this. The other followers connect to the successor.
3. The leader resigns. The successor reads the resignation, and appends its claim under the prepared epoch.

`transfer_driver.py` handles a successor that does not prepare. Invariant 9 of `core/leadership/election.py` makes the
epoch safe.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.control_records import Resignation, encode_control_record
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport

SUCCESSOR_SECONDS: Final = 0.5
"""Time for the successor to prepare. It grows with the distance from the log."""


@dataclass(frozen=True, slots=True)
class _Wait:
    notice: HandoverNotice
    resign: Callable[[bool], None]
    timer: asyncio.TimerHandle


class PreparedHandover:
    """The leader's wait for its successor.

    Attributes:
        send_notice: sends a notice to all followers.
    """

    def __init__(self) -> None:
        self.send_notice: Callable[[HandoverNotice], None] = lambda _: None
        self._wait: _Wait | None = None
        self._last_notice: HandoverNotice | None = None
        self._has_ended = asyncio.Event()

    @property
    def successor(self) -> str:
        """Name of the replica that is preparing; empty if there is none."""
        return "" if self._wait is None else self._wait.notice.successor

    def begin(self, notice: HandoverNotice, resign: Callable[[bool], None], *, extra_seconds: float) -> None:
        """Send the notice. Call `resign` later, with True if the successor is prepared."""
        assert self._wait is None, "one successor prepares at a time"
        timer = asyncio.get_running_loop().call_later(SUCCESSOR_SECONDS + extra_seconds, self.end)
        self._wait, self._last_notice = _Wait(notice, resign, timer), notice
        self._has_ended.clear()
        self.send_notice(notice)

    def note_report(self, name: str, report: PeerReport) -> None:
        """End the wait if the successor is prepared, or can't lead."""
        wait = self._wait
        if wait and name == self.successor and (report.prepared_term == wait.notice.term or not report.is_eligible):
            self.end(is_prepared=report.is_eligible)

    def end(self, *, is_prepared: bool = False) -> None:
        """End the wait, if there is one, and call its `resign`."""
        wait = self._wait
        self.cancel()
        if wait is not None:
            wait.resign(is_prepared)

    def cancel(self) -> None:
        """End the wait without a resignation."""
        if self._wait is not None:
            self._wait.timer.cancel()
            self._wait = None
            self._has_ended.set()

    async def wait_until_ended(self) -> None:
        """Return once no successor is awaited."""
        while self._wait is not None:
            await self._has_ended.wait()

    def pass_on(self, fenced: Resignation) -> bool:
        """Send a resignation to the followers if a prepared epoch may have fenced it. Return whether it was sent."""
        if self._last_notice is None or self._last_notice.term != fenced.term:
            return False
        self.send_notice(HandoverNotice(fenced.term, fenced.successor, resignation=encode_control_record(fenced).value))
        return True

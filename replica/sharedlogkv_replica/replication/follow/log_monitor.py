"""Notices what other programs do to the log while the replica runs: deleted records, new partitions, new settings.

Compaction never raises the first offset of a log. Only retention and requests to delete records do, and both remove
current values. A replica that has read these records keeps them in its map, which is then their only copy.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.errors import LogRefused, ReplicaError
from sharedlogkv_replica.log.base import LogDescription, SharedLog

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 3.0
IDLE_CHECK_SECONDS: Final = 10.0

RESCUE_ADVICE: Final = (
    "run `kubectl slkv rescue` (without the operator: stop the writes, run `slkv backup --consistency eventual`, "
    "and `slkv restore` into a Leader store with a new topic)"
)


class LogMonitor:
    """Examines the log at regular intervals, from the time at which it was first opened.

    Args:
        log: the log.
        first_offset: the offset at which the log is known to begin.
        on_settings: called with the log's current description after each check.

    Attributes:
        beginning: the log's first offset at the last check.
        has_unread_records: True if the log has its beginning again, and the current map was read without it.
        on_beginning: called after each check of the beginning.
    """

    def __init__(
        self, log: SharedLog, *, first_offset: Position, on_settings: Callable[[LogDescription], None]
    ) -> None:
        self._log = log
        self._first_offset = first_offset
        self._on_settings = on_settings
        self.beginning = first_offset
        self.has_unread_records = False
        self.on_beginning: Callable[[], None] = lambda: None
        self._replay_beginning: Position | None = None  # the first offset that the current map could read
        self._deleted_at_replay = 0  # the log's count of deleted offsets when the replay began
        self._other_partitions = 0  # that have records
        self._refusal = ""
        self._opened = asyncio.Event()

    def log_opened(self) -> None:
        """Note that a replay begins, and examine the log at once."""
        self._replay_beginning, self.has_unread_records = None, False
        self._deleted_at_replay = self._log.counters.deleted_unread_offsets
        self._opened.set()

    @property
    def first_offset(self) -> Position:
        """The offset at which the log is known to begin."""
        return self._first_offset

    @property
    def has_replay_missed_beginning(self) -> bool:
        """True if the log had already lost its beginning when the current map was read."""
        return self._replay_beginning is not None and self._replay_beginning > self._first_offset

    @property
    def has_lost_beginning(self) -> bool:
        """True if the log had lost its beginning at the last check."""
        return self.beginning > self._first_offset

    @property
    def replay_beginning(self) -> Position | None:
        """The first offset that the current map could read; None until the log has told it."""
        return self._replay_beginning

    async def ask_replay_beginning(self) -> Position:
        """Return `replay_beginning`, and ask the log for it if necessary. Raises the errors of the log."""
        while self._replay_beginning is None:
            await self.check_beginning()
        return self._replay_beginning

    @property
    def has_lost_read_records(self) -> bool:
        """True if the log had lost records that the current map could read, at the last check."""
        return self._replay_beginning is not None and self.beginning > max(self._replay_beginning, self._first_offset)

    def warnings(self) -> dict[Reason, str]:
        """Return the problems that need manual action: messages by reason, the gravest first."""
        warnings = {}
        if self.has_lost_beginning:
            warnings[Reason.BEGINNING_LOST] = self._describe_lost_beginning()
        if self._other_partitions:
            warnings[Reason.RECORDS_LEFT_OUT] = (
                f"the store reads only partition 0, and {self._other_partitions} other partitions of the topic have "
                "records, so keys may be missing or outdated; let all producers write to partition 0"
            )
        return warnings

    def _describe_lost_beginning(self) -> str:
        loss = (
            f"the log begins at offset {self.beginning} instead of {self._first_offset}: retention or an administrator "
            "has deleted records"
        )
        if self._replay_beginning is None or self._replay_beginning > self._first_offset:
            return (
                f"{loss}, and this replica lacks their keys; do not restart older replicas, keep the topic's "
                f"cleanup.policy at compact, and {RESCUE_ADVICE}"
            )
        unread = self._log.counters.deleted_unread_offsets - self._deleted_at_replay
        exception = f", except for {unread} records that it had not read yet" if unread else ""
        return (
            f"{loss}; this replica still has their keys{exception}, but a new one will not; do not restart it, keep "
            f"the topic's cleanup.policy at compact, and {RESCUE_ADVICE}"
        )

    async def run(self) -> None:
        """Examine the log until cancelled."""
        await self._opened.wait()
        while True:
            self._opened.clear()
            for check in (self.check_beginning, self._check_settings, self._check_partitions):
                with contextlib.suppress(ReplicaError):  # the follower reports outages, and a replaced log
                    await check()
            await idle.sleep(CHECK_SECONDS, idle_seconds=IDLE_CHECK_SECONDS, wake=self._opened)

    async def check_beginning(self) -> None:
        """Ask the log for its first offset. Raises the errors of the log."""
        # Count first: an answer says nothing about records that the reader skips after the question.
        has_skipped = self._log.counters.deleted_unread_offsets > self._deleted_at_replay
        before, self.beginning = self.beginning, await self._log.beginning()
        self.has_unread_records = not self.has_lost_beginning and (has_skipped or self.has_replay_missed_beginning)
        if self._replay_beginning is None:
            self._replay_beginning = self.beginning
        self.on_beginning()
        if self.beginning > max(before, self._first_offset):
            logger.warning("the log has lost its beginning", extra={"detail": self._describe_lost_beginning()})

    async def _check_settings(self) -> None:
        try:
            self._on_settings(await self._log.describe())
        except LogRefused as error:
            if str(error) != self._refusal:
                logger.warning("a new replica would refuse the log", extra={"detail": str(error)})
            self._refusal = str(error)
        else:
            self._refusal = ""

    async def _check_partitions(self) -> None:
        before, self._other_partitions = self._other_partitions, await self._log.count_other_partitions_in_use()
        if self._other_partitions > before:
            logger.warning("records in other partitions are left out", extra={"partitions": self._other_partitions})

"""Finds the donors in the last records of the log. The leader names them and its newest snapshot beside each digest.

The search ends as soon as one of these is true, so that a store without donors loses little time:

| the search | result |
|---|---|
| has read a recent header with a digest | its donors |
| is at the log's end, and has read a header with a digest | the donors of the newest one |
| is at the log's end, and the leader writes no digests, as in earlier releases | none |
| is at the log's end, and the next heartbeat is overdue | none |

A digest that was copied from another log counts as none. Its donors belong to the original, often in another network.
"""

import asyncio
import contextlib
from typing import Final, NamedTuple

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, BatchHeader, decode_control_record
from sharedlogkv_replica.core.digests import Donor
from sharedlogkv_replica.core.records import Batch, Position
from sharedlogkv_replica.errors import EncryptionKeyMissing
from sharedlogkv_replica.log.base import SharedLog

TAIL_OFFSETS: Final = 256
"""Under load, these records may have no digest. But then the next one comes soon, and large values are not read."""
SEARCHED_OFFSETS: Final = (16, 256, 4096, 65_536)
"""The sizes of the log's tail in which the last digest is sought, the smallest first."""
SEARCH_SECONDS: Final = 5.0
"""Enough for a new connection to another continent. Afterwards, the replica replays the log, which has no limit."""
HEARTBEAT_MS: Final = 1500
"""A leader with the default lease appends a batch within this time."""
DIGEST_MS: Final = 500
"""A leader that writes digests has one among the headers of this time (`commit/digest_writer.py`)."""


class NamedDonors(NamedTuple):
    """The donors of a header, and its age when the search began. The age of a later header is 0.

    `snapshot_offset` is 0 if the log has no snapshot, and None if the search has found no digest.
    """

    donors: tuple[Donor, ...]
    age_ms: int
    snapshot_offset: int | None


class _Headers:
    """What the headers that were read say about the donors."""

    def __init__(self, log_id: str | None) -> None:
        self._log_id = log_id
        self.began_ms = clock.unix_ms()  # ages count until then, so that a slow search takes no donor for dead
        self.named: NamedDonors | None = None
        self.has_no_digests = False
        self.newest_ms = 0
        self._undigested_since_ms: int | None = None

    def add(self, batch: Batch) -> None:
        for (_, key, value, _), origin in zip(batch.records, batch.origins, strict=True):
            header = decode_control_record(BATCH_HEADER_KEY, value) if key == BATCH_HEADER_KEY else None
            if isinstance(header, BatchHeader):
                self._add_header(header, origin.logged_ms)

    def _add_header(self, header: BatchHeader, time_ms: int) -> None:
        self.newest_ms = time_ms
        if header.digest is not None and header.digest.log_id == self._log_id:
            age_ms = max(0, self.began_ms - time_ms)
            self.named = NamedDonors(header.digest.donors, age_ms, header.digest.snapshot_note.offset)
            self.has_no_digests, self._undigested_since_ms = False, None
            return
        if self._undigested_since_ms is None:
            self._undigested_since_ms = time_ms
        if not header.records or time_ms - self._undigested_since_ms > DIGEST_MS:
            self.named, self.has_no_digests = None, True


async def find_donors(log: SharedLog, *, log_id: str | None, beginning: Position, end: Position) -> NamedDonors:
    """Return the donors that the log names near `end`, which may be none. Raises the errors of `SharedLog.scan`."""
    headers = _Headers(log_id)
    batches = log.scan(max(beginning, Position(end - TAIL_OFFSETS)))
    loop = asyncio.get_running_loop()
    last_deadline = loop.time() + SEARCH_SECONDS
    async with contextlib.aclosing(batches):
        with contextlib.suppress(TimeoutError, EncryptionKeyMissing):  # a replay tells the name of a missing key
            async with asyncio.timeout_at(last_deadline) as timeout:
                async for batch in batches:
                    headers.add(batch)
                    if headers.named is not None and headers.named.age_ms < DIGEST_MS:
                        break
                    if batch.position < end:
                        continue
                    due_ms = (headers.newest_ms or batch.timestamp_ms) + HEARTBEAT_MS - headers.began_ms
                    if headers.named is not None or headers.has_no_digests or due_ms <= 0:
                        break
                    timeout.reschedule(min(last_deadline, loop.time() + min(due_ms, HEARTBEAT_MS) / 1000))
    return headers.named or NamedDonors((), 0, 0 if headers.has_no_digests else None)


async def find_snapshot_offset(log: SharedLog, *, log_id: str | None, beginning: Position, end: Position) -> int:
    """Return the offset of the newest snapshot that the log names before `end`; 0 if there is none.

    A leader may have died under load, long after its last digest. Raises the errors of `SharedLog.scan`.
    """
    with contextlib.suppress(EncryptionKeyMissing):
        for offsets in SEARCHED_OFFSETS:
            headers, start = _Headers(log_id), max(beginning, Position(end - offsets))
            async with contextlib.aclosing(log.scan(start)) as batches:
                async for batch in batches:
                    headers.add(batch.split(end)[0])
                    if batch.position >= end:
                        break
            if headers.named is not None:
                return headers.named.snapshot_offset or 0
            if headers.has_no_digests or start == beginning:
                break
    return 0

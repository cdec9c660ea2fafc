"""Appends a snapshot to the log whenever this saves a cold start much. `start/log_donor.py` reads it.

The leader adds the records to its own batches. Between them, they would delay its writes, and void its digests. The
records are small and have pauses between them, so that writes hardly wait.

Each digest names the newest whole snapshot (`SnapshotNote`). It also tells whether a replica has started from a
snapshot since the last audit. Such a start would hide a loss among the older records, so the leader audits them.
"""

import asyncio
import logging
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

import msgspec

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.digests import SnapshotNote
from sharedlogkv_replica.core.records import Entry, Offset, entry_bound_bytes
from sharedlogkv_replica.core.snapshot.backlog import Backlog
from sharedlogkv_replica.core.snapshot.records import RecordCutter
from sharedlogkv_replica.errors import NotReady, ReplicaError
from sharedlogkv_replica.log.base import LogDescription
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.start.donor import Donation, SnapshotDonor
from sharedlogkv_replica.replication.start.exchange import SnapshotLabel, build_terms
from sharedlogkv_replica.replication.state.map_parts import MapParts

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 2.0
PAUSE_SECONDS: Final = 0.004
HISTORY_BYTES: Final = 256 << 10
"""A snapshot in the log has only the newest events. They serve the watches that were a little behind."""


@dataclass(frozen=True, slots=True)
class SnapshotPace:
    """The limits of a `Publisher`.

    Attributes:
        min_changes: a snapshot must save the replay of this many changes, which takes up to half a second.
        data_bytes: the bytes of a snapshot in one record. The thinnest link takes less than a second for it.
        audit_seconds: time from the start of the leader's map to its audit. The clients come back meanwhile.
        size_factor: multiplies the size of the largest snapshot that is worth writing.
    """

    min_changes: float = 20_000
    data_bytes: int = 16 << 10
    audit_seconds: float = 300.0
    size_factor: float = 1.0


NO_SNAPSHOTS: Final = SnapshotPace(min_changes=math.inf)
"""Such a leader still audits the log for a map that once came from a snapshot."""


class Publisher:
    """Writes the snapshots of one replica.

    Args:
        donor: has the state, and knows whether it may be copied.
        leader: appends the records.
        pace: the limits.
        request_audit: called while the log awaits its audit.

    Attributes:
        description: the log's present settings. They are known while there is a map.
        snapshots, written_bytes, is_writing: for the metrics.
    """

    description: LogDescription

    def __init__(
        self,
        donor: SnapshotDonor,
        leader: LeaderCommitter,
        pace: SnapshotPace,
        *,
        request_audit: Callable[[], None],
    ) -> None:
        self._donor = donor
        self._state = donor.state
        self._pace = pace
        self._leader = leader
        self._request_audit = request_audit
        self._newest_bytes = 0  # of this replica's snapshot, until the next backlog begins
        self.snapshots = self.written_bytes = 0
        self.is_writing = False

    async def run(self) -> None:
        """Serve one map after the other, until cancelled."""
        while True:
            if self._state.has_map:
                await self._serve_map(self._state.parts)
            await idle.sleep(CHECK_SECONDS)

    async def _serve_map(self, parts: MapParts) -> None:
        """Keep the backlog of a map until it is dropped. The first one has all changes that its start has read."""
        backlog, newest_offset = Backlog(), parts.snapshot_note.offset
        began_at = checked_at = clock.monotonic()
        while self._state.parts is parts:
            log, now = self.description, clock.monotonic()
            backlog.fade(
                now - checked_at,
                compaction_lag_seconds=log.compaction_lag_seconds,
                tombstone_seconds=log.tombstone_seconds,
            )
            checked_at = now
            if parts.snapshot_note.offset > newest_offset:
                backlog, self._newest_bytes = Backlog(self._newest_bytes), 0
            newest_offset = parts.snapshot_note.offset
            backlog.add(self._state.store.take_changes())
            is_settled_leader = self._leader.term is not None and now - began_at >= self._pace.audit_seconds
            if is_settled_leader and parts.snapshot_note.awaits_audit:
                self._request_audit()
            if backlog.changes >= self._pace.min_changes and not self._find_refusal():
                await self._write_if_worthwhile(parts, backlog)
            await idle.sleep(CHECK_SECONDS)

    def _find_refusal(self) -> str:
        state = self._state
        if self._leader.term is None:
            return "it does not lead"
        if state.verdict.facts or state.are_writes_stopped or state.is_restoring or not state.ownership.may_write:
            return "its store does not serve as usual"
        return self._donor.refusal

    async def _write_if_worthwhile(self, parts: MapParts, backlog: Backlog) -> None:
        state, limit_bytes = self._state, backlog.snapshot_limit_bytes * self._pace.size_factor
        beginning = self._donor.find_beginning()
        if state.store.data_bytes > limit_bytes or beginning is None:
            return
        terms, began_at = build_terms(self._donor.owner, beginning), clock.monotonic()
        donation = Donation(state, self._donor.window, terms, history_bytes=HISTORY_BYTES)
        try:
            if donation.offer.size_bytes > limit_bytes:
                return
            self.is_writing = True
            offset = await self._append(donation, SnapshotLabel(terms, donation.offer, clock.unix_ms()))
        except ReplicaError as error:
            backlog.spend(donation.sent_bytes)
            logger.info("gave up a snapshot in the log", extra={"detail": str(error)})
        else:
            parts.snapshot_note = parts.snapshot_note.merge(SnapshotNote(offset=offset))
            self.snapshots += 1
            self._newest_bytes = donation.sent_bytes
            fields = {"size_bytes": donation.sent_bytes, "seconds": round(clock.monotonic() - began_at, 3)}
            logger.info("appended a snapshot to the log", extra={"offset": offset, **fields})
        finally:
            self.is_writing = False
            donation.close()

    async def _append(self, donation: Donation, label: SnapshotLabel) -> Offset:
        """Append all records of a snapshot, and return the offset of the first one."""
        data_bytes = min(self._pace.data_bytes, self.description.batch_limit_bytes // 2)
        cutter = RecordCutter(label.offer.position, data_bytes=data_bytes)
        offsets = [await self._append_record(entry) for entry in cutter.cut(msgspec.msgpack.encode(label))]
        while not donation.is_complete:
            for entry in cutter.cut(await donation.next_piece() or b""):
                await self._append_record(entry)
        return offsets[0]

    async def _append_record(self, entry: Entry) -> Offset:
        if refusal := self._find_refusal():
            raise NotReady(refusal)
        self.written_bytes += entry_bound_bytes(entry)
        began_at = clock.monotonic()
        offset = await self._leader.append_snapshot_record(entry)
        await asyncio.sleep(max(PAUSE_SECONDS, clock.monotonic() - began_at))  # a thin link gets longer pauses
        return offset

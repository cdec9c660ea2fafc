"""Adds the leader's digest (`core/digests.py`) to every heartbeat, and under load to a few batches each second."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import BatchHeader, encode_control_record
from sharedlogkv_replica.core.digests import Digest, Donor
from sharedlogkv_replica.core.records import Entry, entry_bound_bytes
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.replication.state.applied_state import AppliedState

DIGEST_INTERVAL_SECONDS: Final = 0.25
"""A replica that starts from a peer waits for the next digest."""


@final
class DigestWriter:
    """The digests of one leader.

    Attributes:
        list_donors: returns the donors for the next digest.
        needs_heartbeat: True if the last batch had no room for its digest, so that the next one must take no writes.
    """

    def __init__(self, state: AppliedState, window: IdempotencyWindow) -> None:
        self._state = state
        self._window = window
        self._due_at = -math.inf
        self.list_donors: Callable[[], tuple[Donor, ...]] = lambda: ()
        self.needs_heartbeat = False

    def add_to(self, header: BatchHeader, entries: Sequence[Entry], *, room_bytes: int) -> BatchHeader:
        """Return `header`, with a digest if one is due. `room_bytes` is the room for the header and its `entries`."""
        state, now = self._state, clock.monotonic()
        self.needs_heartbeat = False
        if entries and now < self._due_at:
            return header
        self._due_at = now + DIGEST_INTERVAL_SECONDS
        if state.log_id is None or not state.has_map or state.digest_check.has_doubt():
            return header
        request_sum = self._window.summarize(state.parts.lag.applied_ms)
        donors, note = self.list_donors(), state.parts.snapshot_note
        digest = Digest(state.log_id, state.position, state.store.digest, donors, request_sum, state.first_offset, note)
        extended = replace(header, digest=digest)
        batch = [encode_control_record(extended), *entries]
        if sum(entry_bound_bytes(entry) for entry in batch) <= room_bytes:
            return extended
        self.needs_heartbeat = len(entries) > 0
        return header

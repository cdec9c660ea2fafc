"""Passes the log's digests and reports to `core/repair/` while a map applies them, and keeps the verdict."""

import asyncio
import logging
from collections.abc import Sequence
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    DamageEnd,
    DifferenceEnd,
    DifferenceReport,
    LogDamage,
    LossAcceptance,
    OffsetNumbering,
)
from sharedlogkv_replica.core.digests import Digest, Sums
from sharedlogkv_replica.core.reads.completeness import Completeness
from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.core.repair.difference_reports import DifferenceReports
from sharedlogkv_replica.core.repair.digest_check import DigestCheck
from sharedlogkv_replica.core.repair.evidence import Evidence
from sharedlogkv_replica.core.repair.rules import decide
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK
from sharedlogkv_replica.core.storage.store import Store

logger = logging.getLogger(__name__)

_NO_FACTS: Final = decide((), can_rebuild=False, has_complete_peer=None)


@final
class MapChecks:
    """The checks of the map `store`. `first_offset` is the offset at which the log is known to begin.

    Attributes:
        digest_check: compares the map with the leader's digests.
        reports: the other replicas' reports about their maps.
        evidence: what speaks against the map, or against the log. Call `AppliedState.judge` after a change.
        verdict: what the replica may do with its map. It has no facts while there is no map.
        is_due: True if applied records may have changed the verdict.
        has_peers: True if a search for complete replicas runs when the verdict needs it.
    """

    def __init__(self, store: Store, first_offset: Position) -> None:
        self._store = store
        self._first_offset = first_offset
        self._watchers: list[asyncio.Event] = []
        self._loaded_digest: tuple[Offset, Digest, Sums] | None = None  # the last one of a load, with the map's sums
        self.digest_check = DigestCheck(first_offset)
        self.reports = DifferenceReports()
        self.evidence = Evidence(self.digest_check, first_offset)
        self.verdict = _NO_FACTS
        self.is_due = self.has_peers = False

    def watch(self) -> asyncio.Event:
        """Return a new event. It is set at each report, and at each verdict that has facts or has lost them."""
        self._watchers.append(asyncio.Event())
        return self._watchers[-1]

    def _wake_watchers(self) -> None:
        for event in self._watchers:
            event.set()

    def apply(self, offset: Offset, record: ControlRecord, log_id: str) -> None:
        """Apply a control record of the log `log_id`, except for a batch header."""
        if isinstance(record, (DifferenceReport, DifferenceEnd)):
            self.reports.apply(offset, record, clock.monotonic())
            self._wake_watchers()
        elif isinstance(record, (LogDamage, DamageEnd, LossAcceptance)):
            self.evidence.apply(offset, record, log_id)
            self.is_due = True

    def compare(
        self, records: Sequence[tuple[Offset, ControlRecord]], log_id: str | None, *, is_complete: bool
    ) -> None:
        """Compare the digests among the records that the store has just applied. See `DigestCheck.compare`."""
        own_digests, check = self._store.digests_at_headers, self.digest_check
        for offset, record in records:
            if not isinstance(record, BatchHeader):
                if isinstance(record, (Claim, OffsetNumbering)):
                    check.forget_comparisons()
            elif record.digest is None or offset not in own_digests:
                if not record.records:  # a heartbeat lacks a digest only if the leader writes none
                    check.forget_comparisons()
            elif not self._store.is_loading:
                check.compare(offset, record.digest, own_digests[offset], log_id=log_id, is_complete=is_complete)
                self.is_due = self.is_due or check.disputed_from is not None or bool(self.verdict.facts)
            elif record.digest.describes(log_id, offset):
                self._loaded_digest = offset, record.digest, own_digests[offset]

    def end_replay(self) -> None:
        """Compare the last digest of a load. Only now is the map's sum of keys known."""
        loaded, self._loaded_digest = self._loaded_digest, None
        self.evidence.is_replay = False
        if loaded is not None and loaded[0] > self.evidence.accepted_at:
            offset, digest, sums = loaded
            keys = (sums.keys + self._store.load_base) & HASH_MASK
            self.digest_check.mark(offset, digest, Sums(keys, sums.leases, sums.records))

    def decide(self, completeness: Completeness, position: Position) -> bool:
        """Update the verdict about the map at `position`. Return whether it has changed."""
        evidence, before = self.evidence, self.verdict
        evidence.gapless_from = min(completeness.gapless_from, position)
        evidence.intact_from = min(completeness.intact_from, position)
        if not self.has_peers:
            evidence.has_complete_peer = False
        self.verdict, self.is_due = evidence.decide(), False
        if self.verdict.facts or before.facts:
            self._wake_watchers()
        if self.verdict.facts != before.facts:
            facts = sorted([fact.value for fact in self.verdict.facts])
            logger.info("the verdict about the map has changed", extra={"facts": facts})
        return self.verdict != before

    def clear(self) -> None:
        """Forget everything about the map, because it was dropped."""
        self.digest_check.clear()
        self.reports.clear()
        self.evidence, self.verdict = Evidence(self.digest_check, self._first_offset), _NO_FACTS
        self._loaded_digest = None

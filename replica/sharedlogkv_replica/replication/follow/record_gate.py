"""The gate between the log's reader and the map. It notes each batch and each end, and holds records back.

`core/reads/completeness.py` decides when records may become visible. `follower.py` lists what happens if they can't.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable
from copy import copy

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, DELETIONS_KEY, URL_KEY_PREFIX
from sharedlogkv_replica.core.health.lag import LagMeter
from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX, PREAMBLE_PREFIX
from sharedlogkv_replica.core.lost_revisions import contradicts
from sharedlogkv_replica.core.reads.completeness import MAX_YOUNG_SECONDS, MIN_COMPACTION_LAG_SECONDS, Completeness
from sharedlogkv_replica.core.records import BARRIER_KEY, START, Batch, Position
from sharedlogkv_replica.errors import LogTruncated, TopicEncrypted
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.follow.displaced_keys import find_keys, look_up_keys
from sharedlogkv_replica.replication.follow.held_batches import HeldBatches
from sharedlogkv_replica.replication.follow.log_monitor import RESCUE_ADVICE
from sharedlogkv_replica.replication.state.applied_state import AppliedState, read_moment


class RecordGate:
    """What one run of the follower has read, and how much of it the map may show.

    Args:
        log: the log that is read.
        state: gets the records.
        is_read_only: True if only other programs write to the log. Their open transactions do not delay the start.
        check_beginning: asks the log for its beginning, and updates the verdict.

    Attributes:
        required_end: the log's end; for a read-only replica, the last stable offset.
        has_had_map: True once this run has had a complete map. Unlike `has_map`, it stays True while it catches up.
        held: the batches that are held back.
        record_read_at: time at which the last record was read (monotonic clock, seconds).
        end_wanted: set when no record can become visible before the log is asked for its end.
        loss_found: set when `state.lost` has a pending loss.
    """

    def __init__(
        self, log: SharedLog, state: AppliedState, *, is_read_only: bool, check_beginning: Callable[[], Awaitable[None]]
    ) -> None:
        self._log = log
        self._state = state
        self._is_read_only = is_read_only
        self._check_beginning = check_beginning
        self._at_start = copy(log.counters)  # the counters at the start of this run
        self._deleted_at_start = 0  # `deleted_unread_offsets` at the start of this run
        self._old_forgeries = 0  # number of forged records that the warning leaves out
        self._has_missed_deletion = False  # True once a replay was repeated for a displaced deletion
        self._keeps_last_copy = False  # True once this run has decided to keep a map that may lack deletions
        self.required_end = START
        self.has_had_map = False
        self.held = HeldBatches()
        self.record_read_at = -math.inf
        self.end_wanted = asyncio.Event()
        self.loss_found = asyncio.Event()

    @property
    def skip_problem(self) -> str:
        """The number of records that this run has found damaged, and the remedy; empty if there are none."""
        skipped = self._log.counters.undecodable_records - self._at_start.undecodable_records
        if not skipped:
            return ""
        return f"{skipped} damaged records were skipped, so keys may be outdated; repair the broker, restart the pod"

    @property
    def displacement_problem(self) -> str:
        """The reason why the map is the last copy of displaced records, and the remedy; empty unless it is."""
        if not self._log.displacements.has_last_copy:
            return ""
        return (
            "forged records have the names of real ones, which compaction will remove; a leader writes them again, but "
            "not one of release 0.4.0, so restart a leader of that release; if the warning stays under a newer one, "
            f"restart no replica, and {RESCUE_ADVICE}"
        )

    @property
    def forgery_problem(self) -> str:
        """The number of forged records that this run has left out, and the remedy; empty if there are none.

        Records from before the start count only if their names were still displaced at the end of the replay.
        """
        forged = self._log.counters.forged_records - self._old_forgeries
        if not forged or not self.has_had_map:
            return ""
        return (
            f"{forged} records of the encrypted topic are not authentic, and were left out; another program writes to "
            "the topic, so let its ACLs admit only this store"
        )

    @property
    def copy_problem(self) -> str:
        """The reason why a copied log can't be used yet, and the remedy; empty if there is none."""
        offset = self._state.completeness.repeated_from
        if offset is None:
            return ""
        return f"the log is a copy that repeats older records from offset {offset} on; let the copying tool continue"

    def begin_run(self, description: LogDescription) -> None:
        """Prepare the state for reading the log that was just opened."""
        self._state.parts.lag = LagMeter()
        self.held.clear()
        self._state.completeness = Completeness(
            compaction_lag_seconds=description.compaction_lag_seconds,
            tombstone_seconds=description.tombstone_seconds,
            has_log_clock=description.has_clock,
        )
        self._state.recorder.history.has_every_change = description.compaction_lag_seconds >= MIN_COMPACTION_LAG_SECONDS
        self._state.recorder.history.deletions.set_log(
            compaction_lag_seconds=description.compaction_lag_seconds, tombstone_seconds=description.tombstone_seconds
        )
        self._at_start = copy(self._log.counters)
        self._log.displacements.clear()
        self._deleted_at_start = self._log.counters.deleted_unread_offsets

    async def judge_forgeries(self, description: LogDescription) -> None:
        """At the end of a replay, note the displaced records that compaction may have removed before it read them.

        Raises:
            LogTruncated: compaction has removed a displaced deletion during the replay. This is raised only once,
                because a writer of the topic can cause the same signs. See also `SharedLog.confirm_keys`.
        """
        await self._log.confirm_keys()
        state, displaced = self._state, self._log.displacements.by_name
        self._old_forgeries = self._log.counters.forged_records - len(displaced)
        deleted_names = set(self._log.displacements.deleted_names)
        self._log.displacements.deleted_names.clear()
        await look_up_keys(self._log, state)
        if state.completeness.gapless_from == START:
            return
        if not self._has_missed_deletion and await find_keys(self._log, state, deleted_names):
            self._has_missed_deletion = True
            raise LogTruncated("compaction has removed a deletion during the replay, because of a forged record")
        now_ms = max(clock.unix_ms(), state.parts.lag.applied_ms)
        young_ms = min(description.compaction_lag_seconds, MAX_YOUNG_SECONDS) * 1000
        for each in displaced.values():
            is_young = description.has_clock and each.logged_ms > now_ms - young_ms
            is_in_doubt = each.may_be_real or not (each.key or is_young)
            each.may_be_lost = is_in_doubt and each.offset > state.evidence.accepted_at
        if self._log.displacements.may_lack_records:
            state.evidence.has_skipped_records = state.evidence.may_lack_displaced = True

    def end_run(self) -> None:
        """Forget what this run has read, because the map is dropped."""
        self.has_had_map = self._keeps_last_copy = False
        self.held.clear()

    def signal_loss(self) -> None:
        """Set `loss_found` if a loss is pending."""
        if self._state.lost.pending:
            self.loss_found.set()

    def note_read(self, batch: Batch) -> None:
        """Process a batch that the reader has delivered, before it is applied or held back. Raises `TopicEncrypted`."""
        if not self.has_had_map and self._log.keyring is None and self._state.position == START:
            _require_plain(batch)
        now = read_moment()
        counters = self._log.counters
        evidence = self._state.evidence
        if evidence.may_lack_displaced and not self._log.displacements.may_lack_records:
            evidence.may_lack_displaced = False
            self._state.checks.is_due = True  # the verdict changes with this batch
        is_damaged = counters.undecodable_records > self._at_start.undecodable_records or evidence.may_lack_displaced
        if batch.position <= self._state.position and not self._state.has_skipped_records:
            self._deleted_at_start = counters.deleted_unread_offsets  # the leader's map has these records already
        evidence.has_skipped_records = is_damaged or counters.deleted_unread_offsets > self._deleted_at_start
        self._state.completeness.add(batch, now, is_damaged=self._state.has_skipped_records)
        if self.has_had_map and self._log.displacements.is_in_use:
            self._check_displaced_deletions()
        if batch.records:
            self.record_read_at = now.monotonic
            if not all(_is_periodic(key, value) for _, key, value, _ in batch.records):
                idle.note_activity()

    def _check_displaced_deletions(self) -> None:
        """Doubt a complete map if compaction may have replaced a deletion that it has not read."""
        displacements, completeness, position = self._log.displacements, self._state.completeness, self._state.position
        has_signs = bool(displacements.deleted_names) or displacements.forged_at >= position
        completeness.may_lack_deletions |= has_signs and completeness.intact_from > position
        displacements.deleted_names.clear()

    @property
    def may_need_replay(self) -> bool:
        """True if the map may have missed a deletion. No held record becomes visible until this is decided."""
        return self._state.completeness.may_lack_deletions and not self._keeps_last_copy

    async def require_last_copy(self) -> None:
        """Raise to end the run, unless the map is the last copy. Then a missed deletion is the smaller harm.

        Raises:
            LogTruncated: no loss is known, so the log may rebuild the map.
            LogRefused, LogUnavailable: the log did not answer. The map is kept until it does.
        """
        await self._check_beginning()
        if not self._state.evidence.decide().is_last_copy:
            raise LogTruncated(
                "offsets are missing after an outage, and the log may no longer have a deletion among them, so the map "
                "may have missed it"
            )
        self._keeps_last_copy = True

    def hold(self, batch: Batch) -> None:
        """Hold back a batch from the reader until `show_held`.

        Raises:
            LogTruncated: the log has lost a batch that this replica has applied as the leader. The reader can't notice
                the loss of records that it had not read yet.
        """
        if contradicts(batch, self._state.parts.last_record):
            raise LogTruncated(
                f"the log has other records below offset {self._state.position} than it has acknowledged"
            )
        self.note_read(batch)
        if self._state.completeness.needs_end:
            self.end_wanted.set()
        self.held.add(batch, is_visible=self._state.completeness.is_visible)

    def show_held(self) -> None:
        """Apply all records that were held back, in one step, if they may become visible."""
        if self.held and self._state.completeness.is_visible and not self.may_need_replay:
            self._state.apply_new_records(self.held.take_all())

    def drop_held(self) -> None:
        """Forget the records that were held back. The reader delivers them again."""
        self.held.clear()
        self._state.completeness.restart(self._state.position)

    async def ask_end(self) -> Position:
        """Ask the log for its end, and update `lag` and `freshness`. Raises the errors of `SharedLog.end`."""
        # Keep the objects of this run. If the run ends during the await, this end belongs to the old log.
        lag, freshness, completeness = self._state.parts.lag, self._state.parts.freshness, self._state.completeness
        asked_at, position = read_moment(), self._state.position if self._state.has_map else START
        self._state.require_attached()
        end = await self._log.end()
        self._state.require_attached()
        lag.observe_end(end, asked_at_ms=asked_at.wall_ms)
        if end >= position:  # otherwise the broker is outdated, or the log has lost its tail
            freshness.observe_end(end, position=lag.position, asked_at=asked_at)
        required_end = await self._log.stable_end() if self._is_read_only and completeness.position < end else end
        completeness.observe_end(required_end, asked_at=asked_at, now=read_moment())
        if completeness is self._state.completeness:
            self.required_end = required_end
            self._state.lost.check_end(end)
            self.signal_loss()
            self.show_held()
        return end


def _require_plain(first_batch: Batch) -> None:
    first_key = next((key for _, key, _, _ in first_batch.records if key != BARRIER_KEY), None)
    if first_key is not None and first_key.startswith((PREAMBLE_PREFIX, ENCRYPTED_PREFIX)):
        raise TopicEncrypted(
            "the topic is encrypted; name its keys with spec.encryption, or --encryption-keys-dir and --encryption-key"
        )


def _is_periodic(key: bytes | None, value: bytes | None) -> bool:
    """Return whether an idle store writes such records too."""
    if key is None or value is None:
        return False
    return key in (BATCH_HEADER_KEY, DELETIONS_KEY) or key.startswith(URL_KEY_PREFIX)

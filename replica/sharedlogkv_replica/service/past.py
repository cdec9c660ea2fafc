"""Reads of past states and changes. `core/past/` has the rules.

The history in memory answers if it has the point. Otherwise a read scans the log, if possible from a snapshot on
(`past_search.py`), and passes on the changes before its point. The client keeps the last change of each key, so the
replica needs no memory for the state.

A scan also takes over if the history loses the point during a read, or if the caller needs past leases. Only the log
has these.

A plausible state that the log can't prove comes with a *doubt*. It must have each present key that has not changed
since its point. If a known loss of records may falsify it, only a caller who accepts the doubt gets it.
"""

import contextlib
import functools
import itertools
import math
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Final, NamedTuple, final

from sharedlogkv_replica.aio import clock, idle, long_work
from sharedlogkv_replica.core.access.authorization import Action, KeyRange, allowed_ranges, key_end
from sharedlogkv_replica.core.changes.moments import Moment, find_revision_at, find_state_at
from sharedlogkv_replica.core.past.change_scan import ChangeScan, Hole, HoleCause
from sharedlogkv_replica.core.past.hidden_changes import HiddenChanges
from sharedlogkv_replica.core.past.past_scan import ALL_KEYS, Change, PastScan, ScanRefusal, ScanStep, ScanTarget
from sharedlogkv_replica.core.past.recall import STEP_BYTES, STEP_RECORDS, recall_changes, recall_state
from sharedlogkv_replica.core.records import START, Batch, Position, Revision
from sharedlogkv_replica.core.revisions import lease_of, revision_of
from sharedlogkv_replica.core.tenants.shares import Pool
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.core.writes.branch_rules import list_parts
from sharedlogkv_replica.core.writes.branches import Branch, Range
from sharedlogkv_replica.errors import (
    AccessDenied,
    BadSnapshot,
    DenialReason,
    HistoryGone,
    LogTruncated,
    LogUnavailable,
    Overloaded,
    PastOutOfReach,
)
from sharedlogkv_replica.log.base import LogDescription
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.resources.load import READS
from sharedlogkv_replica.replication.start.exchange import StartFailed
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.past_search import PastSearch, Span, is_log_trusted
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.tenants.shares import require_share, tenant_of

MAX_SCANS: Final = 2
"""Limit of one tenant's scans, and of the admins' scans. Each takes a connection, and a share of the processor."""
ALL_SCANS: Final = 4
"""Limit of all scans. Beside a tenant with `MAX_SCANS`, it leaves one to another tenant, and one to admins."""

_BEFORE_START: Final = (
    "it is before this replica's start, and the store may have had keys that the log's beginning lacks"
)
_HOW_TO_ACCEPT: Final = "to read it anyway, pass --accept-doubt to slkv, or send `SLKV-Accept-Doubt: true` to /v1/"


class Doubt(NamedTuple):
    """The reason why a state is not proven, `PastOutOfReach.oldest_time`, and whether records are known to be lost."""

    cause: str
    oldest_time: str | None = None
    is_loss: bool = True


class Oldest(NamedTuple):
    """The oldest state for which a replica can vouch: its revision, and its time in milliseconds since the epoch."""

    revision: int
    time_ms: int


def find_oldest_served(replica: Replica) -> Oldest:
    """Return the first state of this replica's map if the log's beginning was given up; otherwise zeros.

    Other replicas may have served the lost keys until then, and the log does not tell when they stopped.
    """
    replay = replica.follower.replay
    if replica.log_monitor.first_offset == START or replay is None:
        return Oldest(0, 0)
    now = clock.monotonic()
    age_seconds = now - replay.started - replay.elapsed(now)
    return Oldest(replay.revision, math.ceil((clock.unix_seconds() - age_seconds) * 1000))


def require_true_history(replica: Replica, revision: Revision) -> None:
    """Raise `HistoryGone` for a past revision if this replica lacks records, which others may have."""
    if (replica.state.has_skipped_records or replica.state.lacks_records) and revision < replica.revision:
        raise HistoryGone(revision, max(replica.revision, replica.history.oldest_exact_revision))


def check_history(replica: Replica, revision: int | None, *, accepts_doubt: bool = False) -> str:
    """Return why the history in memory may lack keys that the store had at a revision; empty if it can't.

    Raises:
        HistoryGone: it may lack keys, and the caller does not accept that.
    """
    if revision is None or revision >= (oldest := find_oldest_served(replica).revision):
        return ""
    if not accepts_doubt:
        raise HistoryGone(revision, oldest, f"{_BEFORE_START}; {_HOW_TO_ACCEPT}")
    return _BEFORE_START


def refuse_doubted_ranges(replica: Replica, branch: Branch) -> None:
    """Apply `check_history` to the ranges of a branch. etcd's API has no way to accept a doubt."""
    if replica.log_monitor.first_offset != START:
        for part in list_parts(branch):
            if isinstance(part, Range) and part.revision > 0:
                check_history(replica, part.revision)


def find_revision_in_history(replica: Replica, moment: Moment) -> Revision:
    """Return the revision at a moment, by the history in memory. Raises `PastOutOfReach` if that is too short."""
    revision = find_revision_at(replica.history, moment)
    if revision is None or moment.time_ms < find_oldest_served(replica).time_ms:
        raise PastOutOfReach(format_time(moment.time_ms), "this replica's history begins later; see /v1/changes")
    return revision


def find_recalled_revision(replica: Replica, target: ScanTarget, *, hidden_before: int) -> Revision | None:
    """Return the revision of `target` if memory has its state and all later changes, without doubt. Otherwise None."""
    history, served = replica.history, find_oldest_served(replica)
    if not is_log_trusted(replica):
        return None
    revision = target.revision
    if target.time_ms is not None and target.time_ms >= served.time_ms:
        revision = find_state_at(history, Moment(target.time_ms))
    merged_through = history.merged[-1].last if history.merged else 0
    oldest = max(history.oldest_exact_revision, merged_through, served.revision, hidden_before)
    return revision if revision is not None and oldest <= revision <= history.revision else None


@final
class PastReads:
    """Starts the scans of one replica.

    Attributes:
        scans: the running scans.
    """

    def __init__(self, replica: Replica, guard: Guard, hidden: HiddenPast) -> None:
        self.scans = Pool("reads of the past", lambda: ALL_SCANS)
        self.replica = replica
        self.guard = guard
        self.hidden = hidden

    def open(self, call: Call, target: ScanTarget, key_range: KeyRange, *, accepts_doubt: bool) -> "PastRead":
        """Return a read of a range at `target`. The map must have reached a revision in `target`.

        Raises:
            AccessDenied: the caller may not read the whole range, or has used up its share of the scans.
            Overloaded: there is no room for another scan.
        """
        self.guard.require(call, Action.READ, key_range)
        self.require_room(call)
        return PastRead(self, call, target, key_range, accepts_doubt=accepts_doubt)

    def open_changes(
        self,
        call: Call,
        key_range: KeyRange,
        *,
        after: ScanTarget | None,
        until: ScanTarget | None,
        needs_whole_range: bool,
    ) -> "ChangeRead":
        """Return a read of the changes between two points, of the keys in `key_range` that the caller may read.

        It raises the errors of `open`. Without `needs_whole_range`, the right to a part of the range suffices.
        """
        if needs_whole_range:
            self.guard.require(call, Action.READ, key_range)
        self.require_room(call)
        return ChangeRead(self, call, key_range, after=after, until=until)

    @contextlib.contextmanager
    def count_scan(self, call: Call) -> Iterator[None]:
        """Count a running scan. Other reads may have begun since `open`, so it raises the errors of `require_room`."""
        self.require_room(call)
        tenant = tenant_of(call.require_caller())
        self.scans.add(tenant, 1)
        try:
            yield
        finally:
            self.scans.add(tenant, -1)

    async def read_log(self, call: Call, require_rights: Callable[[], None], span: Span) -> AsyncGenerator[Batch, None]:
        """Yield small parts of the log, until one reaches the span's end. The caller is checked before each part."""
        position, end = span
        self.replica.state.require_attached()
        async with contextlib.aclosing(self.replica.log.scan(position)) as batches:
            while position < end:
                batch = await anext(batches, None)
                if batch is None:
                    raise LogUnavailable("the replica stops; retry")
                idle.note_activity()  # a scan takes memory without any input
                for part in _split(batch):
                    await self.take_turn(call, require_rights)
                    yield part
                position = batch.position

    async def read_memory(
        self, call: Call, steps: Iterator[list[Change]], require_rights: Callable[[], None]
    ) -> AsyncGenerator[list[Change], None]:
        """Yield the steps of a generator from `recall.py`. Raises `HistoryGone` if the history begins again."""
        history, restarts = self.replica.history, self.replica.history.restarts
        while True:
            await self.take_turn(call, require_rights)
            if history.restarts != restarts:
                raise HistoryGone(0, history.oldest_revision)
            if (changes := next(steps, None)) is None:
                return
            yield changes

    async def take_turn(self, call: Call, require_rights: Callable[[], None]) -> None:
        """Let other work run, and check the caller again."""
        await long_work.take_turn()
        self.replica.state.load.book_to(READS)
        self.guard.admit_again(call)
        require_rights()

    def require_room(self, call: Call) -> None:
        """Raise `AccessDenied` or `Overloaded` unless the caller may begin another scan."""
        require_share(self.guard.audit, call, self.scans, 1)
        if self.scans.total >= ALL_SCANS or self.scans.held_by(tenant_of(call.require_caller())) >= MAX_SCANS:
            raise Overloaded(f"{self.scans.total} reads of the past are running at this replica; retry later")


@final
class PastRead:
    """One read of the past. Only a read of all keys gets the leases.

    Attributes:
        end: the position at which the scan ends.
        doubt: None if the state is proven, once `read_steps` has ended.
        recalled_revision: the revision of the state if memory has answered, once `read_steps` has ended.
        is_whole_scan: True if the log was read from its beginning, so that the steps have had all leases.
    """

    def __init__(
        self, reads: PastReads, call: Call, target: ScanTarget, key_range: KeyRange, *, accepts_doubt: bool
    ) -> None:
        self.doubt: Doubt | None = None
        self.recalled_revision: Revision | None = None
        self.is_whole_scan = False
        self._accepts_doubt = accepts_doubt
        self.end = reads.replica.position
        self._reads = reads
        self._call = call
        self._target = target
        self._key_range = key_range
        self._end_ms = clock.unix_ms() - reads.replica.lag_ms()  # no record after `end` is older
        self._oldest_served = find_oldest_served(reads.replica)
        self._start = reads.hidden.find_start(call, key_range)
        self._hidden = HiddenChanges(reads.hidden.select_starts(call.require_caller()), reads.replica.store.get)
        self._scan = self._create_scan(self.end)

    @property
    def revision(self) -> Revision:
        """The revision of the state, once `read_steps` has ended."""
        return self._scan.revision if self.recalled_revision is None else self.recalled_revision

    @property
    def newest_ms(self) -> int:
        """The time of the log's last record, once `read_steps` has ended."""
        return self._scan.newest_ms if self.is_whole_scan else self._reads.replica.history.clock.last_ms

    async def read_steps(self, *, needs_leases: bool) -> AsyncGenerator[ScanStep, None]:
        """Yield the parts of the read. They are valid only if the iteration ends without an error.

        Raises:
            PastOutOfReach: the log no longer has the state.
            AccessDenied: the caller may no longer read the range.
            Overloaded: there is no room for another scan.
            ReplicaError: an error of `SharedLog.scan` or `SharedLog.describe`.
        """
        reads = self._reads
        try:
            with reads.count_scan(self._call):
                with contextlib.suppress(HistoryGone):
                    async for changes in self._recall(needs_leases=needs_leases):
                        yield ScanStep(changes, [], [], START)
                if self.recalled_revision is not None:
                    return
                async with contextlib.aclosing(self._scan_log(needs_leases=needs_leases)) as steps:
                    async for step in steps:
                        yield step
                await self._judge()
        except LogTruncated:
            if loss := await self._find_loss():
                raise PastOutOfReach(self._format_target(), loss) from None
            raise

    def _create_scan(self, end: Position) -> PastScan:
        return PastScan(self._target, self._key_range, end=end, creates_key=self._creates_key, admit=self._hidden.admit)

    async def _scan_log(self, *, needs_leases: bool) -> AsyncGenerator[ScanStep, None]:
        """Yield the steps from a snapshot on, or else of the whole log.

        The client keeps all keys that it gets. So a dry run first shows that the snapshot leads to the point.
        """
        read_log = functools.partial(self._reads.read_log, self._call, self._require_rights)
        search = PastSearch(self._reads.replica, self.end, read_log)
        span = await search.find_span(self._target)
        read_parts = functools.partial(search.read_from_snapshot, span, self._key_range, needs_leases=needs_leases)
        has_sent = False
        try:
            async with contextlib.aclosing(read_parts()) as parts:
                async for _ in parts:
                    await self._reads.take_turn(self._call, self._require_rights)
                    yield ScanStep([], [], [], START)
            self._scan, has_sent = self._create_scan(span.end), True
            async with contextlib.aclosing(read_parts()) as parts:
                async for part in parts:
                    await self._reads.take_turn(self._call, self._require_rights)
                    yield self._scan.add(part) if isinstance(part, Batch) else self._scan.add_snapshot(*part)
            return
        except (BadSnapshot, StartFailed, LogTruncated) as error:
            if has_sent:
                raise LogUnavailable("compaction has overtaken this read; retry") from error
        self.is_whole_scan = True
        async with contextlib.aclosing(read_log(Span(START, self.end))) as batches:
            async for batch in batches:
                yield self._scan.add(batch)

    def _require_rights(self) -> None:
        self._reads.guard.require(self._call, Action.READ, self._key_range)

    async def _recall(self, *, needs_leases: bool) -> AsyncGenerator[list[Change], None]:
        """Yield keys of the state from memory, and set `recalled_revision` after the last one.

        If this ends early, a scan's changes lead to the same values for the keys so far.
        """
        replica, key_range = self._reads.replica, self._key_range
        revision = find_recalled_revision(replica, self._target, hidden_before=self._start)
        if revision is None:
            return
        may_have_had_leases = len(replica.store.leases.granted) or revision <= replica.state.parts.last_lease_revision
        if needs_leases and key_range == ALL_KEYS and may_have_had_leases:
            return
        steps = recall_state(replica.past_views, revision, key_range, tenant_of(self._call.require_caller()))
        async for changes in self._reads.read_memory(self._call, steps, self._require_rights):
            if needs_leases and any(lease_of(change.rev) for change in changes):
                return
            yield changes
        self.recalled_revision = revision

    async def _find_loss(self) -> str:
        """Return which records the log has lost; empty if none. A scan takes such a loss for compaction."""
        replica = self._reads.replica
        if (beginning := await replica.log.beginning()) > replica.log_monitor.first_offset:
            return f"the log has lost its records before offset {beginning}, and with them keys (BeginningLost)"
        is_damaged = replica.state.evidence.is_log_suspect
        return "the log has lost records, and with them keys (LogDamaged)" if is_damaged else ""

    async def _judge(self) -> None:
        """Set `doubt`, or raise `PastOutOfReach`."""
        replica, scan, target = self._reads.replica, self._scan, self._target
        if scan.revision < self._start or self._hidden.missing_keys:
            cause = f"it needs changes up to revision {self._start}, which historyStarts hides; ask an admin"
            raise PastOutOfReach(self._format_target(), cause)
        if self.is_whole_scan:  # it takes a loss for compaction
            await replica.audit_skipped_records()
        loss = await self._find_loss()
        description = await replica.log.describe()  # it also fails if the log was replaced
        lag_ms, ahead_ms = description.compaction_lag_seconds * 1000, self._measure_clock_ms(description)
        horizon_ms = int(clock.unix_seconds() * 1000 - lag_ms)
        is_end_young = self._end_ms > horizon_ms or await replica.log.end() == self.end
        horizon_ms += ahead_ms
        doubt = Doubt(loss) if loss else self._find_doubt(horizon_ms, is_end_young=is_end_young)
        if doubt is None or (scan.is_before_creation and target.revision == 0):
            return
        if not (scan.is_plausible(horizon_ms=horizon_ms) and await self._agrees_with_map()):
            # An early moment stays an error: with a mistyped date, the undo of release 0.2 would delete all keys.
            raise PastOutOfReach(
                self._format_target(), doubt.cause, doubt.oldest_time, was_empty=scan.is_before_creation
            )
        if doubt.is_loss and not self._accepts_doubt:
            raise PastOutOfReach(self._format_target(), f"{doubt.cause}; {_HOW_TO_ACCEPT}", doubt.oldest_time)
        self.doubt = doubt

    def _find_doubt(self, horizon_ms: int, *, is_end_young: bool) -> Doubt | None:
        scan, served, time_ms = self._scan, self._oldest_served, self._target.time_ms
        refusal = scan.find_refusal(horizon_ms=horizon_ms, is_end_young=is_end_young)
        oldest_time = None
        if refusal not in (ScanRefusal.DAMAGED, ScanRefusal.AMBIGUOUS):
            oldest_time = format_time(max(served.time_ms, scan.find_oldest_ms(horizon_ms=horizon_ms)))
        if scan.revision < served.revision or (time_ms is not None and time_ms < served.time_ms):
            return Doubt(_BEFORE_START, oldest_time)
        return None if refusal is None else Doubt(refusal.value, oldest_time, is_loss=scan.loss is not None)

    async def _agrees_with_map(self) -> bool:
        """Return whether the state has each present key that has not changed since its point."""
        replica, (start, end) = self._reads.replica, self._key_range
        while True:
            await long_work.take_turn()
            if replica.store.is_loading or replica.position < self.end:  # the map is being read again
                return False
            entries = itertools.islice(replica.store.scan_visible(start, end), STEP_RECORDS)
            if not (part := [(key, rev) for key, (rev, _) in entries]):
                return True
            if not all(self._scan.agrees_with(key, rev) for key, rev in part):
                return False
            start = key_end(part[-1][0])

    def _measure_clock_ms(self, description: LogDescription) -> int:
        """Return how far the log's clock is ahead of ours. Without heartbeats, an old last record proves nothing."""
        if not description.has_clock:
            return 0
        ahead_ms = self.newest_ms - self._end_ms
        return ahead_ms if self._scan.is_numbered_by_leader else max(0, ahead_ms)

    def _creates_key(self, revision: Revision) -> bool:
        replica = self._reads.replica
        return not replica.state.has_skipped_records and replica.history.is_creation(revision)

    def _format_target(self) -> str:
        time_ms = self._target.time_ms
        return f"revision {self._target.revision}" if time_ms is None else format_time(time_ms)


@final
class ChangeRead:
    """One read of changes.

    Attributes:
        end: the position at which the scan ends.
        scan: tells the position. It stays at the beginning if memory answers.
        revision: the changes reach up to this revision, once `read_changes` has ended.
    """

    def __init__(
        self, reads: PastReads, call: Call, key_range: KeyRange, *, after: ScanTarget | None, until: ScanTarget | None
    ) -> None:
        self.end = reads.replica.position
        self._reads = reads
        self._call = call
        self._key_range = key_range
        self._ranges = self._find_ranges()
        self._after, self._until = after, until
        self._starts = reads.hidden.select_starts(call.require_caller())
        self._hidden_through = Revision(max((self._starts.find_for_range(*each) for each in self._ranges), default=0))
        self.scan = self._create_scan(after, self.end)
        self.revision = reads.replica.revision

    async def read_changes(self) -> AsyncGenerator[list[Change], None]:
        """Yield the changes of each part of the log. It raises the errors of `PastRead`, except `PastOutOfReach`."""
        sent_revision, sent = 0, set[tuple[bytes, bytes]]()  # the last transaction from memory
        with self._reads.count_scan(self._call):
            with contextlib.suppress(HistoryGone):
                async for changes in self._reads.read_memory(self._call, self._recall(), self._require_rights):
                    if changes and revision_of(changes[-1].rev) > sent_revision:
                        sent_revision, sent = revision_of(changes[-1].rev), set()
                    sent.update((change.key, change.rev) for change in changes)
                    yield changes
                return
            after = ScanTarget(Revision(sent_revision - 1)) if sent else self._after
            read_log = functools.partial(self._reads.read_log, self._call, self._require_rights)
            span = await self._find_span(PastSearch(self._reads.replica, self.end, read_log), after)
            self.scan = self._create_scan(after, span.end)
            async with contextlib.aclosing(read_log(span)) as parts:
                async for part in parts:
                    yield [change for change in self.scan.add(part) if (change.key, change.rev) not in sent]
            until = None if self._until is None else self._until.revision  # the map has reached it
            self.revision = self.scan.revision if until is None else until

    async def _find_span(self, search: PastSearch, after: ScanTarget | None) -> Span:
        """Return a span that has the wanted changes, and the last hidden one, because a hole tells its time."""
        start = (await search.find_span(after)).start
        if self._until is None:
            return Span(start, self.end)
        last = await search.find_span(self._until)
        start, end = min(start, last.start), last.end
        if last.start > START and (until := self._until.revision) is not None:  # a search works in this log
            for revision in self._reads.replica.watches.quiet_ranges.find_last_change(tuple(self._ranges), until):
                await self._reads.take_turn(self._call, self._require_rights)
                until = revision
            end = min(end, max((await search.find_span(ScanTarget(until))).end, Position(start + 1)))
        hidden_end = (await search.find_span(ScanTarget(self._hidden_through))).end if self._hidden_through else START
        return Span(start, max(end, hidden_end))

    def _create_scan(self, after: ScanTarget | None, end: Position) -> ChangeScan:
        return ChangeScan(self._ranges, after=after, until=self._until, end=end, starts=self._starts)

    def _recall(self) -> Iterator[list[Change]]:
        """Yield the changes from memory. Raises `HistoryGone` if it lacks some."""
        replica, hidden = self._reads.replica, self._hidden_through
        points = self._after or ScanTarget(Revision(0)), self._until or ScanTarget(self.revision)
        after, until = (find_recalled_revision(replica, point, hidden_before=hidden) for point in points)
        if after is None or until is None:
            raise HistoryGone(0, replica.history.oldest_revision)
        self.revision = min(self.revision, until)
        yield from recall_changes(replica.history, after, self.revision, self._ranges)

    async def find_hole(self) -> Hole | None:
        """Return `ChangeScan.hole`. A scan takes a lost beginning for compaction, so the log is asked about it."""
        replica, hole = self._reads.replica, self.scan.hole
        await replica.log.describe()  # it fails if the log was replaced
        if hole is None:
            return None
        is_given_up = hole.cause is HoleCause.COMPACTION and hole.revision < find_oldest_served(replica).revision
        is_damaged = is_given_up or replica.state.evidence.is_log_suspect
        if is_damaged or await replica.log.beginning() > replica.log_monitor.first_offset:
            return hole._replace(cause=HoleCause.LOST_RECORDS)
        return hole

    def _find_ranges(self) -> list[KeyRange]:
        return allowed_ranges(self._call.require_caller(), Action.READ, *self._key_range)

    def _require_rights(self) -> None:
        if self._find_ranges() != self._ranges:
            detail = "the rules for these keys have changed; repeat the request"
            raise AccessDenied(DenialReason.FORBIDDEN, detail, user=self._call.require_caller().name)


def _split(batch: Batch) -> Iterator[Batch]:
    """Yield the parts of a batch, each of one step."""
    records, first, size_bytes = batch.records, 0, 0
    for end, (offset, _, value, _) in enumerate(records[:-1], start=1):
        size_bytes += len(value or b"")
        if end - first == STEP_RECORDS or size_bytes >= STEP_BYTES:
            yield batch.part(first, end, Position(offset + 1))
            first, size_bytes = end, 0
    yield Batch(records[first:], batch.position, batch.timestamp_ms, batch.origins[first:], batch.ends_with_damage)

"""The model of a store: each state that it has had, also if the log has lost or compacted the records since.

It gets each batch at the moment of its append. So clients can judge each answer at once, even during a loss. The model
itself checks that no revision gets two meanings, that each key counts its writes, and that former leaders are fenced.
"""

import json
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, BatchHeader, Claim, decode_control_record
from sharedlogkv_replica.core.keys import is_reserved, is_user_key
from sharedlogkv_replica.core.records import LogRecord, Position
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, hash_entry
from tests.chaos.final_state import Map
from tests.chaos.log_watch import Seen, check_fence
from tests.chaos.robustness.topic import LEASE_KEY_PREFIX
from tests.simulation.world.log import Broker


class Stored(NamedTuple):
    """The header `slkv-rev` and the value of a key."""

    rev: bytes
    value: bytes

    @property
    def version(self) -> int:
        """The revision that has written the key."""
        return int(self.rev.split()[0])

    @property
    def lease(self) -> str:
        """The id of the key's lease; empty if it has none."""
        return b"".join(self.rev.split()[3:]).decode()


@dataclass(eq=False, slots=True)
class State:
    """The store at one revision.

    Attributes:
        revision: the revision.
        offset: the offset of its first record.
        keys: all keys.
        key_sum: the sum of their hashes, as a map has it.
        parent: the previous state; None at the start, and after an accepted loss.
        changes: the new value of each key that this revision has changed; None for a deletion.
        is_lost: True if the revision was part of a lost tail.
        appended_ms: the log's time of its records.
    """

    revision: int
    offset: int
    keys: dict[bytes, Stored]
    key_sum: int
    parent: "State | None" = None
    changes: dict[bytes, bytes | None] = field(default_factory=dict)
    is_lost: bool = False
    appended_ms: int = 0

    def as_map(self) -> Map:
        """Return the version and the value of each key."""
        return {key.decode(): (stored.version, stored.value.decode()) for key, stored in self.keys.items()}

    def lineage(self) -> Iterator["State"]:
        """Yield this state, and then its ancestors."""
        state: State | None = self
        while state is not None:
            yield state
            state = state.parent


def replay_keys(records: Iterable[LogRecord]) -> dict[bytes, Stored]:
    """Return the keys that a replay of these records gives."""
    last = {key: (rev or b"%d" % (offset + 1), value) for offset, key, value, rev in records if is_user_key(key)}
    return {key: Stored(rev, value) for key, (rev, value) in last.items() if value is not None}


class Model:
    """Follows the appends of a broker, and reports broken promises to `report`.

    Attributes:
        states: all states, by rising revision.
        head: the present state.
        base: the oldest ancestor of `head`.
        leases: the last record of each lease that exists, decoded.
        lease_clock: the last record of the lease clock, decoded; empty if there is none.
        header: the last batch header; None if there is none.
        is_suspended: True while the log's new records do not continue `head`. `begin_again` ends this.
        is_exact: False while a leader may rightly plan writes with a map that lacks data.
        listeners: called after each batch that the model has taken, with its records.
    """

    def __init__(self, broker: Broker, report: Callable[[str], None]) -> None:
        self.head = self.base = State(0, -1, {}, 0)
        self.states = [self.head]
        self.leases: dict[str, dict[str, int]] = {}
        self.lease_clock: dict[str, int] = {}
        self.header: BatchHeader | None = None
        self.is_suspended = False
        self.is_exact = True
        self.listeners: list[Callable[[Sequence[LogRecord]], None]] = []
        self._control_records: list[Seen] = []  # since `base`, without lost tails
        self._broker = broker
        self._report = report
        broker.batch_listeners.append(self._add_batch)

    @property
    def highest_revision(self) -> int:
        """The highest revision that the store has had."""
        return self.states[-1].revision

    def at(self, revision: int) -> State:
        """Return the state that a revision stands for."""
        return self.states[max(0, bisect_right(self.states, revision, key=attrgetter("revision")) - 1)]

    def lose_from(self, end: Position) -> None:
        """Go back to the state before `end`, because the broker has lost its tail."""
        while self.head.offset >= end:
            self.head.is_lost, self.head = True, self.head.parent
        self.check_fence()
        self._control_records = [each for each in self._control_records if each.offset < end]
        self._read_leases()

    def begin_again(self) -> None:
        """Take the log as it is, because a person has accepted its loss."""
        keys = replay_keys(self._broker.records)
        if self.header is None:  # offsets number the changes, so a new topic counts them again
            revision, self.states = max((each.version for each in keys.values()), default=0), []
        else:
            revision = self.header.revision
        key_sum = sum(hash_entry(key, *stored) for key, stored in keys.items()) & HASH_MASK
        self.head = self.base = State(revision, -1, keys, key_sum)
        self.states.append(self.head)
        self.is_suspended, self.is_exact = False, True
        self.forget_lost_claims()
        self._read_leases()

    def forget_lost_claims(self) -> None:
        """Judge the fence only from the log's last claim on, because no replica knows the lost ones."""
        self.check_fence()
        claims = [each for each in _decode_control_records(self._broker.records) if isinstance(each.record, Claim)]
        self._control_records = claims[-1:]

    def check_fence(self) -> None:
        """Report each batch that the log has from a former leader, or twice."""
        for breach in check_fence(self._control_records):
            self._report(breach)

    def _read_leases(self) -> None:
        self.leases, self.lease_clock = {}, {}
        self._apply_leases(self._broker.records)

    def _apply_leases(self, records: Iterable[LogRecord]) -> None:
        for _, key, value, _ in records:
            if key.startswith(LEASE_KEY_PREFIX):
                lease = key.removeprefix(LEASE_KEY_PREFIX).decode()
                self.leases.pop(lease, None)
                self.leases |= {} if value is None else {lease: json.loads(value)}
            elif key == b"\0Slkv/lease-clock":
                self.lease_clock = json.loads(value or "{}")

    def _add_batch(self, records: Sequence[LogRecord]) -> None:
        first, first_key, _, _ = records[0]
        has_header = first_key == BATCH_HEADER_KEY
        control_records = _decode_control_records(records)
        if has_header:
            self.header = control_records[0].record
        if self.is_suspended:
            return
        self._control_records += control_records
        for offset, key, value, rev in records:
            if is_user_key(key):
                revision = int(rev.split()[0]) if rev else offset + 1
                if revision != self.head.revision or self.head.offset < first:
                    self._begin_state(revision, offset)
                if rev and value is not None and self.is_exact:
                    self._check_counts(key, rev)
                self._change(key, None if value is None else Stored(rev or b"%d" % revision, value))
        if has_header and self.header.revision > self.highest_revision:
            self._begin_state(self.header.revision, first)
        self._apply_leases(records)
        for listener in self.listeners:
            listener(records)

    def _begin_state(self, revision: int, offset: int) -> None:
        if revision <= self.highest_revision:
            self._report(f"revision {revision} gets a second meaning at offset {offset}")
            self.states = [state for state in self.states if state.revision < revision]
        self.head = State(revision, offset, dict(self.head.keys), self.head.key_sum, self.head)
        self.head.appended_ms = self._broker.appended_ms
        self.states.append(self.head)

    def _check_counts(self, key: bytes, rev: bytes) -> None:
        old = self.head.keys.get(key)
        created, writes = _parse_counts(old.rev) if old else (self.head.revision, 0)
        if _parse_counts(rev) != (created, writes + 1):
            self._report(f"{key!r} gets the header {rev!r} after {old and old.rev!r}")

    def _change(self, key: bytes, new: Stored | None) -> None:
        head = self.head
        if old := head.keys.pop(key, None):
            head.key_sum -= hash_entry(key, *old)
        if new:
            head.keys[key] = new
            head.key_sum += hash_entry(key, *new)
        head.key_sum &= HASH_MASK
        head.changes[key] = new and new.value


def _decode_control_records(records: Iterable[LogRecord]) -> list[Seen]:
    decoded = ((offset, decode_control_record(key, value)) for offset, key, value, _ in records if is_reserved(key))
    return [Seen(offset, 0, record) for offset, record in decoded if record is not None]


def _parse_counts(rev: bytes) -> tuple[int, int]:
    """Return the revision that has created a key, and the number of its writes."""
    words = rev.split()
    return (int(words[1]), int(words[2])) if len(words) > 1 else (int(words[0]), 1)

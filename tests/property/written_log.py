"""A log in memory with random writes, and the true history of its store."""

from bisect import bisect_right
from random import Random
from typing import NamedTuple, TypeAlias

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    LeaderNumbering,
    OffsetNumbering,
    Ownership,
    ProducerIdentity,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.leadership.ownership import TAKE_OVER_REVISIONS
from sharedlogkv_replica.core.packed_origins import PackedOrigin, pack_origin, time_of, user_of
from sharedlogkv_replica.core.records import Entry, Offset, Origin, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.store_ids import derive_store_id
from tests.property.store_model import KEYS, ModelValue
from tests.support.log.memory import MemoryBroker

State: TypeAlias = dict[bytes, Versioned]


def origin_at(revision: int) -> PackedOrigin:
    """Return the origin that `WrittenLog` gives a change. New users appear all the time, and some changes have none."""
    user = ("", "ada", f"user-{revision}")[revision % 3]
    return pack_origin(Origin(user, 1 + revision % 10**12, 0))


class TrueTransaction(NamedTuple):
    """The keys that a transaction has written or deleted, and the state after it.

    `foreign` has the values of the foreign records that wait for their rewrite when the next transaction begins.
    """

    revision: int
    keys: list[bytes]
    state: State
    foreign: dict[bytes, bytes | None]


class WrittenLog:
    """Writes to `broker` as leaders, replicas without a leader, and other programs do.

    Attributes:
        revision: revision of the store.
        transactions: all transactions in order, after an empty one with the revision 0.
        discontinuities: revisions at which the store was taken over, or began to number its changes by offsets.
            No watch may continue across them.
        foreign: offset and value of each foreign record that the leader has not written again, by key.
        foreign_keys: all keys that ever had a foreign record.
        is_led: True while a leader numbers the changes.
        busy_keys: the keys that `write` changes.
        appends: first offset and resulting revision of each append, except claims and foreign records.
    """

    def __init__(self, broker: MemoryBroker, random: Random) -> None:
        self.revision = 0
        self.transactions = [TrueTransaction(0, [], {}, {})]
        self.discontinuities: list[int] = []
        self.foreign: dict[bytes, tuple[Offset, bytes | None]] = {}
        self.foreign_keys: set[bytes] = set()
        self.is_led = False
        self.busy_keys = list(KEYS)
        self.appends: list[tuple[Offset, int]] = []
        self._broker = broker
        self._random = random
        self._keys: dict[bytes, ModelValue] = {}
        self._term = Term(0)
        self._writes = 0
        self._store_id = ""

    def state_at(self, revision: int) -> State:
        """Return the keys at a revision, without foreign records."""
        return self._transaction_at(revision).state

    def visible_state_at(self, revision: int) -> State:
        """Return the keys at a revision as reads show them, with the foreign records."""
        _, _, state, foreign = self._transaction_at(revision)
        kept = {key: found for key, found in state.items() if key not in foreign}
        return kept | {key: (FOREIGN_REV, value) for key, value in foreign.items() if value is not None}

    def _transaction_at(self, revision: int) -> TrueTransaction:
        return self.transactions[bisect_right(self.transactions, revision, key=lambda each: each.revision) - 1]

    def claim(self) -> None:
        """Let a new leader begin."""
        self._term = Term(self._broker.end)
        self._broker.append([encode_control_record(Claim(ProducerIdentity(1, self._term), "leader", "", 3000))])
        if not self.is_led:
            self.is_led, self.revision = True, max(1, self._term)
            self._append([], LeaderNumbering())

    def number_by_offsets(self) -> None:
        """Continue without a leader. Foreign records become ordinary keys, without an event."""
        for key, (offset, value) in self.foreign.items():
            self._keys.pop(key, None)
            if value is not None:
                self._keys[key] = ModelValue(value, offset + 1, offset + 1, 1)
        self.foreign.clear()
        self.is_led = False
        self._append([], OffsetNumbering())
        self._commit([])
        self.discontinuities.append(self.revision)

    def name_owner(self, *, takes_over: bool) -> None:
        """Append the record about the owner."""
        self.revision += TAKE_OVER_REVISIONS if takes_over and self.is_led else 0
        previous, self._store_id = self._store_id, derive_store_id(self._store_id, "", self._broker.log_id)
        self._append([], Ownership("", self._broker.log_id, self._store_id, previous))
        if takes_over:
            self.discontinuities.append(self.revision)

    def add_marker(self) -> None:
        """Skip an offset, as the marker at the end of a Kafka transaction does."""
        self._broker.skip(1)
        self.revision = self.revision if self.is_led else self._broker.end

    def write_foreign(self) -> None:
        """Append a record of another program to a led log."""
        key, value = self._random.choice(KEYS[:3]), self._draw_value()
        self.foreign[key] = self._broker.append([Entry(key, value)]), value
        self.foreign_keys.add(key)
        self.transactions[-1].foreign[key] = value

    def write_record(self, entry: Entry) -> None:
        """Append a batch of the leader with one record that changes no key."""
        self._append([entry])

    def write(self) -> tuple[Offset, list[Entry]]:
        """Append a batch of transactions, of rewrites, or a heartbeat. Return its first offset and its records."""
        random, entries = self._random, list[Entry]()
        if not self.is_led:
            self.revision = self._broker.end
            for key in random.choices(self.busy_keys, k=random.randint(1, 4)):
                entries += self._transact({key: self._draw_value()})
        elif self.foreign and random.random() < 0.5:
            for key, (_, value) in list(self.foreign.items()):
                entries += self._transact({key: value})
            return self._append(entries, rewrites_below=self._broker.end)
        else:
            for _ in range(random.randrange(4)):
                count = min(random.choice((1, 1, 2, 4)), len(self.busy_keys))
                changes = {key: self._draw_value() for key in random.sample(self.busy_keys, count)}
                existing = self._keys.keys() - self.foreign.keys()
                entries += self._transact({key: value for key, value in changes.items() if value or key in existing})
        return self._append(entries)

    def _draw_value(self) -> bytes | None:
        self._writes += 1
        return None if self._random.random() < 0.3 else b"%d" % self._writes

    def _transact(self, changes: dict[bytes, bytes | None]) -> list[Entry]:
        """Give the changes the next revision, and return their records."""
        if not changes:
            return []
        self.revision += 1
        entries = []
        for key, value in changes.items():
            old, is_foreign = self._keys.pop(key, None), self.foreign.pop(key, None) is not None
            new = ModelValue(value or b"", self.revision, self.revision, 1)
            if old is not None and self.is_led and not is_foreign:
                new = new._replace(created=old.created, writes=old.writes + (value is not None))
            if value is not None:
                self._keys[key] = new
            rev = new.stored[0] if new.created == new.revision else b"%d %d %d" % new[1:4]
            entries.append(self._build_entry(key, value, rev if self.is_led else None))
        self._commit(list(changes))
        return entries

    def _build_entry(self, key: bytes, value: bytes | None, rev: bytes | None) -> Entry:
        """Return a record with the origin of the present revision."""
        origin = origin_at(self.revision)
        return Entry(key, value, rev, user_of(origin).encode(), time_of(origin))

    def _commit(self, keys: list[bytes]) -> None:
        state = {key: self._keys[key].stored for key in sorted(self._keys)}
        foreign = {key: value for key, (_, value) in self.foreign.items()}
        self.transactions.append(TrueTransaction(self.revision, keys, state, foreign))

    def _append(
        self, entries: list[Entry], *control: ControlRecord, rewrites_below: int = 0
    ) -> tuple[Offset, list[Entry]]:
        entries = [*map(encode_control_record, control), *entries]
        if self.is_led:
            number, revision = len(self.appends) + 1, Revision(self.revision)
            header = BatchHeader(self._term, number, len(entries), revision, rewrites_below=rewrites_below)
            entries.insert(0, encode_control_record(header))
        first = self._broker.append(entries)
        self.revision = self.revision if self.is_led else self._broker.end
        self.appends.append((first, self.revision))
        return first, entries

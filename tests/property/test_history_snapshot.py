"""A history goes through a snapshot whole. A wrong one is refused or found, and never crashes the receiver.

test_watches.py shows that such a history gives the right answers.
"""

import contextlib
from collections.abc import Callable
from random import Random
from unittest.mock import patch

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import history_check
from sharedlogkv_replica.core.changes.event_list import Chunk
from sharedlogkv_replica.core.changes.history import DEFAULT_LIMIT_BYTES, History, revision_of_event
from sharedlogkv_replica.core.changes.history_check import HistoryCheck
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, pack_origin
from sharedlogkv_replica.core.records import Offset, Origin, Revision
from sharedlogkv_replica.core.revisions import RevisionTracker, build_rev, revision_of
from sharedlogkv_replica.core.snapshot.history import HistorySink, HistorySource
from sharedlogkv_replica.core.storage.entries import INLINE_VALUE_BYTES
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.errors import BadSnapshot, HistoryGone
from sharedlogkv_replica.replication.state.watches import Watches
from tests.support import virtual_time

SEEDS = st.integers(min_value=0, max_value=1 << 32)
KEYS = [b"key-%d" % number for number in range(12)]


class Replica:
    """A map with its history."""

    def __init__(self, chunk_events: int, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> None:
        self.store, self.history = Store(), History(limit_bytes, chunk_events=chunk_events)

    @property
    def events(self) -> list[Event]:
        events = self.history.events
        return events.read(events.number_after(self.history.oldest_revision), events.end)

    def write(self, random: Random, transactions: int) -> None:
        for _ in range(transactions):
            revision, events = Revision(self.history.revision + 1), list[Event]()
            origin = Origin(f"user-{revision % 3}", revision, revision)
            for key in random.sample(KEYS, random.choice((1, 1, 3))):
                old, value = self.store.get(key), random.randbytes(random.choice((0, 20, INLINE_VALUE_BYTES + 1)))
                deletes = old is not None and random.random() < 0.2
                rev = build_rev(revision, old and old[0], deletes=deletes)
                self.store.apply([(Offset(0), key, None if deletes else value, rev)], events, [origin])
            self.history.add(events, revision)
            self.history.deletions.add(events)
            self.history.trim()

    def send(self) -> list[bytes]:
        return list(iter(HistorySource(self.history).next_part, None))

    def copy_map(self, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> tuple["Replica", HistorySink]:
        """Return a new replica with a copy of the map, and the sink for its history."""
        receiver, revisions = Replica(self.history.events.chunk_events, limit_bytes), RevisionTracker()
        entries = self.store.scan(b"", None)
        receiver.store.apply([(Offset(0), key, bytes(bytearray(value)), rev) for key, (rev, value) in entries])
        revisions.revision = self.history.revision
        return receiver, HistorySink(receiver.history, receiver.store, revisions)

    def donate(self, parts: list[bytes] | None = None, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> "Replica":
        receiver, sink = self.copy_map(limit_bytes)
        for part in self.send() if parts is None else parts:
            sink.add(part)
        sink.finish()
        return receiver

    def check(self, between_steps: Callable[[], None] = lambda: None) -> str:
        check = HistoryCheck(self.store, self.history)
        while check.step():
            between_steps()
        return check.problem

    def forge(self, events: list[Event]) -> None:
        """Replace the events, as a fault before their sealing would."""
        self.history.events.clear()
        self.history.events.extend(events)


def draw_donor(random: Random) -> Replica:
    donor = Replica(random.choice((1, 4, 256)), random.choice((15_000, DEFAULT_LIMIT_BYTES)))
    donor.write(random, random.choice((0, 3, 60)))
    return donor


def count_large_objects(replica: Replica) -> int:
    values = [value for _, (_, value) in replica.store.scan(b"", None)]
    values += [value for event in replica.events for value in (event[2], event[3] and event[3][1])]
    return len({id(value) for value in values if value and len(value) > INLINE_VALUE_BYTES})


@given(SEEDS)
@settings(max_examples=15)
def test_the_receiver_has_the_events_from_the_moment_of_the_snapshot_and_can_donate_them(seed: int) -> None:
    random = Random(seed)
    donor = draw_donor(random)
    for _ in range(3):
        before = donor.events, donor.history.oldest_revision, donor.history.size_bytes, count_large_objects(donor)
        deletions = donor.history.deletions.copy_known()
        source, (receiver, sink) = HistorySource(donor.history), donor.copy_map(donor.history.limit_bytes)
        donor.write(random, 20)
        for part in iter(source.next_part, None):
            sink.add(part)
        sink.finish()
        history = receiver.history
        assert (receiver.events, history.oldest_revision, history.size_bytes, count_large_objects(receiver)) == before
        assert history.deletions.copy_known() == deletions
        donor = receiver
        donor.write(random, random.choice((0, 10)))


@given(SEEDS)
@settings(max_examples=10)
def test_a_receiver_with_a_smaller_limit_keeps_the_newest_transactions(seed: int) -> None:
    random = Random(seed)
    donor, limit_bytes = Replica(random.choice((1, 4, 256))), random.randrange(8000, 16_000)
    donor.write(random, 80)
    receiver = donor.donate(limit_bytes=limit_bytes)
    assert limit_bytes - 6000 < receiver.history.size_bytes <= limit_bytes
    assert receiver.events == [
        each for each in donor.events if revision_of_event(each) > receiver.history.oldest_revision
    ]
    assert not receiver.check()


def test_the_receiver_knows_the_moments_that_the_clock_has_passed_twice() -> None:
    donor = Replica(4)
    donor.write(Random(1), 10)
    donor.history.clock.observe([Origin("", time_ms, time_ms) for time_ms in (5, 60, 10, 70)])
    clock = donor.donate().history.clock
    assert (clock.history_begins_ms, clock.falls, clock.last_ms) == (5, [(10, 60)], 70)


def test_the_receiver_trusts_no_moment_among_the_events_of_a_donor_that_sends_no_clock() -> None:
    donor = Replica(4)
    donor.history.add([(b"key", b"1", None, None, pack_origin(Origin("", 50, 50)))], Revision(1))
    (head, *parts), (receiver, sink) = donor.send(), donor.copy_map(donor.history.limit_bytes)
    for part in (msgspec.msgpack.encode(msgspec.msgpack.decode(head)[:-1]), *parts):
        sink.add(part)
    sink.finish()
    assert [receiver.history.clock.is_passed_twice(time_ms) for time_ms in (1, 49, 50)] == [True, True, False]


def test_a_source_counts_the_chunks_that_only_it_keeps() -> None:
    donor = Replica(4)
    donor.write(Random(1), 60)
    source = HistorySource(donor.history)
    assert source.pinned_bytes == 0
    donor.history.restart(donor.history.revision)
    assert source.pinned_bytes > source.size_bytes // 2
    source.close()
    assert source.pinned_bytes == 0


@given(SEEDS)
@settings(max_examples=15)
def test_a_true_history_passes_its_check_while_it_is_written_and_trimmed(seed: int) -> None:
    random = Random(seed)
    donor = draw_donor(random)
    receiver = donor.donate(limit_bytes=donor.history.limit_bytes)
    bursts = iter(random.choices((0, 0, 0, 1, 20), k=20))
    with patch.object(history_check, "STEP_BYTES", random.choice((1, 30_000))):
        assert not receiver.check(lambda: receiver.write(random, next(bursts, 0)))


@given(SEEDS, st.sampled_from(("omits", "repeats", "key", "value", "previous", "swaps")))
@settings(max_examples=25)
def test_a_wrong_event_is_found_although_its_checksum_is_right(seed: int, fault: str) -> None:
    random = Random(seed)
    donor = Replica(random.choice((1, 4, 256)))
    donor.write(random, 40)
    events = donor.events
    at = random.choice([at for at, event in enumerate(events) if event[3] is not None])
    key, rev, value, previous, origin = events[at]
    assert previous is not None
    match fault:
        case "omits" | "repeats":
            events[at : at + 1] *= 0 if fault == "omits" else 2
        case "key":
            events[at] = (b"other", rev, value, previous, origin)
        case "value":
            events[at] = (key, rev, b"wrong", previous, origin)
        case "previous":
            events[at] = (key, rev, value, (previous[0], b"wrong", previous[2]), origin)
        case _:
            events.insert(0, events.pop(at))
    donor.forge(events)
    with contextlib.suppress(BadSnapshot):
        assert donor.donate().check()


@pytest.mark.parametrize("is_trimmed", [False, True])
@pytest.mark.parametrize("place", ["bytes", "large previous value"])
def test_a_flipped_bit_at_the_donor_is_not_passed_on(place: str, is_trimmed: bool) -> None:
    donor, large = Replica(4), bytearray(INLINE_VALUE_BYTES + 1)
    events = [
        (b"key", b"%d" % number, None, (b"1", bytes(large), NO_PACKED_ORIGIN), NO_PACKED_ORIGIN)
        for number in range(2, 6)
    ]
    donor.history.add(events, Revision(5))
    assert len(donor.donate().events) == 4
    chunk = donor.history.events.copy_chunks()[0][0]
    large[7] = 1
    if place == "bytes":
        chunk._data = b"kex".join(chunk._data.rsplit(b"key", 1))
    else:
        chunk.large_values[-1] = bytes(large)
    if is_trimmed:
        donor.history.forget_through(Revision(3))
    with pytest.raises(BadSnapshot, match="wrong checksum"):
        donor.donate()


def garble(random: Random, data: bytes) -> bytes:
    at = random.randrange(len(data))
    return data[:at] + random.choice((b"", b"\0", b"\xc0", random.randbytes(1))) + data[at + random.randrange(3) :]


async def use_history(random: Random, replica: Replica) -> None:
    """Read a history in all ways, continue it, and trim it."""
    history = replica.history
    watches = Watches(replica.store, history, MemoryBudget(1 << 30), max_ranges=1)
    for revision in map(Revision, random.choices(range(history.revision), k=3)):
        history.is_creation(revision)
        with contextlib.suppress(HistoryGone):
            PastViews(replica.store, history).at(revision)
        with contextlib.suppress(HistoryGone):
            watch = watches.open(((b"key-1", b"key-5"),), after=revision, with_previous=True, on_ready=lambda: None)
            for changes in watches.read(watch):
                assert all(revision_of(event[1]) >= 0 for event in changes.events)
    history.limit_bytes = history.size_bytes // 2
    replica.write(random, 3)
    replica.check()
    history.deletions.keys.merged(1)
    replica.send()


@given(SEEDS)
@settings(max_examples=40)
def test_no_bytes_crash_the_receiver(seed: int) -> None:
    random = Random(seed)
    donor = Replica(4)
    donor.write(random, 20)
    if random.random() < 0.5:
        chunk = random.choice(donor.history.events.copy_chunks()[0])
        garble_with_checksum(chunk, garble(random, chunk._data))
        parts = donor.send()
    else:
        parts = donor.send()
        at = random.randrange(len(parts))
        parts[at] = garble(random, parts[at])
    try:
        receiver = donor.donate(parts)
    except BadSnapshot:
        return
    virtual_time.run(use_history(random, receiver))


def garble_with_checksum(chunk: Chunk, data: bytes) -> None:
    chunk._add_to_checksum(-chunk._hash_bytes())
    chunk._set_sealed(data, chunk._offsets)


@pytest.mark.parametrize("garbled", [b"\xc1\x01", b"\xc4\x01x"])
def test_a_malformed_chunk_gives_no_answer_with_a_hole(garbled: bytes) -> None:
    donor = Replica(2)
    donor.history.add([(b"key", b"%d" % number, None, None, NO_PACKED_ORIGIN) for number in range(1, 8)], Revision(7))
    chunk = donor.history.events.copy_chunks()[0][1]
    garble_with_checksum(chunk, chunk._data.replace(b"\xc4\x013", garbled))
    receiver = donor.donate()
    watches = Watches(receiver.store, receiver.history, MemoryBudget(1 << 30), max_ranges=1)
    watch = watches.open(((b"", None),), after=Revision(0), with_previous=False, on_ready=lambda: None)
    with pytest.raises(HistoryGone):
        watches.read(watch)
    with pytest.raises(HistoryGone):
        PastViews(receiver.store, receiver.history).at(Revision(3))
    assert not receiver.history.is_creation(Revision(3))
    assert receiver.donate().history.oldest_revision == 4
    assert "malformed" in receiver.check()

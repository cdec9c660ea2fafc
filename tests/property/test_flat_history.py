"""The flat history behaves like a plain list of events, and its size is an upper bound of its memory."""

import gc
import tracemalloc
from collections.abc import Iterator
from random import Random
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import history_index
from sharedlogkv_replica.core.changes.event_list import CHUNK_EVENTS, Selection
from sharedlogkv_replica.core.changes.history import History, revision_of_event
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, PackedOrigin
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.entries import INLINE_VALUE_BYTES
from sharedlogkv_replica.core.storage.store import Event
from tests.support.traced_memory import tracing_memory

KEYS = st.binary(min_size=1, max_size=2) | st.sampled_from([b"\x00", b"\xff" * 300, b"k" * 70_000])
VALUES = st.binary(max_size=3) | st.sampled_from([255, 256, INLINE_VALUE_BYTES, INLINE_VALUE_BYTES + 1, 70_000]).map(
    bytes
)
ORIGINS = st.sampled_from([NO_PACKED_ORIGIN, b"123456ada", b"654321" + b"u" * 256])
CHANGES = st.tuples(KEYS, st.none() | VALUES, st.none() | st.tuples(st.just(b"1 1 1"), VALUES, ORIGINS), ORIGINS)
STEPS = st.one_of(
    st.tuples(st.just("add"), st.lists(st.lists(CHANGES, max_size=6), max_size=4)),
    st.tuples(st.just("add"), st.lists(st.lists(CHANGES, min_size=1, max_size=2), min_size=1, max_size=8)),
    st.tuples(st.just("forget"), st.integers(0, 8)),
    st.tuples(st.just("trim"), st.integers(0, 100)),
    st.tuples(st.just("restart"), st.none()),
)


def assert_same(history: History, model: list[Event]) -> None:
    events = history.events
    assert len(events) == len(model)
    for number, expected in enumerate(model, events.first):
        found = events.get(number)
        assert found == expected
        assert len(expected[2] or b"") <= INLINE_VALUE_BYTES or found[2] is expected[2]
        assert expected[3] is None or len(expected[3][1]) <= INLINE_VALUE_BYTES or found[3][1] is expected[3][1]
    assert events.read(events.first, events.end) == model
    assert events.read(events.first + 2, events.end - 1) == model[2:-1]
    for revision in range(history.revision + 2):
        earlier = sum(revision_of_event(event) <= revision for event in model)
        assert events.number_after(Revision(revision)) == events.first + earlier
    assert (history.size_bytes == 0) == (not model)


@given(st.sampled_from([1, 2, 3, 5, 15, 16]), st.lists(STEPS, max_size=12))
@settings(max_examples=150, derandomize=True)
def test_the_history_has_the_events_of_a_plain_list(chunk_events: int, steps: list[tuple]) -> None:
    history, model = History(chunk_events=chunk_events), list[Event]()
    selections: list[tuple[Selection, list[Event]]] = []
    for action, argument in steps:
        if action == "add":
            numbered = enumerate(argument, history.revision + 1)
            batch = [(key, b"%d 1 2" % at, *rest) for at, changes in numbered for key, *rest in changes]
            history.add(batch, Revision(history.revision + len(argument)))
            model += batch
        elif action == "forget":
            history.forget_through(Revision(max(0, history.revision - argument)))
        elif action == "trim":
            history.limit_bytes = history.size_bytes * argument // 100
            history.trim()
            assert history.size_bytes <= history.limit_bytes
        else:
            history.restart(history.revision)
        model = [event for event in model if revision_of_event(event) > history.oldest_revision]
        assert_same(history, model)
        if model[1::3]:
            numbers = range(history.events.first, history.events.end)
            selections.append((history.events.select(list(numbers[1::3])), model[1::3]))
    for selection, expected in selections:  # also after their events were dropped
        assert (len(selection), list(selection)) == (len(expected), expected)
        assert (selection[-1], selection[1::2]) == (expected[-1], expected[1::2])


@given(st.integers(0, 2**32))
@settings(max_examples=40, derandomize=True)
def test_the_index_finds_the_events_of_ranges_while_the_history_grows_and_drops(seed: int) -> None:
    random = Random(seed)
    history, keys = History(chunk_events=7), list[bytes]()
    index = history_index.HistoryIndex(history)
    with patch.object(history_index, "BLOCK_EVENTS", random.choice((5, 64, 1024))):
        for revision in range(1, 20):
            added = [bytes([random.randrange(40)]) for _ in range(random.randint(1, 40))]
            history.add([(key, b"%d" % revision, b"", None, NO_PACKED_ORIGIN) for key in added], Revision(revision))
            keys += added
            history.forget_through(Revision(max(0, revision - random.randint(1, 10))))
            index.trim()
            a, b, c = (bytes([bound]) for bound in sorted(random.sample(range(42), 3)))
            first = random.randrange(history.events.first, history.events.end)
            blocks = index.search(((a, b), (c, None)), first, max_new_blocks=len(keys))
            expected = [number for number, key in enumerate(keys) if number >= first and (a <= key < b or key >= c)]
            assert [number for found, _ in blocks for number in found] == expected


def origin(number: int) -> PackedOrigin:
    return PackedOrigin(number.to_bytes(6) + b"alice")


def write(keys: int, value_bytes: int, count: int, shared: dict[int, bytes]) -> Iterator[Event]:
    """Yield the events of a map that shares only its large values. `shared` has the present ones."""
    for number in range(count):
        at, value = number % keys, bytes(value_bytes)
        old = shared.get(at) or bytes(value_bytes)
        if value_bytes > INLINE_VALUE_BYTES:
            shared[at] = value
        previous = (
            None if number < keys else (b"%d 1000000 2" % (1_000_000 + number - keys), old, origin(number - keys))
        )
        yield b"key/%016d" % at, b"%d 1000000 3" % (1_000_000 + number), value, previous, origin(number)


@pytest.mark.parametrize("value_bytes", [0, 100, INLINE_VALUE_BYTES, INLINE_VALUE_BYTES + 1, 5000])
@pytest.mark.parametrize("count", [CHUNK_EVENTS - 1, 8 * CHUNK_EVENTS + 1])
@pytest.mark.parametrize("keys", [10, 100_000], ids=["overwrites", "new keys"])
def test_the_size_is_a_close_upper_bound_of_the_memory(keys: int, count: int, value_bytes: int) -> None:
    history, shared = History(500_000), dict[int, bytes]()
    with tracing_memory():
        for event in write(keys, value_bytes, count, shared):
            history.add([event], revision_of_event(event))
            history.trim()
        size_bytes, event = history.size_bytes, None
        gc.collect()  # empties Python's lists of free tuples
        with_history = tracemalloc.get_traced_memory()[0]
        del history
        gc.collect()
        freed_bytes = with_history - tracemalloc.get_traced_memory()[0]
    assert freed_bytes <= size_bytes
    assert freed_bytes >= (0.8 if count > CHUNK_EVENTS else 0.4) * size_bytes  # empty values take no objects


@pytest.mark.parametrize(
    ("keys", "value_bytes", "limit_bytes"), [(10, 100, 301), (100_000, 100, 168), (10, 2048, 2226), (100_000, 2048, 85)]
)
def test_an_event_takes_little_beside_its_bytes(keys: int, value_bytes: int, limit_bytes: int) -> None:
    history, count = History(), 4 * CHUNK_EVENTS
    history.add(list(write(keys, value_bytes, count, {})), Revision(2_000_000))
    assert history.size_bytes <= limit_bytes * count

"""The index orders keys like a plain sort, after any insertions and deletions between two listings."""

import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.storage import key_index
from sharedlogkv_replica.core.storage.key_index import KeyIndex

KEYS = st.integers(min_value=0, max_value=60).map(lambda number: b"%02d" % number)
PUT, DELETE, SCAN, COUNT = range(4)
STEPS = st.lists(st.tuples(st.sampled_from([PUT, PUT, DELETE, DELETE, SCAN, COUNT]), KEYS, KEYS), max_size=200)


@given(STEPS, st.sampled_from([2, 5, 2000]))
def test_a_scan_gives_the_keys_that_are_there_in_order(steps: list[tuple[int, bytes, bytes]], most_keys: int) -> None:
    """This holds for any size of the buckets."""
    data: set[bytes] = set()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(key_index, "_MAX_SORTED_KEYS", most_keys)
        order = KeyIndex(data)
        for step, key, end in steps:
            if step == PUT and key not in data:
                data.add(key)
                order.add(key)
            elif step == DELETE and key in data:
                data.remove(key)
                order.discard(key)
            elif step == COUNT:
                assert order.count(key, end) == sum(key <= other < end for other in data)
                assert order.count(end, None) == sum(end <= other for other in data)
            elif step == SCAN:
                assert list(order.scan(key, end)) == sorted(other for other in data if key <= other < end)
        assert list(order.scan(b"", None)) == sorted(data)


class Counted(set[bytes]):
    """The keys of a map, with a counter of lookups."""

    looked_up = 0

    def __contains__(self, key: object) -> bool:
        self.looked_up += 1
        return super().__contains__(key)


def test_a_scan_passes_over_no_heap_of_deleted_keys() -> None:
    data = Counted()
    order = KeyIndex(data)
    keys = [b"%05d" % number for number in range(10_000)]
    for key in keys:
        data.add(key)
        order.add(key)
    for key in keys:
        data.discard(key)
        order.discard(key)
    data.looked_up = 0
    assert list(order.scan(b"", None)) == []
    assert data.looked_up == 0


def test_a_page_tidies_only_what_it_goes_through() -> None:
    data = Counted()
    order = KeyIndex(data)
    for number in range(100_000):
        key = b"%05d" % (number * 7919 % 100_000)
        data.add(key)
        order.add(key)
    for number in range(0, 100_000, 10):
        data.remove(b"%05d" % number)
        order.discard(b"%05d" % number)
    data.looked_up = 0
    assert len(list(itertools.islice(order.scan(b"5", None), 100))) == 100
    assert 0 < data.looked_up <= 4000

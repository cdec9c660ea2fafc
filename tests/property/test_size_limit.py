"""The size limit of a store: batches of the planner against a plain dict."""

from typing import TypeAlias

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.records import Offset, Revision, records_from
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.errors import StoreFull
from tests.support.replica.transactions import put_or_delete

Writes: TypeAlias = list[tuple[bytes, bytes | None]]

MAX_BYTES = 1000
"""Three small keys fit into such a store."""
VALUES = st.one_of(st.none(), st.sampled_from([b"", b"v" * 10, b"v" * 100, b"v" * 350]))
WRITES = st.lists(st.tuples(st.sampled_from([b"a", b"b", b"c", b"d"]), VALUES), max_size=8)


def size_of(model: dict[bytes, bytes]) -> int:
    return sum(len(key) + len(value) + 300 for key, value in model.items())


def is_allowed(model: dict[bytes, bytes], key: bytes, value: bytes | None) -> bool:
    """Return whether a store with the content `model` takes a write."""
    if value is None:
        return True
    size_before, size_after = size_of(model), size_of({**model, key: value})
    return size_after <= size_before or size_after <= (MAX_BYTES + 100 if key in model else MAX_BYTES)


@given(st.lists(WRITES, max_size=8), WRITES, st.booleans())
def test_a_write_is_refused_if_it_makes_the_store_larger_and_leaves_it_above_the_limit(
    batches: list[Writes], from_elsewhere: Writes, has_leader: bool
) -> None:
    """The log may already contain more than the limit, for example because the limit was lowered."""
    store = Store()
    store.max_bytes = MAX_BYTES
    store.apply([(Offset(index), key, value, None) for index, (key, value) in enumerate(from_elsewhere)])
    model = {key: value for key, (_, value) in store.scan(b"", None)}
    for batch in batches:
        planner = BatchPlanner(store, revision=Revision(100) if has_leader else None, room_bytes=100_000, now=0.0)
        for key, value in batch:
            if not is_allowed(model, key, value):
                with pytest.raises(StoreFull):
                    planner.add(put_or_delete(key, value))
                continue
            planner.add(put_or_delete(key, value))
            if value is None:
                model.pop(key, None)
            else:
                model[key] = value
        store.apply(records_from(Offset(100), planner.entries))
        assert {key: value for key, (_, value) in store.scan(b"", None)} == model
        assert store.size_bytes == size_of(model)

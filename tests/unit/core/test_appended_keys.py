"""A long batch of ascending keys, which the store packs into blocks at once."""

import pytest

from sharedlogkv_replica.core.records import Origin
from sharedlogkv_replica.core.storage.store import APPEND_RECORDS, Store


@pytest.mark.parametrize("earlier_keys", [0, 3, 100])
@pytest.mark.parametrize(
    "other",
    [(b"0199+", bytes(70_000)), (b"0199", b"again"), (b"0150", None), (b"9", None), (b"9", b""), (b"\0Slkv/x", b"")],
    ids=["in order", "repeated", "deleted", "missing", "highest", "reserved"],
)
def test_a_long_batch_has_the_effect_of_its_single_records(earlier_keys, other):
    writes = [(b"%04d" % number, b"value") for number in range(earlier_keys + APPEND_RECORDS)]
    writes.insert(200, other)
    records = [(at, key, value, b"%d" % (at + 1)) for at, (key, value) in enumerate(writes)]

    def apply(batches):
        store, events = Store(), []
        for batch in batches:
            store.apply(batch, events, [Origin("ada", record[0], 1) for record in batch])
        found = [store.get(key) for key, _ in writes]
        return list(store.scan_visible_with_origins(b"", None)), found, events, store.digest, store.size_bytes

    assert apply([records[:earlier_keys], records[earlier_keys:]]) == apply([record] for record in records)

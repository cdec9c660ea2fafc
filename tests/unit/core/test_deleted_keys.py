"""The spans of deleted keys forget no deletion, and a busy prefix leaves the others exact."""

from random import Random

import pytest

from sharedlogkv_replica.core.changes.deleted_keys import BOUND_BYTES, MAX_SPANS, DeletedKeys
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.storage.store import prefix_end


def delete(deleted: DeletedKeys, keys: list[bytes], revision: int) -> None:
    deleted.add([(key, b"%d" % revision, None, None, NO_PACKED_ORIGIN) for key in keys])


def find_revisions(deleted: DeletedKeys, prefix: bytes) -> list[tuple[int, int]]:
    return [(newest, earlier) for _, _, newest, earlier in deleted.find((prefix, prefix_end(prefix)))]


@pytest.mark.parametrize("max_spans", [1, 3, 20])
def test_each_deletion_stays_in_a_span_that_names_it_or_two_later_ones(max_spans: int) -> None:
    random, deleted = Random(max_spans), DeletedKeys(max_spans=max_spans)
    stems = (b"", b"a" * (BOUND_BYTES - 2))
    keys = [random.choice(stems) + bytes(random.choices(b"\0ab\xff", k=random.randint(1, 4))) for _ in range(150)]
    revisions = random.sample(range(1, 151), 150)
    for key, revision in zip(keys, revisions, strict=True):
        delete(deleted, [key], revision)
        assert len(deleted) <= 2 * max_spans
    for key, revision in zip(keys, revisions, strict=True):
        [(_, _, newest, earlier)] = deleted.find((key, key + b"\0"))
        assert revision == newest or revision <= earlier < newest


def test_busy_prefixes_leave_their_quiet_neighbours_exact() -> None:
    random, deleted = Random(1), DeletedKeys()
    services = [b"/registry/services/%b/" % name for name in (b"cart", b"carts", b"shop")]
    for revision, service in enumerate(services, 1):
        delete(deleted, [service + b"10.0.0.1"], revision)
    for revision in range(10, 50):
        delete(deleted, [b"/l/%016x" % random.getrandbits(64) for _ in range(100)], revision)
        delete(deleted, [b"/registry/services/door/%d" % (100 * revision + at) for at in range(100)], revision)
    assert len(deleted) <= 2 * MAX_SPANS
    assert [find_revisions(deleted, service) for service in services] == [[(1, 0)], [(2, 0)], [(3, 0)]]
    assert find_revisions(deleted, b"/m") == find_revisions(deleted, b"/registry/services/e") == []

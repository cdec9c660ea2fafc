"""Which keys are reserved, and which records the map leaves out."""

import pytest

from sharedlogkv_replica.core.control_records import ProducerFenced, ProducerOpened, encode_control_record
from sharedlogkv_replica.core.keys import EXTENSION_PREFIX, is_reserved
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import BARRIER, Entry, LeaseId, Offset, records_from
from sharedlogkv_replica.core.storage.store import Store

OWN = [
    BARRIER,
    Entry(b"\0T", b'{"term":1,"batch":1,"records":0}'),  # a batch header of the release b693092
    *(Entry(b"\0%c" % letter, b"{}") for letter in b"LNSU"),
    *(encode_control_record(kind(10**digits)) for kind in (ProducerOpened, ProducerFenced) for digits in range(8)),
    encode_lease(LeaseId("0" * 16), Lease(60, "ada", ends_when_empty=False)),
    encode_lease(LeaseId("0" * 16), None),
    Entry(EXTENSION_PREFIX + b"later", b"\x01"),
]


def test_the_own_records_are_neither_keys_nor_left_out() -> None:
    store = Store()
    store.apply(records_from(Offset(0), OWN))
    assert (len(store), len(store.left_out), store.left_out.problem) == (0, 0, "")


@pytest.mark.parametrize(
    "key",
    [b"\0", b"\0a", b"A", bytes(8), (2**54 - 1).to_bytes(8), b"\0\0\0\0\x07\x10user", b"\0Axy", b"\0L\xfe" + bytes(13)],
)
def test_the_keys_of_serializers_are_served(key: bytes) -> None:
    store = Store()
    store.apply([(Offset(0), key, b"row", None)])
    assert store.get(key) == (b"1", b"row")


def test_only_integers_that_may_name_a_producer_id_are_reserved() -> None:
    keys = [b"\0%c%b" % (letter, rest.to_bytes(2)) for letter in b"EP" for rest in range(1 << 16)]
    reserved = [int.from_bytes(key) for key in keys if is_reserved(key)]
    assert (len(reserved), min(reserved), max(reserved)) == (324, 5_245_193, 5_257_529)


def test_records_of_other_programs_without_a_user_key_are_counted_by_kind_and_have_no_effect() -> None:
    store = Store()
    keys = [None, None, b"", b"k" * 4097, b"\0Zone", b"\0Zones", b"\0P42", b"\0L", b"\0T"]
    assert store.apply([(Offset(at), key, b"row", None) for at, key in enumerate(keys)]) == []
    assert (len(store), len(store.left_out)) == (0, 9)
    for part in ("9 of the", "2 without a key", "1 with an empty key", "1 with a key of more", "5 with a reserved"):
        assert part in store.left_out.problem
    store.clear()
    assert not store.left_out.problem

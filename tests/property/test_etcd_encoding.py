"""The hand-written encoder gives the same bytes as protobuf."""

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.records import lease_id_of
from sharedlogkv_replica.core.revisions import FOREIGN_REV, build_rev
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.encoding import (
    encode_deleted_key,
    encode_key_value,
    encode_number,
    measure_field,
    measure_key_value,
)

SIGNED = st.integers(-(2**63), 2**63 - 1)
UNSIGNED = st.integers(0, 2**64 - 1)
REVISIONS = st.integers(1, 10**18 - 1)
KEYS = st.binary(min_size=1, max_size=200)
VALUES = st.binary(max_size=200) | st.sampled_from([127, 128, 16383, 16384, 1 << 21]).map(bytes)


@given(KEYS, st.lists(REVISIONS, min_size=1, max_size=3), VALUES, st.just(0) | SIGNED)
def test_a_key_value_has_the_numbers_of_its_writes(key, revisions, value, lease):
    rev = None
    for revision in revisions:
        rev = build_rev(revision, rev, lease=lease_id_of(lease))
    expected = pb.KeyValue(
        key=key,
        create_revision=revisions[0],
        mod_revision=revisions[-1],
        version=len(revisions),
        value=value,
        lease=lease,
    )
    assert encode_key_value(2, key, rev, value) == pb.RangeResponse(kvs=[expected]).SerializeToString()
    assert measure_key_value(key, rev, value) == pb.RangeResponse(kvs=[expected]).ByteSize()


def test_a_foreign_record_does_not_look_like_a_missing_key():
    (found,) = pb.RangeResponse.FromString(encode_key_value(2, b"k", FOREIGN_REV, b"v")).kvs
    assert (found.create_revision, found.mod_revision, found.version) == (1, 1, 1)


@given(KEYS, REVISIONS)
def test_a_deleted_key_has_only_its_revision(key, revision):
    expected = pb.Event(kv=pb.KeyValue(key=key, mod_revision=revision))
    assert encode_deleted_key(2, key, revision) == expected.SerializeToString()


@given(SIGNED, UNSIGNED, SIGNED)
def test_numbers_are_encoded_as_by_protobuf(revision, term, count):
    expected = pb.ResponseHeader(revision=revision, raft_term=term)
    assert encode_number(3, revision) + encode_number(4, term) == expected.SerializeToString()
    assert encode_number(4, count) == pb.RangeResponse(count=count).SerializeToString()


@given(KEYS, VALUES)
def test_a_request_without_options_has_the_size_of_its_strings(key, value):
    assert measure_field(len(key)) + measure_field(len(value)) == pb.PutRequest(key=key, value=value).ByteSize()

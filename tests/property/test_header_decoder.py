"""The decoder of header blocks agrees with the package `hpack`, however a block is cut into fragments."""

import hpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.grpc_server.header_decoder import TOO_LARGE, HeaderDecoder, MalformedBlock

KEPT = frozenset([b":path", b"token", b"authorization"])
LIMIT_BYTES = 16 * 1024

_NAMES = st.sampled_from([*sorted(KEPT), b"cookie", b"other", b"n" * 4100])
_VALUES = st.binary(max_size=8) | st.sampled_from([b"/", b"v" * 1500, b"w" * 4057, b"x" * 4100])
_FIELDS = st.lists(st.tuples(_NAMES, _VALUES, st.booleans()), max_size=3)  # True: never indexed
_BLOCKS = st.lists(st.tuples(_FIELDS, st.booleans(), st.sampled_from([None, None, 0, 100, 4096])), max_size=8)


def decode(decoder, block, fragment_bytes):
    for start in range(0, len(block), fragment_bytes):
        decoder.feed(block[start : start + fragment_bytes])
    return decoder.finish()


@settings(max_examples=40)
@given(_BLOCKS, st.sampled_from([3, 50, 16_384]))
def test_the_kept_fields_arrive_as_they_were_encoded(blocks, fragment_bytes):
    encoder, decoder = hpack.Encoder(), HeaderDecoder(KEPT, LIMIT_BYTES)
    for fields, uses_huffman, table_bytes in blocks:
        if table_bytes is not None:
            encoder.header_table_size = table_bytes
        is_short = all(len(name + value) < 100 for name, value, _ in fields)  # that encoder is slow with long strings
        block = encoder.encode(fields, huffman=uses_huffman and is_short)
        assert decode(decoder, block, fragment_bytes) == {name: value for name, value, _ in fields if name in KEPT}


_MALFORMED = {
    "long padding": b"\x44\x81\xff",
    "code for the end of a string": b"\x44\x84\xff\xff\xff\xff",
    "table of 4097 bytes": b"\x3f\xe2\x1f",
    "short string": b"\x44\x02/",
    "name without a value": b"\x44",
    "index 0": b"\x80",
    "unknown index": b"\xbe",
}


@pytest.mark.parametrize("case", _MALFORMED)
def test_a_malformed_block_is_refused(case):
    with pytest.raises(MalformedBlock):
        decode(HeaderDecoder(KEPT, LIMIT_BYTES), _MALFORMED[case], 100)


@given(st.binary(max_size=12))
def test_any_bytes_are_decoded_alike_or_refused(block):
    try:
        expected = dict(hpack.Decoder().decode(block, raw=True))
    except hpack.HPACKError:
        expected = None
    try:
        fields = decode(HeaderDecoder(KEPT, LIMIT_BYTES), block, 3)
    except MalformedBlock:
        assert expected is None
    else:  # unlike that decoder, this one does not check the strings that it skips, nor the place of a table's size
        assert expected is None or fields == {name: expected[name] for name in KEPT & expected.keys()}


@pytest.mark.parametrize("name", [b"token", b"other"])
def test_a_huge_field_is_not_held_and_leaves_the_table_in_step(name):
    encoder, decoder = hpack.Encoder(), HeaderDecoder(KEPT, LIMIT_BYTES)
    decode(decoder, encoder.encode([(b":path", b"/old")]), 100)
    block = encoder.encode([(name, bytes(1 << 20)), (b":path", b"/new")], huffman=False)
    decoder.feed(block[:500_000])
    assert len(decoder._rest) == 0
    assert decode(decoder, block[500_000:], 16_384) == {b":path": b"/new"} | ({TOO_LARGE: b""} if name in KEPT else {})
    assert decode(decoder, encoder.encode([(b":path", b"/new")]), 100) == {b":path": b"/new"}
    with pytest.raises(MalformedBlock):
        decoder.feed(b"\xbf")  # the second entry was evicted

"""The checks of an encrypted run see plain records, and a replica that writes plain records fails the run."""

from sharedlogkv_replica.core.records import Entry
from tests.chaos.topic_codec import FORGED, EncryptedCodec


def test_a_plain_record_is_a_breach_unless_a_nemesis_has_forged_it(tmp_path):
    codec, breaches = EncryptedCodec(tmp_path, "log"), []
    entries = [Entry(b"put", b"1", b"2"), Entry(b"deleted", None, b"3")]
    decoded = codec.decode_entries([*codec.encode(entries), Entry(b"leak", b"1"), Entry(b"other", FORGED.encode())])
    codec.judge([], breaches)
    assert decoded[:2] == entries
    assert breaches == ["a record of b'leak' is plain or not authentic"]

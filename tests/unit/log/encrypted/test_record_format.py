"""The format of encrypted records: the cipher's published vectors, Tink as another reader, and forgeries."""

import base64
import hashlib
import io

import msgspec
import pytest
import tink
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from hypothesis import given
from hypothesis import strategies as st
from tink import aead, secret_key_access
from tink.proto import tink_pb2, x_aes_gcm_pb2

from sharedlogkv_replica.core.records import BARRIER_KEY, Batch, Entry, entry_bound_bytes, origins_of, records_from
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import Naming
from sharedlogkv_replica.log.encrypted.record_cipher import CACHED_SALTS, GROWTH_BYTES, Decrypter, Encrypter
from sharedlogkv_replica.log.encrypted.xaes import derive_gcm
from sharedlogkv_replica.log.keyring import Keyring
from tests.support.log.encrypted import build_key, forge_record, write_keys

TAG = b"TopicTag"
PUT, DELETION = Entry(b"colour", b"blue", b"3 2 2", b"ada", 1234), Entry(b"colour", None, b"4 2 2", b"ada")
ENTRIES = st.builds(
    Entry,
    st.binary(min_size=1) | st.just(b"k" * 4096),
    st.none() | st.binary() | st.just(bytes(1 << 16)),
    st.none() | st.binary(max_size=80),
    st.sampled_from([b"", b"ada", b"u" * 256]),
    st.integers(0, 1 << 47),
)


@pytest.fixture(scope="module")
def keyring(tmp_path_factory):
    keyring = Keyring(write_keys(tmp_path_factory.mktemp("keys"), "first"), "first")
    keyring.load()
    return keyring


def build_encrypter(keyring, tag=TAG, **options):
    key = keyring.require_current()
    return Encrypter(keyring, Naming(key, tag), key, **options)


def to_batch(entries):
    return Batch(records_from(0, entries), len(entries), 99, origins_of(entries, 99))


def test_the_cipher_gives_the_accumulated_test_vector_of_its_specification():
    """Source: https://c2sp.org/XAES-256-GCM, for 10,000 iterations."""
    read, total = io.BytesIO(hashlib.shake_128().digest(4_000_000)).read, hashlib.shake_128()
    for _ in range(10_000):
        key, salt, iv = read(32), read(12), read(12)
        plaintext, associated = read(read(1)[0]), read(read(1)[0])
        total.update(derive_gcm(key, salt).encrypt(iv, plaintext, associated))
    assert total.hexdigest(32) == "e6b9edf2df6cec60c8cbd864e2211b597fb69a529160cd040d56c0c210081939"


@pytest.mark.parametrize(
    ("key_byte", "associated", "expected"),
    [
        (b"\x01", b"", "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271"),
        (b"\x03", b"c2sp.org/XAES-256-GCM", "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d"),
    ],
)
def test_the_cipher_gives_the_single_test_vectors_of_its_specification(key_byte, associated, expected):
    gcm = derive_gcm(key_byte * 32, b"ABCDEFGHIJKL")
    assert gcm.encrypt(b"MNOPQRSTUVWX", b"XAES-256-GCM", associated).hex() == expected


def test_tink_reads_and_writes_records_by_the_documented_format(keyring):
    def expand(purpose):
        return HKDFExpand(SHA256(), 32, purpose).derive(build_key("first"))

    key = x_aes_gcm_pb2.XAesGcmKey(params={"salt_size": 12}, key_value=expand(b"slkv records"))
    data = {"type_url": f"type.googleapis.com/{key.DESCRIPTOR.full_name}", "value": key.SerializeToString()}
    key_id = int.from_bytes(expand(b"slkv key id")[:4])
    entry = {"key_data": data | {"key_material_type": "SYMMETRIC"}, "status": "ENABLED", "output_prefix_type": "TINK"}
    keyset = tink_pb2.Keyset(primary_key_id=key_id, key=[entry | {"key_id": key_id}]).SerializeToString()
    aead.register()
    cipher = tink.proto_keyset_format.parse(keyset, secret_key_access.TOKEN).primitive(aead.Aead)
    hashed = hashlib.blake2s(b"colour", key=expand(b"slkv names " + TAG), digest_size=16).digest()
    name = b"\0Slkv/e/" + TAG + base64.b64encode(hashed).rstrip(b"=")

    put, deletion = build_encrypter(keyring).encrypt([PUT, DELETION])
    assert (put, deletion) == (Entry(name, put.value), Entry(name, None, deletion.rev))
    assert msgspec.msgpack.decode(cipher.decrypt(put.value, name)) == [b"colour", b"blue", b"3 2 2", b"ada", 1234]
    assert msgspec.msgpack.decode(cipher.decrypt(deletion.rev, name)) == [b"colour", None, b"4 2 2", b"ada", 0]
    written = Entry(name, cipher.encrypt(msgspec.msgpack.encode(PUT.parts()), name))
    assert Decrypter(keyring, TAG).decrypt(to_batch([written]), LogCounters()) == to_batch([PUT])


@given(entries=st.lists(ENTRIES, max_size=5))
def test_any_records_come_back_and_grow_by_no_more_than_announced(keyring, entries):
    stored, counters = build_encrypter(keyring).encrypt(entries), LogCounters()
    found, expected = Decrypter(keyring, TAG).decrypt(to_batch(stored), counters), to_batch(entries)
    assert (found, found.origins, counters) == (expected, expected.origins, LogCounters())
    for plain, encrypted in zip(entries, stored, strict=True):
        assert entry_bound_bytes(encrypted) <= entry_bound_bytes(plain) + GROWTH_BYTES


def test_a_deletion_less_than_doubles_so_that_every_lease_can_end():
    assert record_bound_bytes(b"", None) > GROWTH_BYTES


def test_a_changed_moved_or_foreign_record_is_counted_and_keeps_its_offset_as_a_barrier(keyring):
    put, deletion, other = build_encrypter(keyring).encrypt([PUT, DELETION, Entry(b"other", b"")])
    text = put.value
    spoiling = [
        *(Entry(put.key, text[:at] + bytes([text[at] ^ 1]) + text[at + 1 :]) for at in range(len(text))),
        *(Entry(put.key, text[:at]) for at in range(len(text))),
        Entry(other.key, text),
        Entry(put.key, None),
        Entry(put.key, None, text),
        Entry(put.key, deletion.rev),
    ]
    noise = [
        *build_encrypter(keyring, b"OtherTag").encrypt([PUT]),
        PUT,
        DELETION,
        Entry(b"\0S", None),
        Entry(b"\0Slkv/key/1", b'["a","00"]'),
        Entry(b"\0Slkv/encryption/", b""),
    ]
    counters = LogCounters()
    found = Decrypter(keyring, TAG).decrypt(to_batch(spoiling + noise), counters)
    assert found == to_batch([Entry(BARRIER_KEY, b"")] * len(spoiling + noise))
    assert (counters.forged_records, counters.forged_replacements) == (len(spoiling + noise), len(spoiling))


def test_plain_headers_on_an_authentic_record_have_no_effect(keyring):
    entry = Entry(b"colour", b"blue")
    (put,) = build_encrypter(keyring).encrypt([entry])
    found = Decrypter(keyring, TAG).decrypt(to_batch([Entry(put.key, put.value, b"7", b"root", 5)]), LogCounters())
    assert (found, found.origins) == (to_batch([entry]), origins_of([entry], 99))


def test_no_iv_repeats_and_salts_are_renewed_without_filling_the_readers_memory(keyring):
    encrypter, decrypter = build_encrypter(keyring, salt_records=4), Decrypter(keyring, TAG)
    stored = [entry for _ in range(4 * CACHED_SALTS) for entry in encrypter.encrypt([PUT, PUT])]
    assert len({entry.value[17:29] for entry in stored}) == len(stored)
    assert len({entry.value[5:17] for entry in stored}) == len(stored) // 4
    assert decrypter.decrypt(to_batch(stored), LogCounters()) == to_batch([PUT] * len(stored))
    assert len(decrypter._ciphers) <= CACHED_SALTS


def test_a_later_key_counts_only_with_the_endorsement_of_this_topics_first_key(tmp_path):
    keyring = Keyring(write_keys(tmp_path, "first", "later", "other"), "first")
    keyring.load()
    first, later, other = keyring.loaded.values()
    (endorsed,) = Encrypter(keyring, Naming(first, TAG), later).encrypt([PUT])
    forged = [
        forge_record("later", endorsed.key, PUT),
        forge_record("other", endorsed.key, PUT, salt=endorsed.value[5:17]),
        *Encrypter(keyring, Naming(other, TAG), later).encrypt([PUT]),
        *Encrypter(keyring, Naming(other, TAG), other).encrypt([PUT]),
    ]
    found = Decrypter(keyring, TAG, first).decrypt(to_batch([*forged, endorsed]), LogCounters())
    assert found == to_batch([*[Entry(BARRIER_KEY, b"")] * len(forged), PUT])
    assert list(keyring.needed.values()) == [later]

r"""Encrypts and decrypts whole records, also the store's own.

| in the log | content |
|---|---|
| key | `\0Slkv/e/`, the topic's tag, and the keyed BLAKE2s-128 of the real key in base64 without padding |
| value | the ciphertext; null for a deletion, so that compaction removes the key |
| header `slkv-rev` | the ciphertext of a deletion |

The ciphertext has the layout of Tink's X-AES-GCM: the byte 1, the first 4 bytes of the key's id, salt, IV, encrypted
bytes and GCM's tag. Its associated data is the key in the log. The plaintext is a MessagePack array with the five
fields of `Entry`. Cipher and hash have separate keys, which `topic_keys.derive` makes for the `*_PURPOSE`s below.

A later key is announced before its first use, by a record under the first key. So nobody can forge an announcement, and
a record under an unknown key is a forgery. Reading never removes a record, because a gap would look like compaction:

| record in the log | the replica sees | counter |
|---|---|---|
| authentic | its plaintext | |
| announcement of a key that is not loaded | `EncryptionKeyMissing` | |
| plain barrier | a barrier | |
| part of a preamble | a deletion of `PREAMBLE_PREFIX`, which has no effect | |
| any other below `\0Slkv/e/` | a barrier | `forged_records` and `forged_replacements` |
| any other | a barrier | `forged_records` |
"""

import hashlib
import os
from binascii import b2a_base64
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, final

import msgspec
from cryptography.exceptions import InvalidTag

from sharedlogkv.inputs.topic_keys import derive
from sharedlogkv_replica.core.keys import ENCRYPTED_PREFIX, PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import BARRIER_KEY, Batch, Entry, LogRecord, OriginList
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import TAG_BYTES, Naming, is_preamble
from sharedlogkv_replica.log.encrypted.xaes import IV_BYTES, SALT_BYTES, derive_gcm
from sharedlogkv_replica.log.keyring import KeyLabel, Keyring

CIPHER_PURPOSE: Final = b"slkv records"
HASH_PURPOSE: Final = b"slkv names "  # followed by the tag

ANNOUNCEMENT_PREFIX: Final = b"\x00Slkv/key/"
"""Random digits follow, so that compaction never replaces an announcement with one after the key's first use."""

GROWTH_BYTES: Final = 104
"""Upper bound of the bytes that encryption adds to a record."""

SALT_RECORDS: Final = 1 << 24
CACHED_SALTS: Final = 256

_HASH_BYTES: Final = 16
_HASH_CHARACTERS: Final = 22
_SALT_AT: Final = 5
_IV_AT: Final = _SALT_AT + SALT_BYTES
_BODY_AT: Final = _IV_AT + IV_BYTES

_Gcm: TypeAlias = Callable[[bytes, bytes, bytes], bytes]  # takes the IV, the data and the associated data

_pack: Final = msgspec.msgpack.Encoder().encode
_unpack: Final[Callable[[bytes], tuple[bytes, bytes | None, bytes | None, bytes, int]]] = msgspec.msgpack.Decoder(
    tuple
).decode


def _build_key_prefix(key: KeyLabel) -> bytes:
    return (b"\x01" + bytes.fromhex(key.id))[:_SALT_AT]


def build_announcement(key: KeyLabel) -> Entry:
    """Return the record which says that the log needs `key`."""
    return Entry(ANNOUNCEMENT_PREFIX + os.urandom(8).hex().encode(), msgspec.json.encode(key))


@final
class Encrypter:
    """Encrypts records with `key`. It draws a new salt after `salt_records` records."""

    def __init__(self, keyring: Keyring, naming: Naming, key: KeyLabel, salt_records: int = SALT_RECORDS) -> None:
        hash_key = derive(keyring.get_secret(naming.first_key), HASH_PURPOSE + naming.tag)
        self._begin_hash = hashlib.blake2s(key=hash_key, digest_size=_HASH_BYTES).copy
        self._name_prefix = ENCRYPTED_PREFIX + naming.tag
        self._cipher_key = derive(keyring.get_secret(key), CIPHER_PURPOSE)
        self._key_prefix = _build_key_prefix(key)
        self._salt_records = salt_records
        self._draw_salt()

    def _draw_salt(self) -> None:
        salt = os.urandom(SALT_BYTES)
        self._salted_prefix = self._key_prefix + salt
        self._encrypt: _Gcm = derive_gcm(self._cipher_key, salt).encrypt
        self._left_records = self._salt_records

    def hide_name(self, key: bytes) -> bytes:
        """Return the key in the log for a real key."""
        hashed = self._begin_hash()
        hashed.update(key)
        return self._name_prefix + b2a_base64(hashed.digest())[:_HASH_CHARACTERS]

    def encrypt(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return the entries as the log stores them."""
        if self._left_records < len(entries):
            self._draw_salt()
        self._left_records -= len(entries)
        ivs, at = os.urandom(IV_BYTES * len(entries)), 0
        encrypted: list[Entry] = []
        for entry in entries:
            name, iv = self.hide_name(entry.key), ivs[at : at + IV_BYTES]
            at += IV_BYTES
            plaintext = _pack((entry.key, entry.value, entry.rev, entry.user, entry.time_ms))
            ciphertext = self._salted_prefix + iv + self._encrypt(iv, plaintext, name)
            encrypted.append(Entry(name, None, ciphertext) if entry.value is None else Entry(name, ciphertext))
        return encrypted


@final
class Decrypter:
    """Decrypts the records of the log with this tag.

    Attributes:
        announced_ids: the keys that the log is known to announce.
        used_keys: the keys of all authentic records so far, by id. The log may have lost their announcements.
        preamble_records: number of the records below `PREAMBLE_PREFIX` so far.
    """

    def __init__(self, keyring: Keyring, tag: bytes) -> None:
        self._keyring = keyring
        self._name_prefix = ENCRYPTED_PREFIX + tag
        self._ciphers: dict[bytes, _Gcm] = {}  # by key prefix and salt
        self.announced_ids: Final[set[str]] = set()
        self.used_keys: Final[dict[str, KeyLabel]] = {}
        self.preamble_records = 0

    def decrypt(self, batch: Batch, counters: LogCounters) -> Batch:
        """Return the plain form of a batch. Raises `EncryptionKeyMissing`."""
        records: list[LogRecord] = []
        known_keys = len(self.used_keys)
        collected, origins = OriginList(), list(batch.origins)  # compiled code reads a list without a call
        for at, record in enumerate(list(batch.records)):
            offset, name, stored_value, header = record
            plaintext = self.authenticate(name, header if stored_value is None else stored_value)
            if plaintext is not None:
                key, value, rev, user, time_ms = _unpack(plaintext)
                if (value is None) == (stored_value is None):  # otherwise a forger has moved the ciphertext
                    if key.startswith(ANNOUNCEMENT_PREFIX):
                        self.note_announcement(value)
                    records.append((offset, key, value, rev))
                    collected.add(user, time_ms, origins[at].logged_ms)
                    continue
            self.preamble_records += name is not None and name.startswith(PREAMBLE_PREFIX)
            records.append(_replace_unauthentic(record, counters))
            collected.add(b"", 0, origins[at].logged_ms)
        if len(self.used_keys) > known_keys:
            self._keyring.require(*self.used_keys.values())
        return Batch(records, batch.position, batch.timestamp_ms, collected.origins, batch.ends_with_damage)

    def note_announcement(self, value: bytes | None) -> None:
        """Note the value of a record below `ANNOUNCEMENT_PREFIX`. Raises `EncryptionKeyMissing`."""
        try:
            key = msgspec.json.decode(value or b"", type=KeyLabel)
        except (msgspec.DecodeError, UnicodeDecodeError):  # like every own record of an unknown form, it has no effect
            return
        self.announced_ids.add(key.id)
        self._keyring.require(key)

    def authenticate(self, name: bytes | None, ciphertext: bytes | None) -> bytes | None:
        """Return the plaintext of the record that has the key `name` in the log; None unless it is authentic."""
        if name is None or ciphertext is None or len(ciphertext) <= _BODY_AT or not name.startswith(self._name_prefix):
            return None
        decrypt = self._ciphers.get(ciphertext[:_IV_AT])
        try:
            if decrypt is None:
                return self._decrypt_with_new_salt(name, ciphertext)
            return decrypt(ciphertext[_IV_AT:_BODY_AT], ciphertext[_BODY_AT:], name)
        except InvalidTag:
            return None

    def _decrypt_with_new_salt(self, name: bytes, ciphertext: bytes) -> bytes | None:
        """Return the plaintext, and keep its cipher; None if its key is not loaded. Raises `InvalidTag`."""
        for key in self._keyring.loaded.values():
            if ciphertext.startswith(_build_key_prefix(key)):
                cipher_key = derive(self._keyring.get_secret(key), CIPHER_PURPOSE)
                decrypt: _Gcm = derive_gcm(cipher_key, ciphertext[_SALT_AT:_IV_AT]).decrypt
                plaintext = decrypt(ciphertext[_IV_AT:_BODY_AT], ciphertext[_BODY_AT:], name)
                if len(self._ciphers) >= CACHED_SALTS:
                    self._ciphers.clear()
                self._ciphers[ciphertext[:_IV_AT]], self.used_keys[key.id] = decrypt, key
                return plaintext
        return None


def _replace_unauthentic(record: LogRecord, counters: LogCounters) -> LogRecord:
    offset, key, value, _ = record
    if key is not None and is_preamble(key, value):
        return offset, PREAMBLE_PREFIX, None, None
    if key != BARRIER_KEY:
        counters.forged_records += 1
        counters.forged_replacements += key is not None and key.startswith(ENCRYPTED_PREFIX)
    return offset, BARRIER_KEY, b"", None


def infer_naming(keyring: Keyring, name: bytes, ciphertext: bytes | None) -> Naming | None:
    """Return the naming of a log from one of its records; None if a key is missing, or the record is forged."""
    tag = name.removeprefix(ENCRYPTED_PREFIX)[:TAG_BYTES]
    plaintext = Decrypter(keyring, tag).authenticate(name, ciphertext)
    if plaintext is not None:
        for key in keyring.loaded.values():
            if Encrypter(keyring, Naming(key, tag), key).hide_name(_unpack(plaintext)[0]) == name:
                return Naming(key, tag)
    return None

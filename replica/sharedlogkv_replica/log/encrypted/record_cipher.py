r"""Encrypts and decrypts whole records, also the store's own.

| in the log | content |
|---|---|
| key | `\0Slkv/e/`, the topic's tag, and the keyed BLAKE2s-128 of the real key in base64 without padding |
| value | the ciphertext; null for a deletion, so that compaction removes the key |
| header `slkv-rev` | the ciphertext of a deletion |

The ciphertext has the layout of Tink's X-AES-GCM: the byte 1, the first 4 bytes of the key's id, salt, IV, encrypted
bytes and GCM's tag. Its associated data is the key in the log. The plaintext is a MessagePack array with the five
fields of `Entry`. Cipher and hash have separate keys, which `topic_keys.derive` makes for the `*_PURPOSE`s below.

Only the first key, and the keys that it has announced, are valid. A later key is announced in two ways:

- A record under the first key precedes its first use. So a replica can tell a missing key from a forgery.
- Each salt begins with an *endorsement* of its key, which only a holder of the first key can compute. So records are
  also valid for a reader that begins in the middle, and after a loss.

Records of release 0.4.0 have no endorsements, and a gap in the offsets may hide their announcement. So from a gap up to
the first endorsed record, a replay *presumes* that each key in the folder is valid. An endorsing writer announces all
valid keys. So if the log has endorsed records, a key that the replay never finds announced is *refuted*, and the log is
read again without it.

Reading never removes a record, because a gap would look like compaction:

| record in the log | the replica sees | counter |
|---|---|---|
| authentic, under a valid key | its plaintext | |
| announcement of a key that is not loaded | `EncryptionKeyMissing` | |
| plain barrier | a barrier | |
| part of a preamble | a deletion of `PREAMBLE_PREFIX`, which has no effect | |
| any other with the form of a name (`log/displacements.py`) | a barrier | `forged_records` and `forged_replacements` |
| any other | a barrier | `forged_records` |
"""

import hashlib
import logging
import os
import re
from binascii import b2a_base64
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias, final

import msgspec
from cryptography.exceptions import InvalidTag

from sharedlogkv.inputs.topic_keys import derive
from sharedlogkv_replica.core.keys import ANNOUNCEMENT_PREFIX, ENCRYPTED_PREFIX, PREAMBLE_PREFIX, is_reserved
from sharedlogkv_replica.core.records import BARRIER_KEY, Batch, Entry, LogRecord, OriginList
from sharedlogkv_replica.errors import EncryptionKeyMissing
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.displacements import Displacements
from sharedlogkv_replica.log.encrypted.preamble import GUARDS, TAG_BYTES, Naming, is_preamble
from sharedlogkv_replica.log.encrypted.xaes import IV_BYTES, SALT_BYTES, derive_gcm
from sharedlogkv_replica.log.keyring import KeyLabel, Keyring

logger = logging.getLogger(__name__)

CIPHER_PURPOSE: Final = b"slkv records"
HASH_PURPOSE: Final = b"slkv names "  # followed by the tag
ENDORSEMENT_PURPOSE: Final = b"slkv endorses "  # followed by the tag, and the first 5 bytes of the key's ciphertexts

GROWTH_BYTES: Final = 104
"""Upper bound of the bytes that encryption adds to a record."""

SALT_RECORDS: Final = 1 << 24
CACHED_SALTS: Final = 256

_ENDORSEMENT_BYTES: Final = 6  # enough, because a forger must append a record for each guess
_LOGGED_OFFSETS: Final = 100  # of one batch
_GUARD_KEYS: Final = frozenset(guard.key for guard in GUARDS)
_HASH_BYTES: Final = 16
_HASH_CHARACTERS: Final = 22
_SALT_AT: Final = 5
_IV_AT: Final = _SALT_AT + SALT_BYTES
_BODY_AT: Final = _IV_AT + IV_BYTES

_Gcm: TypeAlias = Callable[[bytes, bytes, bytes], bytes]  # takes the IV, the data and the associated data
_Fields: TypeAlias = tuple[bytes, bytes | None, bytes | None, bytes, int]  # of `Entry`

_pack: Final = msgspec.msgpack.Encoder().encode
_unpack: Final[Callable[[bytes], _Fields]] = msgspec.msgpack.Decoder(_Fields).decode


def build_key_prefix(key: KeyLabel) -> bytes:
    """Return the beginning of each ciphertext under this key."""
    return (b"\x01" + bytes.fromhex(key.id))[:_SALT_AT]


def _endorse(keyring: Keyring, naming: Naming, key_prefix: bytes) -> bytes:
    """Return the beginning of each salt of the key whose ciphertexts begin with `key_prefix`."""
    purpose = ENDORSEMENT_PURPOSE + naming.tag + key_prefix
    return derive(keyring.get_secret(naming.first_key), purpose)[:_ENDORSEMENT_BYTES]


def build_announcement(key: KeyLabel) -> Entry:
    """Return the record which says that `key` is valid. Its name is random, so that compaction never replaces it."""
    return Entry(ANNOUNCEMENT_PREFIX + os.urandom(8).hex().encode(), msgspec.json.encode(key))


@final
class Encrypter:
    """Encrypts announcements with the first key, and all else with `key`. A salt serves `salt_records` records."""

    def __init__(self, keyring: Keyring, naming: Naming, key: KeyLabel, salt_records: int = SALT_RECORDS) -> None:
        hash_key = derive(keyring.get_secret(naming.first_key), HASH_PURPOSE + naming.tag)
        self._begin_hash = hashlib.blake2s(key=hash_key, digest_size=_HASH_BYTES).copy
        self._name_prefix = ENCRYPTED_PREFIX + naming.tag
        self._cipher_key = derive(keyring.get_secret(key), CIPHER_PURPOSE)
        self._key_prefix = build_key_prefix(key)
        self._endorsement = _endorse(keyring, naming, self._key_prefix)
        is_later = key.id != naming.first_key.id
        self._announcer: Encrypter | None = Encrypter(keyring, naming, naming.first_key) if is_later else None
        self._salt_records = salt_records
        self._draw_salt()

    def _draw_salt(self) -> None:
        salt = self._endorsement + os.urandom(SALT_BYTES - _ENDORSEMENT_BYTES)
        self._salted_prefix = self._key_prefix + salt
        self._encrypt: _Gcm = derive_gcm(self._cipher_key, salt).encrypt
        self._left_records = self._salt_records

    def hide_name(self, key: bytes) -> bytes:
        """Return the key in the log for a real key. A name is returned unchanged, so that a leader can delete it."""
        if key.startswith(self._name_prefix) and is_reserved(key):
            return key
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
            if self._announcer is not None and entry.key.startswith(ANNOUNCEMENT_PREFIX):
                encrypted += self._announcer.encrypt([entry])
                continue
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
        first_key: announces the other keys. With None, all of `Keyring.list_candidates` count.
        announced: the keys that the log is known to announce in records, by id, the newest last.
        used_keys: the keys of all authentic records so far, by id. The log may have lost their announcements.
        presumed: keys that count only because they are in the key folder, by id. `used_keys` leaves them out.
        has_endorsed: True if a record since `begin_replay` has had an endorsement.
        is_behind_gap: True while a replay may have missed an announcement.
        has_guards: False if the log may lack a guard of its preamble.
    """

    def __init__(self, keyring: Keyring, tag: bytes, first_key: KeyLabel | None = None) -> None:
        self._keyring = keyring
        self._tag = tag
        self._name_prefix = ENCRYPTED_PREFIX + tag
        self._name_form = re.compile(re.escape(self._name_prefix) + b"[A-Za-z0-9+/]{%d}" % _HASH_CHARACTERS)
        self._ciphers: dict[bytes, _Gcm] = {}  # by key prefix and salt
        self.first_key = first_key
        self.announced: Final[dict[str, KeyLabel]] = {}
        self.used_keys: Final[dict[str, KeyLabel]] = {}
        self.presumed: Final[dict[str, KeyLabel]] = {}
        self.is_behind_gap = self.has_guards = self.has_endorsed = False

    def begin_replay(self) -> None:
        """Forget which records were endorsed, because the log is read from its beginning."""
        self.has_endorsed = False
        self._ciphers.clear()

    @property
    def _trusts_folder(self) -> bool:
        return self.is_behind_gap and not self.has_endorsed

    def decrypt(self, batch: Batch, counters: LogCounters, displacements: Displacements | None = None) -> Batch:
        """Return the plain form of a batch. With `displacements`, also note and log the forged records.

        Raises:
            EncryptionKeyMissing: a valid key is not loaded.
        """
        records: list[LogRecord] = []
        forged_offsets: list[int] = []
        forged_names = 0
        collected, origins = OriginList(), list(batch.origins)  # compiled code reads a list without a call
        for at, record in enumerate(list(batch.records)):
            offset, name, stored_value, header = record
            fields = self.open_record(name, header if stored_value is None else stored_value)
            if fields is not None and name is not None:
                key, value, rev, user, time_ms = fields
                if (value is None) == (stored_value is None):  # otherwise a forger has moved the ciphertext
                    if key.startswith(ANNOUNCEMENT_PREFIX) and not self._is_presumed(stored_value or b""):
                        self.note_announcement(value)
                    if displacements is not None and (displacements.is_in_use or key == name):
                        displacements.note_authentic(name, offset, is_deleted=key == name)
                    records.append((offset, key, value, rev))
                    collected.add(user, time_ms, origins[at].logged_ms)
                    continue
            collected.add(b"", 0, origins[at].logged_ms)
            if name is not None and is_preamble(name, stored_value):
                records.append((offset, PREAMBLE_PREFIX, None, None))
                continue
            records.append((offset, BARRIER_KEY, b"", None))
            if name != BARRIER_KEY:
                forged_offsets.append(offset)
                self.has_guards = self.has_guards and name not in _GUARD_KEYS
                if name is not None and self._name_form.fullmatch(name):
                    forged_names += 1
                    if displacements is not None:
                        displacements.note_forged(name, offset, origins[at].logged_ms, may_be_real=self._trusts_folder)
        counters.forged_records += len(forged_offsets)
        counters.forged_replacements += forged_names
        if forged_offsets and displacements is not None:
            details = {"records": len(forged_offsets), "offsets": forged_offsets[:_LOGGED_OFFSETS]}
            logger.warning("left out records that are not authentic", extra=details)
        return Batch(records, batch.position, batch.timestamp_ms, collected.origins, batch.ends_with_damage)

    def _is_presumed(self, ciphertext: bytes) -> bool:
        return any(ciphertext.startswith(build_key_prefix(key)) for key in self.presumed.values())

    def note_announcement(self, value: bytes | None) -> None:
        """Note the value of a record below `ANNOUNCEMENT_PREFIX`. Raises `EncryptionKeyMissing`."""
        try:
            key = msgspec.json.decode(value or b"", type=KeyLabel)
        except (msgspec.DecodeError, UnicodeDecodeError):  # like every own record of an unknown form, it has no effect
            return
        self.announced[key.id] = key
        self._keyring.require(key)

    def open_record(self, name: bytes | None, ciphertext: bytes | None) -> _Fields | None:
        """Return the fields of the record that has the key `name` in the log; None unless it is authentic."""
        if name is None or ciphertext is None or len(ciphertext) <= _BODY_AT or not name.startswith(self._name_prefix):
            return None
        decrypt = self._ciphers.get(ciphertext[:_IV_AT])
        try:
            if decrypt is None:
                return _unpack(self._decrypt_with_new_salt(name, ciphertext) or b"")
            return _unpack(decrypt(ciphertext[_IV_AT:_BODY_AT], ciphertext[_BODY_AT:], name))
        except (InvalidTag, msgspec.DecodeError):
            return None

    def _decrypt_with_new_salt(self, name: bytes, ciphertext: bytes) -> bytes | None:
        """Return the plaintext, and keep its cipher; None unless its key is valid. Raises `InvalidTag`."""
        key_prefix, salt, first_key = ciphertext[:_SALT_AT], ciphertext[_SALT_AT:_IV_AT], self.first_key
        is_endorsed = first_key is not None and salt.startswith(
            _endorse(self._keyring, Naming(first_key, self._tag), key_prefix)
        )
        if is_endorsed:
            keys = list(self._keyring.loaded.values())
        elif first_key is None or self._trusts_folder:
            keys = self._keyring.list_candidates()
        else:
            keys = list(self._keyring.needed.values())
        key = next((each for each in keys if build_key_prefix(each) == key_prefix), None)
        if key is None or key.id not in self._keyring.loaded:
            if is_endorsed:  # and the log has lost its announcement
                problem = f"the topic needs a key whose id begins with {key_prefix[1:].hex()}"
                raise EncryptionKeyMissing(f"{problem}; add all earlier keys")
            return None
        decrypt: _Gcm = derive_gcm(derive(self._keyring.get_secret(key), CIPHER_PURPOSE), salt).decrypt
        plaintext = decrypt(ciphertext[_IV_AT:_BODY_AT], ciphertext[_BODY_AT:], name)
        is_valid = is_endorsed or key.id in self._keyring.needed
        if len(self._ciphers) >= CACHED_SALTS:
            self._ciphers.clear()
        self._ciphers[ciphertext[:_IV_AT]] = decrypt
        (self.used_keys if is_valid or first_key is None else self.presumed)[key.id] = key
        if is_valid and first_key is not None:
            self.has_endorsed |= is_endorsed
            self._keyring.require(key)
        return plaintext


def has_preamble(batch: Batch) -> bool:
    """Return whether a batch of the log has a record below `PREAMBLE_PREFIX`."""
    return any(record[1] is not None and record[1].startswith(PREAMBLE_PREFIX) for record in list(batch.records))


def infer_naming(keyring: Keyring, record: LogRecord) -> Naming | None:
    """Return the naming of a log from one of its records; None unless the record proves it."""
    name, ciphertext = record[1] or b"", record[3] if record[2] is None else record[2]
    tag = name.removeprefix(ENCRYPTED_PREFIX)[:TAG_BYTES]
    decrypter = Decrypter(keyring, tag)
    if (fields := decrypter.open_record(name, ciphertext)) is not None and fields[0] != name:
        for key in keyring.list_candidates():
            if Encrypter(keyring, Naming(key, tag), key).hide_name(fields[0]) == name:
                return Naming(key, tag)
    return None

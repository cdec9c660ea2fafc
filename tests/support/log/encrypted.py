"""Keys for tests, and a `LogSite` whose handles encrypt."""

import base64
import hashlib
from pathlib import Path

import msgspec

from sharedlogkv.inputs.topic_keys import derive, derive_key_id
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.encrypted.log import EncryptedLog
from sharedlogkv_replica.log.encrypted.preamble import GUARDS, choose_naming, parse_naming
from sharedlogkv_replica.log.encrypted.record_cipher import CIPHER_PURPOSE, Encrypter
from sharedlogkv_replica.log.encrypted.xaes import IV_BYTES, SALT_BYTES, derive_gcm
from sharedlogkv_replica.log.keyring import Keyring

PREAMBLE_RECORDS = 1 + len(GUARDS)


def build_key(name: str) -> bytes:
    """Return the bytes of the test key with this name."""
    return hashlib.sha256(name.encode()).digest()


def write_keys(folder: Path, *names: str) -> Path:
    """Put the test keys with these names into a folder, and return the folder."""
    folder.mkdir(parents=True, exist_ok=True)
    for name in names:
        (folder / name).write_bytes(base64.b64encode(build_key(name)) + b"\n")
    return folder


def find_name(first_record: Entry, folder: Path, key: bytes) -> bytes:
    """Return the name of `key` in the log that begins with this record. Its first key is a test key."""
    naming = parse_naming(first_record.value)
    keyring = Keyring(write_keys(folder / "keys", naming.first_key.name), "")
    keyring.load()
    return Encrypter(keyring, naming, naming.first_key).hide_name(key)


def forge_record(key_name: str, name: bytes, entry: Entry, *, salt: bytes = bytes(SALT_BYTES)) -> Entry:
    """Return `entry` as a holder of one test key can write it, under a name from the log."""
    secret, iv = build_key(key_name), bytes(IV_BYTES)
    body = derive_gcm(derive(secret, CIPHER_PURPOSE), salt).encrypt(iv, msgspec.msgpack.encode(entry.parts()), name)
    return Entry(name, b"\x01" + bytes.fromhex(derive_key_id(secret))[:4] + salt + iv + body)


class EncryptedSite:
    """Wraps a `TransactionSite`. The other programs on it have the key too."""

    def __init__(self, site, folder: Path):
        self._site = site
        self._folder = write_keys(folder, "first")

    def __getattr__(self, name):
        return getattr(self._site, name)

    def handle(self, *, expected_id=None):
        return EncryptedLog(self._site.handle(expected_id=expected_id), Keyring(self._folder, "first"))

    async def _encrypt(self, entries):
        log = self.handle()
        log_id, key = (await log.open()).log_id, log.keyring.require_current()
        await log.close()
        return Encrypter(log.keyring, choose_naming(key, log_id), key).encrypt(entries)

    async def produce(self, entries):
        await self._site.produce(await self._encrypt(entries))

    async def transact(self, entries, *, commit):
        await self._site.transact(await self._encrypt(entries), commit=commit)

    async def begin_transaction(self, entries):
        await self._site.begin_transaction(await self._encrypt(entries))

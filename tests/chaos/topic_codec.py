"""Converts between the records in a run's topic and the plain records that checks and nemeses use."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from sharedlogkv_replica.core.records import Batch, Entry, LogRecord
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.encrypted.preamble import choose_naming
from sharedlogkv_replica.log.encrypted.record_cipher import Decrypter, Encrypter
from sharedlogkv_replica.log.keyring import Keyring
from tests.support.log.encrypted import write_keys

FORGED: Final = "forged"
"""The value of the plain records that a nemesis writes to an encrypted topic."""

_KEY_NAMES: Final = tuple(f"key{number}" for number in range(7))


class TopicCodec:
    """The codec of a plain topic, which changes nothing."""

    is_encrypted = False

    def build_options(self, key_number: int) -> dict[str, str]:
        """Return the options of a replica that writes with this key. The topic's first writer must use the key 0."""
        return {}

    def encode(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        """Return plain entries as the topic stores them."""
        return entries

    def decode(self, record: LogRecord) -> LogRecord:
        """Return the plain form of a record in the topic."""
        return record

    def decode_entries(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return the plain key, value and revision of each entry in the topic."""
        return [Entry(*self.decode((0, entry.key, entry.value, entry.rev))[1:]) for entry in entries]

    def judge(self, facts: list[str], breaches: list[str]) -> None:
        """Add the findings about the decoded records to a report's lists."""


class EncryptedCodec(TopicCodec):
    """The codec of an encrypted topic. It writes the keys to `folder`."""

    is_encrypted = True

    def __init__(self, folder: Path, log_id: str) -> None:
        self._folder = write_keys(folder.absolute(), *_KEY_NAMES)
        keyring = Keyring(folder, _KEY_NAMES[0])
        keyring.load()
        naming = choose_naming(keyring.require_current(), log_id)
        self._encrypter = Encrypter(keyring, naming, naming.first_key)
        self._decrypter = Decrypter(keyring, naming.tag)
        self._unauthentic_keys: set[bytes] = set()

    def build_options(self, key_number: int) -> dict[str, str]:
        return {"encryption-keys-dir": str(self._folder), "encryption-key": _KEY_NAMES[key_number % len(_KEY_NAMES)]}

    def encode(self, entries: Sequence[Entry]) -> Sequence[Entry]:
        return self._encrypter.encrypt(entries)

    def decode(self, record: LogRecord) -> LogRecord:
        offset, key, value, _ = record
        counters = LogCounters()
        (plain,) = self._decrypter.decrypt(Batch([record], offset + 1, 0), counters).records
        if counters.forged_records and value != FORGED.encode():
            self._unauthentic_keys.add(key)
        return plain

    def judge(self, facts: list[str], breaches: list[str]) -> None:
        facts.append(f"the encrypted topic announces {len(self._decrypter.announced)} keys after its first one")
        breaches += [f"a record of {key!r} is plain or not authentic" for key in sorted(self._unauthentic_keys)]


PLAIN: Final = TopicCodec()

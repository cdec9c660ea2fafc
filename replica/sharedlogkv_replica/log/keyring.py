"""The keys of an encrypted log. The log names the valid keys, and a folder only supplies their bytes.

| a key is | if |
|---|---|
| *loaded* | its file was read. It stays in memory when the file is removed, so the replica can still be saved. |
| *valid*, and so *needed* | it is the log's first key, or that key has announced it. This is never undone. |

A replica announces a key only while its folder has this key and every valid key. Until then, it uses a valid one.
"""

import logging
import math
from pathlib import Path
from typing import Final, NamedTuple

from sharedlogkv.api.status import KeyRef, KeysStatus
from sharedlogkv.inputs.files import UnusableFile, read_file
from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.errors import EncryptionKeyMissing

logger = logging.getLogger(__name__)

POLL_SECONDS: Final = 1.0
SPREAD_SECONDS: Final = 120.0
"""If the file for new records gets another key, the other replicas get this time to load it too. Each kubelet updates
a mounted Secret at its own time, usually within 90 s."""


class KeyLabel(NamedTuple):
    """The public part of a key. The id identifies it, and the name is for people."""

    name: str
    id: str

    def __str__(self) -> str:
        return f"{self.name!r} (id {self.id})"


class Keyring:
    """The keys of one replica.

    Args:
        folder: has one file for each key, such as a mounted Secret. It may be missing.
        current_name: the file with the key for new records.

    Attributes:
        loaded: all keys in memory, by id.
        needed: the valid keys, by id. The log's first key comes first.
        refuted: the ids of keys that have records in the log, but are not valid (`encrypted/record_cipher.py`).
    """

    def __init__(self, folder: Path, current_name: str) -> None:
        self._folder = folder
        self._current_name = current_name
        self._configured: KeyLabel | None = None  # from the file `current_name`
        self._spread_at = -math.inf  # `_configured` is not announced before this time
        self._secrets: dict[str, bytes] = {}  # by id
        self._ids_in_folder: dict[str, str] = {}  # by name
        self._unusable: dict[str, str] = {}  # the reasons, by name
        self._folder_problem = ""
        self.loaded: dict[str, KeyLabel] = {}
        self.needed: dict[str, KeyLabel] = {}
        self.refuted: set[str] = set()

    async def run(self) -> None:
        """Read the folder regularly, until cancelled."""
        while True:
            await idle.sleep(POLL_SECONDS)
            self.load()

    def load(self) -> None:
        """Read the folder. A file without a key is only a problem once that key is needed."""
        self._ids_in_folder, self._unusable, self._folder_problem = {}, {}, ""
        try:
            paths = sorted(path for path in self._folder.iterdir() if path.is_file())
        except OSError as error:
            paths, self._folder_problem = [], f"{self._folder} can't be read: {error.strerror}"
        for path in paths:
            try:
                self._add(path.name, parse_key(read_file(path).data))
            except UnusableFile as error:
                self._unusable[path.name] = str(error)
            except ValueError as error:
                self._unusable[path.name] = f"{path} is no key: {error}"

    def _add(self, name: str, secret: bytes) -> None:
        key = KeyLabel(name, derive_key_id(secret))
        if key.id not in self.loaded:
            logger.info("loaded an encryption key", extra={"key": name, "id": key.id})
        self.loaded[key.id], self._secrets[key.id], self._ids_in_folder[name] = key, secret, key.id
        if name == self._current_name:
            if self._configured not in (None, key) and self.needed:
                self._spread_at = clock.monotonic() + SPREAD_SECONDS
            self._configured = key

    def _choose_current(self) -> KeyLabel | None:
        key = self._configured
        if key is None or key.id in self.needed:
            return key
        if key.id in self._ids_in_folder.values() and not self.has_last_copy and clock.monotonic() >= self._spread_at:
            return key
        return next((self.loaded[key_id] for key_id in reversed(self.needed) if key_id in self.loaded), None)

    def list_candidates(self) -> list[KeyLabel]:
        """Return the keys that may begin a log that has lost its beginning: the valid ones, and the folder's."""
        in_folder = set(self._ids_in_folder.values()) - self.refuted
        return [key for key in self.loaded.values() if key.id in self.needed or key.id in in_folder]

    def get_secret(self, key: KeyLabel) -> bytes:
        """Return the bytes of a loaded key."""
        return self._secrets[key.id]

    def require_current(self) -> KeyLabel:
        """Return the key for new records, once it is announced. Raises `EncryptionKeyMissing`."""
        current = self._choose_current()
        if current is None:
            raise EncryptionKeyMissing(
                f"new records need the key {self._current_name!r}, but {self._explain_absence(self._current_name)}; "
                "add this key, or choose another one"
            )
        return current

    def require(self, *keys: KeyLabel) -> None:
        """Note that `keys` are valid. Raises `EncryptionKeyMissing` unless all needed keys are loaded."""
        for key in keys:
            self.needed.setdefault(key.id, key)
        if self.missing_problem:
            raise EncryptionKeyMissing(self.missing_problem)

    @property
    def missing_problem(self) -> str:
        """The needed keys that are not loaded, and the remedy; empty if the replica can read the log."""
        missing = [key for key in self.needed.values() if key.id not in self.loaded]
        return f"{self._describe_missing(missing)}; add the original key under any name" if missing else ""

    @property
    def delay_problem(self) -> str:
        """The reason why a changed key is not used yet; empty unless it waits for `SPREAD_SECONDS`."""
        key = self._configured
        if key is None or key.id in self.needed or clock.monotonic() >= self._spread_at:
            return ""
        return f"the key {key} is new; it is used after {SPREAD_SECONDS:g} s, so that all replicas can load it first"

    @property
    def has_last_copy(self) -> bool:
        """True if a key of the log is in memory, but no longer in the folder. A new replica could not start."""
        return bool(self._list_removed())

    @property
    def problem(self) -> str:
        """The keys that are missing in memory or in the folder, and the remedy; empty if there are none."""
        if removed := self._list_removed():
            return (
                f"{self._describe_missing(removed)}; this replica has it in memory, but a new one could not start; "
                "restart no replica, and put the key back, or run `kubectl slkv rescue` with a new key"
            )
        if not self.missing_problem and self._configured and self._current_name not in self._ids_in_folder:
            return f"a new replica could not start, because {self._explain_absence(self._current_name)}"
        return self.missing_problem

    def describe(self) -> KeysStatus:
        """Return the `encryption` object of the `/status` document. Needed keys after the first one are sorted."""
        needed = [self.loaded.get(key.id, key) for key in self.needed.values()]
        current = self._choose_current()
        return KeysStatus(
            key=None if current is None else KeyRef(*current),
            loaded_keys=tuple(KeyRef(*key) for key in self.loaded.values()),
            needed_keys=tuple(KeyRef(*key) for key in needed[:1] + sorted(needed[1:])),
        )

    def _list_removed(self) -> list[KeyLabel]:
        present = self._ids_in_folder.values()
        return [key for key in self.loaded.values() if key.id in self.needed and key.id not in present]

    def _describe_missing(self, keys: list[KeyLabel]) -> str:
        return "; ".join(f"the topic needs the key {key}, but {self._explain_absence(key.name)}" for key in keys)

    def _explain_absence(self, name: str) -> str:
        if name in self._ids_in_folder:
            return f"{self._folder / name} is another key (id {self._ids_in_folder[name]})"
        return self._folder_problem or self._unusable.get(name) or f"{name!r} is not in {self._folder}"

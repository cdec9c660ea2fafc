"""Checks and keeps the keys that the reader of a source finds. The rules here hold for all formats."""

import collections
import re
from collections.abc import Callable
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.scope import Scope, as_folder
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count, shorten
from sharedlogkv.cli.transfer.spool import Spool

KEY_LIMIT_BYTES: Final = 4096
VALUE_LIMIT_BYTES: Final = 64 << 20
"""No store can be set to accept a larger value."""

_RESERVED: Final = re.compile(rb"\x00(?:[A-Z](?:[\s!-~]?|[\s!-~]{3,})|P[-+\s0-9]{2})")
"""The keys of the store's own records (docs/topic-format.md)."""
_SHOWN_REMARKS: Final = 5
_SHOWN_CHARACTERS: Final = 100


class BadSource(CommandFailed):
    """A source has a fault. `origin` names the file, and the line if it has lines."""

    def __init__(self, origin: str, problem: str) -> None:
        super().__init__(f"{origin}: {problem}", ExitStatus.USAGE)


def quote(name: bytes) -> str:
    """Return a key or a name for a message."""
    return f"'{shorten(format_visibly(name), _SHOWN_CHARACTERS)}'"


def check_size(value_bytes: int, origin: str) -> None:
    """Raise `BadSource` if no store accepts a value of this size."""
    if value_bytes > VALUE_LIMIT_BYTES:
        raise BadSource(origin, f"the value is too large: no store accepts more than {VALUE_LIMIT_BYTES >> 20} MiB")


class Remarks:
    """Collects notes about single keys. A file may cause thousands, so only the first few of each text are shown."""

    def __init__(self) -> None:
        self._remarks = collections.defaultdict[str, list[str]](list)
        self._remark_counts = collections.Counter[str]()

    def remark(self, origin: str, text: str) -> None:
        """Keep a note for the user. `text` must be constant, because only its first origins are shown."""
        self._remark_counts[text] += 1
        if len(self._remarks[text]) < _SHOWN_REMARKS:
            self._remarks[text].append(origin)

    def show_remarks(self) -> None:
        """Write the notes."""
        for text, origins in self._remarks.items():
            for origin in origins:
                streams.note(f"{origin}: {text}")
            if others := self._remark_counts[text] - len(origins):
                streams.note(f"and {format_count(others, 'other')}: {text}")


class Collector(Remarks):
    """Takes the names that begin with `from_prefix`, and replaces it with `prefix`.

    Args:
        prefix: the beginning of each key, as the user typed it.
        from_prefix: None if the user has named none. A reader of whole keys then sets it.
        keys: gets the keys.
        left_out: gets the keys that the source has, but does not give.
        advance: is told of each key.

    Attributes:
        is_secret: a reader sets it if no value may be shown.
        may_lack_keys: a reader sets it if the absence of a key proves nothing.
        faults: the number of names that are left out for their wrong content.
    """

    def __init__(
        self, prefix: bytes, from_prefix: bytes | None, keys: Spool, left_out: Spool, advance: Callable[[], None]
    ) -> None:
        super().__init__()
        self.prefix = as_folder(prefix)
        self.from_prefix = None if from_prefix is None else as_folder(from_prefix)
        self.is_secret = self.may_lack_keys = False
        self.faults = 0
        self._keys = keys
        self._left_out = left_out
        self._advance = advance
        self._typed_prefix = prefix
        self._typed_from_prefix = from_prefix or b""
        self._exact_matches: list[tuple[bytes, str]] = []  # the values and origins of the name `_typed_from_prefix`

    def keep_names(self) -> None:
        """Take the names that have the prefix already, as if the user had also given it as `from_prefix`."""
        self.from_prefix, self._typed_from_prefix = self.prefix, self._typed_prefix

    def add(self, name: bytes, value: bytes, origin: str) -> bool:
        """Keep a value, and return True, if the name is one to take.

        Raises:
            BadSource: every store would refuse the key, or the name has another value already.
        """
        self._advance()
        if (key := self._find_key(name)) is not None:
            self._keep(key, name, value, origin)
        elif name and name == self._typed_from_prefix:
            self._exact_matches.append((value, origin))
        return key is not None

    def _keep(self, key: bytes, name: bytes, value: bytes, origin: str) -> None:
        if not key:
            raise BadSource(origin, "the key is empty; give it a name, or import below a prefix")
        if len(key) > KEY_LIMIT_BYTES:
            raise BadSource(origin, f"the key {quote(key)} has {len(key):,} bytes; shorten it to {KEY_LIMIT_BYTES:,}")
        if _RESERVED.fullmatch(key):
            raise BadSource(origin, f"the key {quote(key)} is reserved for the store's own records; rename it")
        check_size(len(value), origin)
        if not self._keys.add(key, value, origin):
            first_value, first_origin = self._keys.get(key)
            if value != first_value:
                raise BadSource(origin, f"{quote(name)} has another value in {first_origin}; remove one of the two")

    def _find_key(self, name: bytes) -> bytes | None:
        from_prefix = self.from_prefix or b""
        return self.prefix + name[len(from_prefix) :] if name.startswith(from_prefix) else None

    def leave_out(
        self, name: bytes, origin: str, reason: str, *, with_children: bool = False, is_fault: bool = False
    ) -> None:
        """Tell the user that a name is not imported, and keep `--prune` from deleting its key.

        With `with_children`, that also holds for the names below `NAME/`. A fault lets the import end with status 4.
        """
        key, folder = self._find_key(name), self._find_key(name + b"/") if with_children else None
        if key is not None:
            self._left_out.add(key)
        if folder is not None:
            self._left_out.add(folder, b"children")
        if key is not None or folder is not None or name == self._typed_from_prefix:
            self.faults += is_fault
            self.remark(origin, f"left out, because {reason}")

    def finish(self) -> Scope:
        """Return the scope of the keys. It is one key if `from_prefix` is a whole name, with no names below it.

        As with `cp`, `prefix` is then the new key, or its folder if it ends with a slash.
        """
        if self._exact_matches and not self._keys and not self._left_out:
            is_folder = self._typed_prefix == self.prefix
            key = self.prefix + self._typed_from_prefix.rpartition(b"/")[2] if is_folder else self._typed_prefix
            for value, origin in self._exact_matches:
                self._keep(key, self._typed_from_prefix, value, origin)
            return Scope(key, is_prefix=False)
        if self._exact_matches:
            self.remark(quote(self._typed_from_prefix), "left out, because the prefix means the keys below it")
        return Scope(self.prefix, is_prefix=True)

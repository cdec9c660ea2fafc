"""The source of an import: its format is recognised, and all its keys are read and checked before any is written."""

import contextlib
import itertools
from argparse import Namespace
from collections.abc import Iterator

from sharedlogkv.cli.scope import as_folder
from sharedlogkv.cli.terminal.progress_bar import show_progress
from sharedlogkv.cli.transfer.collector import Collector
from sharedlogkv.cli.transfer.folders.reader import read_folder
from sharedlogkv.cli.transfer.spool import Spool, open_spool
from sharedlogkv.inputs.typed import parse_path


class Source:
    """The keys that an import is to write.

    Attributes:
        name: the source for a message.
        format: one of `IMPORT_FORMATS`.
        prefix: all keys begin with it. Compare and prune this prefix, and not the one that the user typed.
    """

    def __init__(self, name: str, format_name: str, prefix: bytes, keys: Spool, left_out: Spool) -> None:
        self.name = name
        self.format = format_name
        self.prefix = prefix
        self._keys = keys
        self._left_out = left_out

    @property
    def count(self) -> int:
        """The number of keys."""
        return len(self._keys)

    def read_items(self) -> Iterator[tuple[bytes, bytes]]:
        """Return the whole keys with their values, in the order of the keys. Each call begins anew."""
        return self._keys.read_items()

    def describe_origin(self, key: bytes) -> str:
        """Return the file, and perhaps the line, that one of the keys came from."""
        return self._keys.get(key)[1]

    def is_left_out(self, key: bytes) -> bool:
        """Return whether the source may have this key without giving it, as behind a link. Such a key is not pruned."""
        if not self._left_out:
            return False
        folders = (key[: at + 1] for at, byte in enumerate(key) if byte == ord("/"))
        return key in self._left_out or any(each in self._left_out and self._left_out.get(each)[0] for each in folders)


@contextlib.contextmanager
def open_source(arguments: Namespace, prefix: bytes, *, store_name: str = "") -> Iterator[Source]:
    """Read `arguments.source`, and yield its keys below `prefix`.

    Args:
        arguments: those of `slkv import`.
        prefix: as the user typed it; empty for all keys.
        store_name: the name of the store, if it is known. In a folder of backups, its own are preferred.

    Raises:
        CommandFailed: the source can't be read, or has a fault.
    """
    prefix = as_folder(prefix)
    with open_spool() as keys, open_spool() as left_out:
        with show_progress() as draw:
            counter = itertools.count(1)

            def advance() -> None:
                if draw is not None and (count := next(counter)) % 500 == 0:
                    draw(0, count)

            collector = Collector(prefix, keys, left_out, advance)
            read_folder(parse_path(arguments.source), collector)
        collector.show_remarks()
        yield Source(arguments.source, "folder", prefix, keys, left_out)

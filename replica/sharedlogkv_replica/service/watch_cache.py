"""Keeps the latest encoded events, so that a protocol encodes an event once for all watchers."""

from typing import Final, Generic, TypeAlias, TypeVar, final

CACHE_BYTES: Final = 4 << 20
_ENTRY_OVERHEAD_BYTES: Final = 300

Name: TypeAlias = tuple[object, ...]


class Encoded:
    """Base class of the entries. It is compiled, so its subclasses must be compiled too (setup.py).

    Attributes:
        size_bytes: memory that the entry keeps in use.
        users: number of watchers that are sending the entry. It stays in the cache while there is one.
    """

    __slots__ = ("size_bytes", "users")

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self.users = 0


_Entry = TypeVar("_Entry", bound=Encoded)


@final
class EncodedCache(Generic[_Entry]):
    """Entries by names that the protocol chooses. Beside the entries in use, it has about `CACHE_BYTES`."""

    def __init__(self) -> None:
        self._entries: dict[Name, _Entry] = {}
        self._added_bytes = 0  # since unused entries were last dropped

    def get(self, name: Name) -> _Entry | None:
        """Return the entry with this name, if there is one."""
        return self._entries.get(name)

    def add(self, name: Name, entry: _Entry) -> None:
        """Add an entry."""
        if self._added_bytes > CACHE_BYTES:
            self._drop_unused()
        self._entries[name] = entry
        self._added_bytes += _ENTRY_OVERHEAD_BYTES + entry.size_bytes

    def exchange(self, sent: _Entry | None, sending: _Entry | None) -> None:
        """Note that a watcher no longer uses the entry `sent`, and now uses `sending`."""
        if sending is not None:
            sending.users += 1
        if sent is not None:
            sent.users -= 1
            if not sent.users and sent.size_bytes > CACHE_BYTES:
                self._drop_unused()

    def _drop_unused(self) -> None:
        self._entries = {name: entry for name, entry in self._entries.items() if entry.users}
        self._added_bytes = 0

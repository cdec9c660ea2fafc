"""Numbers for the names of users, so that an entry of the map (`entries.py`) needs only two bytes for its user.

A name has its number while an entry uses it. So the table never has more names than the map has keys, however many
names have passed through the log. A number never leaves its map: the history and snapshots have the names.
"""

from typing import Final, final

NO_USER: Final = 0
MAX_USERS: Final = (1 << 16) - 1
"""While the entries use this many names, an entry with a further name gets `NO_USER`."""


@final
class UserTable:
    """The names that the entries of one map use. Its length is their number."""

    __slots__ = ("_free_numbers", "_names", "_numbers", "_uses")

    def __init__(self) -> None:
        self._names: Final = [b""]  # by number
        self._uses: Final = [0]  # by number
        self._numbers: Final[dict[bytes, int]] = {}
        self._free_numbers: Final[list[int]] = []

    def __len__(self) -> int:
        return len(self._numbers)

    def get(self, number: int) -> bytes:
        """Return the name with this number; empty for `NO_USER`."""
        return self._names[number]

    def hold(self, name: bytes) -> int:
        """Return the number of a name for one more entry. The empty name has `NO_USER`."""
        if not name:
            return NO_USER
        number = self._numbers.get(name)
        if number is None:
            return self._add(name) if len(self._numbers) < MAX_USERS else NO_USER
        self._uses[number] += 1
        return number

    def release(self, number: int) -> None:
        """Undo one `hold`."""
        if number == NO_USER:
            return
        uses = self._uses[number] - 1
        self._uses[number] = uses
        if uses == 0:
            del self._numbers[self._names[number]]
            self._names[number] = b""
            self._free_numbers.append(number)

    def _add(self, name: bytes) -> int:
        if not self._free_numbers:
            self._free_numbers.append(len(self._names))
            self._names.append(b"")
            self._uses.append(0)
        number = self._numbers[name] = self._free_numbers.pop()
        self._names[number], self._uses[number] = name, 1
        return number

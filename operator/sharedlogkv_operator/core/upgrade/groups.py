"""An index of stores by one property, so that a question about all stores needs no loop over them."""

from collections.abc import Hashable
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)


class Groups(Generic[T]):
    """The keys of stores, by a value. `members` has no empty group, and each group is in the order of arrival."""

    def __init__(self) -> None:
        self.members: dict[T, dict[str, None]] = {}
        self._values: dict[str, T] = {}

    def put(self, key: str, value: T | None) -> None:
        """Move the store into the group of this value. None removes it."""
        if self._values.get(key) == value:
            return
        if (former := self._values.pop(key, None)) is not None:
            del self.members[former][key]
            if not self.members[former]:
                del self.members[former]
        if value is not None:
            self._values[key] = value
            self.members.setdefault(value, {})[key] = None

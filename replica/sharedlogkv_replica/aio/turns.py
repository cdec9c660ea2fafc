"""A queue that serves tenants in turns, so that the long line of one tenant does not delay the others."""

from collections import OrderedDict
from collections.abc import Callable
from typing import Generic, TypeVar, final

T = TypeVar("T")


@final
class Turns(Generic[T]):
    """Items in a line for each tenant. An item is in the queue at most once. With one tenant, the order is FIFO."""

    __slots__ = ("_lines", "_tenants")

    def __init__(self) -> None:
        self._lines: OrderedDict[str, OrderedDict[T, None]] = OrderedDict()  # in the order of the turns; none is empty
        self._tenants: dict[T, str] = {}

    def __len__(self) -> int:
        return len(self._tenants)

    def __contains__(self, item: T) -> bool:
        return item in self._tenants

    def add(self, item: T, tenant: str) -> None:
        """Add `item` at the end of its tenant's line. An item that already waits keeps its place."""
        if item in self._tenants:
            return
        self._tenants[item] = tenant
        line = self._lines.get(tenant)
        if line is None:
            line = self._lines[tenant] = OrderedDict()
        line[item] = None

    def move_to_front(self, item: T) -> None:
        """Make a waiting item the next one."""
        tenant = self._tenants[item]
        self._lines[tenant].move_to_end(item, last=False)
        self._lines.move_to_end(tenant, last=False)

    def end_turn(self) -> None:
        """Let the other tenants go before the one whose turn it is. The queue must not be empty."""
        self._lines.move_to_end(next(iter(self._lines)))

    def first(self) -> T:
        """Return the item whose turn it is. The queue must not be empty."""
        return next(iter(next(iter(self._lines.values()))))

    def find_first(self, may_go: Callable[[str], bool]) -> T | None:
        """Return the next item of a tenant that `may_go`; None if there is none."""
        for tenant, line in self._lines.items():
            if may_go(tenant):
                return next(iter(line))
        return None

    def discard(self, item: T) -> bool:
        """Remove `item`, and end the turn of its tenant. Return whether the item was there."""
        tenant = self._tenants.pop(item, None)
        if tenant is None:
            return False
        line = self._lines[tenant]
        del line[item]
        if not line:
            del self._lines[tenant]
        elif len(self._lines) > 1:
            self._lines.move_to_end(tenant)
        return True

    def take_all(self) -> list[T]:
        """Remove all items, and return them line by line."""
        items = [item for line in self._lines.values() for item in line]
        self._lines.clear()
        self._tenants.clear()
        return items

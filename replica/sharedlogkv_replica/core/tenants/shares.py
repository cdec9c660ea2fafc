"""Shares: how much of a pool, such as the memory for watches, one tenant may hold. See ADR 30.

A *tenant* is a user who is not an admin of all keys. Admins and the caller of an open store have `NO_TENANT`, and only
the pool's own limit holds for them.

| part of the pool | size | who may take it |
|---|---|---|
| common | 90 % | everybody |
| guarded | 1/12 | a tenant that then holds no more than was free of this part |
| reserve | 1/64 | admins |

So a single busy tenant gets nearly the whole pool, and any number of small ones fit. After one tenant has taken all it
can, the next gets half of the guarded part, and the third a quarter. The rule needs no list of users. It is a variant
of the dynamic threshold of Choudhury and Hahne ("Dynamic queue length thresholds for shared-memory packet switches").
"""

from collections.abc import Callable
from typing import Final, final

NO_TENANT: Final = ""

_MIN_DIVIDED: Final = 4  # a smaller pool has only its common part


def _count_reserve(capacity: int) -> int:
    return 0 if capacity < _MIN_DIVIDED else (capacity + 63) // 64


def _count_common(capacity: int) -> int:
    return capacity if capacity < _MIN_DIVIDED else capacity - _count_reserve(capacity) - (capacity + 11) // 12


@final
class Pool:
    """The holdings of the tenants in one pool. Its owner enforces the limit of the total.

    Args:
        name: the content of the pool, for messages.
        find_capacity: returns the size of the pool, which may change at any time.

    Attributes:
        total: the sum of all holdings.
    """

    __slots__ = ("_held", "_largest", "find_capacity", "name", "total")

    def __init__(self, name: str, find_capacity: Callable[[], int]) -> None:
        self.name = name
        self.find_capacity = find_capacity
        self.total = 0
        self._held: dict[str, int] = {}
        self._largest = -1  # negative until it is needed

    def held_by(self, tenant: str) -> int:
        """Return the holding of a tenant."""
        return self._held.get(tenant, 0)

    def add(self, tenant: str, amount: int) -> None:
        """Add to the holding of a tenant. A negative amount gives back."""
        self.total += amount
        self._largest = -1
        held = self._held.pop(tenant, 0) + amount
        assert held >= 0, "a tenant gives back only what it holds"
        if held:
            self._held[tenant] = held

    def clear(self) -> None:
        """Give back all holdings."""
        self._held.clear()
        self.total, self._largest = 0, -1

    def allows(self, tenant: str, amount: int, used: int | None = None) -> bool:
        """Return whether the share of a tenant has room for `amount`. `used` replaces `total` if that lacks a part."""
        if not tenant:
            return True
        capacity, taken = self.find_capacity(), self.total if used is None else used
        if taken + amount <= _count_common(capacity):
            return True
        return self.held_by(tenant) + amount <= capacity - _count_reserve(capacity) - taken

    def discount(self, used: int) -> int:
        """Return `used` without what the largest holding has beyond the common part.

        In some pools, the last thing that a tenant takes may have any size. It must not shut the others out.
        """
        common = _count_common(self.find_capacity())
        if used <= common or self.total <= common:
            return used
        if self._largest < 0:
            self._largest = max([0, *[held for tenant, held in self._held.items() if tenant]])
        return used - max(0, min(self._largest, used) - common)

    def holds_much(self, tenant: str) -> bool:
        """Return whether a refusal is the tenant's own doing. Otherwise others have filled the pool."""
        return self.held_by(tenant) >= max(1, _count_reserve(self.find_capacity()))

    def explain_refusal(self, tenant: str) -> str:
        """Return the message for a tenant whose share has no room."""
        return f"the user {tenant!r} has used up its share of this replica's {self.name}; use less, or retry later"

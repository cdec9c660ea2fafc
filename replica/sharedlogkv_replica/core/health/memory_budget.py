"""The memory budget: decides from the measured memory of the replica what may still grow. See ADR 16.

The measurement covers everything, also buffers of libraries and memory that was freed but not given back. The *reserve*
is the last eighth of the limit, between 24 and 256 MiB. The less of it is free, the more has to give way:

| `Shortage` | free part of the reserve | in addition to the rows above |
|---|---|---|
| `NONE` | all | transfers may use the memory outside of the reserve |
| `MILD` | 3/4 or more | transfers get `MIN_TRANSFER_BYTES`; new connections are refused |
| `SEVERE` | 1/2 or more | connections are closed; the history shrinks |
| `CRITICAL` | 1/4 or more | the store and the idempotency keys stop growing; a replay gives up |
| `EXHAUSTED` | less | a large map that still grows is dropped |

A *transfer* is input or output of a connection that stays in memory, such as an incomplete body or an unread response.
Transfers can fill the reserve between two measurements. So they are also counted, byte by byte.
"""

import enum
from typing import Final, final

from sharedlogkv_replica.core.storage.store import NO_LIMIT

MIN_RESERVE_BYTES: Final = 24 << 20
MAX_RESERVE_BYTES: Final = 256 << 20
MAX_TRANSFER_BYTES: Final = 256 << 20
LARGE_BYTES: Final = 32 * 1024
"""A value, a request or a response of this size or more is large: it is long work, and is sent in such pieces."""

MIN_TRANSFER_BYTES: Final = 4 << 20
"""Room for transfers in any shortage, so that clients can still read and delete."""


class Shortage(enum.IntEnum):
    """How short of memory the replica is. The module's table has the meanings."""

    NONE = 0
    MILD = 1
    SEVERE = 2
    CRITICAL = 3
    EXHAUSTED = 4


def default_transfer_bytes(max_bytes: int) -> int:
    """Return the limit of all transfers for a store of up to `max_bytes`. It also holds without a memory limit."""
    return max(32 << 20, min(MAX_TRANSFER_BYTES, max_bytes // 4))


@final
class MemoryBudget:
    """The memory of one replica.

    Args:
        limit_bytes: the initial memory limit.
        max_transfer_bytes: limit of `transfer_bytes`, however much memory is free.

    Attributes:
        limit_bytes: memory that the process may use. A change applies from the next `update` on.
        used_bytes: memory of the process at the last measurement.
        shortage: the shortage at the last measurement.
        transfer_bytes: memory of the transfers. Connections add and subtract their own bytes.
        transfer_limit_bytes: from this size of the transfers on, new ones wait or are refused.
    """

    def __init__(self, limit_bytes: int = NO_LIMIT, *, max_transfer_bytes: int = MAX_TRANSFER_BYTES) -> None:
        self.limit_bytes = limit_bytes
        self.used_bytes = self.transfer_bytes = 0
        self.shortage = Shortage.NONE
        self.transfer_limit_bytes = max_transfer_bytes
        self._max_transfer_bytes = max_transfer_bytes
        self._users: dict[int, int] = {}  # number of connections that hold a shared part, by its `id`

    @property
    def _reserve_bytes(self) -> int:
        return max(MIN_RESERVE_BYTES, min(self.limit_bytes // 8, MAX_RESERVE_BYTES))

    @property
    def spare_bytes(self) -> int:
        """Free memory outside of the reserve. It is negative in a shortage."""
        return self.limit_bytes - self._reserve_bytes - self.used_bytes

    def update(self, used_bytes: int) -> None:
        """Apply a measurement of the process's memory."""
        self.used_bytes = used_bytes
        spare_bytes = self.spare_bytes
        used_quarters = -(4 * spare_bytes // self._reserve_bytes)  # of the reserve, rounded up
        self.shortage = Shortage(max(0, min(used_quarters, Shortage.EXHAUSTED.value)))
        affordable_bytes = max(MIN_TRANSFER_BYTES, self.transfer_bytes + spare_bytes)
        self.transfer_limit_bytes = min(self._max_transfer_bytes, affordable_bytes)

    def has_room(self) -> bool:
        """Return whether another transfer may begin."""
        return self.transfer_bytes < self.transfer_limit_bytes

    def is_overdrawn(self) -> bool:
        """Return whether transfers must end at once. Clients can send input without waiting for room."""
        return self.transfer_bytes > self.transfer_limit_bytes + 2 * MIN_TRANSFER_BYTES

    def hold(self, part: bytes) -> None:
        """Count an object that several connections may send. It counts once. The caller keeps it until `release`."""
        users = self._users.get(id(part), 0)
        self._users[id(part)] = users + 1
        if not users:
            self.transfer_bytes += len(part)

    def release(self, part: bytes) -> None:
        """Undo one call of `hold`."""
        users = self._users.pop(id(part)) - 1
        if users:
            self._users[id(part)] = users
        else:
            self.transfer_bytes -= len(part)

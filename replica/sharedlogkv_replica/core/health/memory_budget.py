"""The memory of a replica: the share of each part, and what may still grow after a measurement. See ADR 16.

`MemoryPlan` has the shares that are fixed at the start. `MemoryBudget` has those that follow a changed limit.

| part | share of the limit | at least | at most | in |
|---|---|---|---|---|
| the store | 1/2, or `--max-bytes` | | | plan |
| the history | 1/4, or `--history-bytes` | 8 MiB | 256 MiB, and 1/2 without `SERVING_PROCESS_BYTES` | plan |
| idempotency keys | 1/4 | 100,000 keys | 10 million keys | plan |
| each queue of writes | 1/32 | 4 MiB | 64 MiB | plan |
| the index of watched ranges | 1/16 | | 50,000 ranges | plan |
| transfers | 1/4 of the store's share | 32 MiB | 256 MiB | plan |
| watchers that share connections | 1/8 | | 256 MiB | budget |
| records that are held back | 1/16 | | 64 MiB | budget |
| a map that is kept in any shortage | 11/20 | | the limit without `REPLAY_PROCESS_BYTES` | budget |
| the *reserve* | 1/8 | 24 MiB | 256 MiB | budget |

The shares add up to more than the limit, because the parts are rarely full at the same time. So the memory is also
measured. The measurement covers everything, also buffers of libraries and memory that was freed but not given back. The
less of the reserve is free, the more has to give way:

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
from dataclasses import dataclass
from typing import Final, final

from sharedlogkv_replica.core.changes.feeds import INDEX_ENTRY_BYTES, MAX_INDEX_ENTRIES
from sharedlogkv_replica.core.changes.history import DEFAULT_LIMIT_BYTES
from sharedlogkv_replica.core.storage.store import NO_LIMIT
from sharedlogkv_replica.core.writes.idempotency import MAX_REQUESTS, REQUEST_BYTES

SERVING_PROCESS_BYTES: Final = 120 << 20
"""Memory of a replica with clients, beside its map and its history. The operator uses the same number."""
REPLAY_PROCESS_BYTES: Final = 96 << 20
"""The same during a replay, with the reader's queues and the least reserve. It is less, because no client is served."""

MIN_HISTORY_BYTES: Final = 8 << 20
MIN_REQUESTS: Final = 100_000
"""Idempotency keys that are remembered in any shortage. Clients send one with each deletion, too."""

MIN_RESERVE_BYTES: Final = 24 << 20
MAX_RESERVE_BYTES: Final = 256 << 20
MAX_TRANSFER_BYTES: Final = 256 << 20
LARGE_BYTES: Final = 32 * 1024
"""A value, a request or a response of this size or more is large: it is long work, and is sent in such pieces."""

MIN_TRANSFER_BYTES: Final = 4 << 20
"""Room for transfers in any shortage, so that clients can still read and delete."""


class Shortage(enum.IntEnum):
    """How short of memory the replica is. The module's second table has the meanings."""

    NONE = 0
    MILD = 1
    SEVERE = 2
    CRITICAL = 3
    EXHAUSTED = 4


@final
@dataclass(frozen=True)
class MemoryPlan:
    """The shares that are fixed at the start of a replica. The module's first table describes them.

    Attributes:
        limit_bytes: the memory limit at the start.
        requests: number of idempotency keys.
        watched_ranges: number of ranges in the index.
        transfer_bytes: limit of all transfers. It also holds without a memory limit.
    """

    limit_bytes: int
    store_bytes: int
    history_bytes: int
    requests: int
    write_queue_bytes: int
    watched_ranges: int
    transfer_bytes: int


def plan_memory(limit_bytes: int, *, store_bytes: int | None = None, history_bytes: int | None = None) -> MemoryPlan:
    """Return the shares of a replica with this memory limit. A size that is given replaces its share."""
    store_bytes = store_bytes or limit_bytes // 2
    most_history_bytes = min(DEFAULT_LIMIT_BYTES, limit_bytes // 2 - SERVING_PROCESS_BYTES)
    return MemoryPlan(
        limit_bytes=limit_bytes,
        store_bytes=store_bytes,
        history_bytes=history_bytes or _clamp(limit_bytes // 4, MIN_HISTORY_BYTES, most_history_bytes),
        requests=_clamp(limit_bytes // 4 // REQUEST_BYTES, MIN_REQUESTS, MAX_REQUESTS),
        write_queue_bytes=_clamp(limit_bytes // 32, 4 << 20, 64 << 20),
        watched_ranges=min(limit_bytes // 16 // INDEX_ENTRY_BYTES, MAX_INDEX_ENTRIES),
        transfer_bytes=_clamp(store_bytes // 4, 32 << 20, MAX_TRANSFER_BYTES),
    )


def _clamp(share: int, least: int, most: int) -> int:
    return max(least, min(share, most))


@final
class MemoryBudget:
    """The memory of one replica.

    Args:
        limit_bytes: the initial memory limit.
        max_transfer_bytes: limit of `transfer_bytes`, however much memory is free.

    Attributes:
        limit_bytes: memory that the process may use. A change applies from the next `update` on.
        max_transfer_bytes: the same holds for a change of this limit.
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
        self.max_transfer_bytes = max_transfer_bytes
        self._users: dict[int, int] = {}  # number of connections that hold a shared part, by its `id`

    @property
    def _reserve_bytes(self) -> int:
        return _clamp(self.limit_bytes // 8, MIN_RESERVE_BYTES, MAX_RESERVE_BYTES)

    @property
    def watchers_bytes(self) -> int:
        """Limit of the watchers that share their connections. It is small in a shortage."""
        return MIN_TRANSFER_BYTES if self.shortage else min(self.limit_bytes // 8, 256 << 20)

    @property
    def held_bytes(self) -> int:
        """Limit of the records that the follower holds back."""
        return min(self.limit_bytes // 16, 64 << 20)

    @property
    def usual_map_bytes(self) -> int:
        """Size of the largest map that is kept in any shortage. It is a little more than a full store by default."""
        return min(self.limit_bytes * 11 // 20, self.limit_bytes - REPLAY_PROCESS_BYTES)

    @property
    def spare_bytes(self) -> int:
        """Free memory outside of the reserve. It is negative in a shortage."""
        return self.limit_bytes - self._reserve_bytes - self.used_bytes

    def count_affordable(self, count: int, each_bytes: int) -> int:
        """Return how many things of this size fit without a shortage, if `count` of them are in memory now."""
        return count + self.spare_bytes // each_bytes

    def update(self, used_bytes: int) -> None:
        """Apply a measurement of the process's memory."""
        self.used_bytes = used_bytes
        spare_bytes = self.spare_bytes
        used_quarters = -(4 * spare_bytes // self._reserve_bytes)  # of the reserve, rounded up
        self.shortage = Shortage(max(0, min(used_quarters, Shortage.EXHAUSTED.value)))
        affordable_bytes = max(MIN_TRANSFER_BYTES, self.transfer_bytes + spare_bytes)
        self.transfer_limit_bytes = min(self.max_transfer_bytes, affordable_bytes)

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

"""The locks by which the plans of `slkv import` and `slkv undo` exclude each other (ADR 55).

A lock covers ranges of keys, and hinders only other locks. It exists only in the leader's memory, for one term. So it
takes no room in the store, and no list, watch or backup shows it.

Each write of a plan names its lock, and is refused unless the lock is still held. So a lock may end at any moment.
"""

from dataclasses import dataclass
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.writes.transactions import LockRequest

LOCK_SECONDS: Final = 10.0
"""A lock ends after this time without a request that names it."""

MAX_HELD_BY_USER: Final = 100
MAX_REMEMBERED: Final = 500
"""Number of ended locks that keep the revision of their last write."""


@dataclass(slots=True)
class _Lock:
    ranges: tuple[KeyRange, ...]
    deadline: float
    written_at: int = 0

    def overlaps(self, ranges: tuple[KeyRange, ...]) -> bool:
        return any(
            (end is None or own_start < end) and (own_end is None or start < own_end)
            for start, end in ranges
            for own_start, own_end in self.ranges
        )


@final
class PlanLocks:
    """The locks of a term that has begun at `revision`. Each user has its own ids. Times are monotonic seconds."""

    def __init__(self, revision: int) -> None:
        self._locks: dict[tuple[str, str], _Lock] = {}
        self._forgotten_through = revision  # up to this revision, any plan may have written

    def apply(self, user: str, request: LockRequest, now: float) -> bool:
        """Take, extend or release a lock. Return False if another lock prevents this, or if the lock has ended."""
        lock = self._locks.get((user, request.id))
        if lock is not None and lock.deadline > now:
            lock.deadline = now if request.releases else now + LOCK_SECONDS
            return True
        if lock is not None or request.ranges is None:
            return request.releases
        holders = [(owner, each) for (owner, _), each in self._locks.items() if each.deadline > now]
        is_at_limit = sum(owner == user for owner, _ in holders) >= MAX_HELD_BY_USER
        if is_at_limit or any(each.overlaps(request.ranges) for _, each in holders):
            return False
        self._forget_oldest(now)
        self._locks[user, request.id] = _Lock(request.ranges, now + LOCK_SECONDS)
        return True

    def note_write(self, user: str, request: LockRequest, revision: int) -> None:
        """Note that the holder of a lock has written a revision."""
        self._locks[user, request.id].written_at = revision

    def find_last_revision(self, ranges: tuple[KeyRange, ...]) -> int:
        """Return a revision after which no plan has written to these ranges."""
        revisions = [each.written_at for each in self._locks.values() if each.overlaps(ranges)]
        return max([self._forgotten_through, *revisions])

    def _forget_oldest(self, now: float) -> None:
        ended = [name for name, each in self._locks.items() if each.deadline <= now]
        for name in ended[:-MAX_REMEMBERED]:
            self._forgotten_through = max(self._forgotten_through, self._locks.pop(name).written_at)

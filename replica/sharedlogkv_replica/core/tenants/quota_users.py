"""Decides which quotas give a user room for keys, and which pay for its leases.

**Keys.** A listed quota binds everybody. Default quotas follow from rights, and a right must only add room. So a role
without users binds nobody, and a key needs room in just one of the quotas that are *open* to its writer:

| the writer | the open quotas, of those for which the key counts |
|---|---|
| *owns* a quota with the key: has a right on exactly its range | this quota, and the quotas within it |
| may write all keys, as an admin | all; but a default quota that leaves out others does not bind this writer |
| any other user of the access file | no default quota binds this writer |

A user of the access file owns no default quota within a listed one, because the listed quota has given it room before.

**Leases.** If a user may write only keys with a quota, one of these quotas pays for each new lease. The lease's record
names it, so no change of users or roles moves a lease to another tenant, or frees its room. Restored leases, and those
from before the quota, name none. Each replica *places* them by the rights of their users.
"""

from collections.abc import Callable, Container, Sequence
from typing import Final, final

from sharedlogkv_replica.core.tenants.quotas import ALL_KEYS, LEASE_OVERHEAD_BYTES, Quota, QuotaRange, Quotas, Segment


@final
class QuotaUsers:
    """The relation of the users to the quotas of one map."""

    def __init__(self, quotas: Quotas) -> None:
        self._quotas: Final = quotas
        self._find_writable: Callable[[str], Sequence[QuotaRange]] = lambda _: ()
        self._file_users: Container[str] = ()
        self._writable: dict[str, dict[QuotaRange, None]] = {}  # results of `_find_writable`
        self._payers: dict[str, list[Quota]] = {}  # results of `_find_payers`
        # The leases that name no quota, by their users:
        self._placed: dict[str, list[str]] = {}  # the id of a quota for each
        self._unplaced: dict[str, int] = {}
        self._users_to_place: set[str] = set()

    def set_writers(
        self, find_writable: Callable[[str], Sequence[QuotaRange]], file_users: Container[str] = ()
    ) -> None:
        """Set the function that returns the ranges that a user may write, and the names in the access file.

        Call this again after each change of rights or quotas.
        """
        self._find_writable, self._file_users = find_writable, file_users
        self._writable, self._payers = {}, {}

    def find_open(self, user: str, segment: Segment) -> list[Quota]:
        """Return the quotas in `segment` that are open to a user. The list is empty if no default quota binds it."""
        quotas = [quota for quota in segment.quotas if not quota.is_unused]
        if own := self._find_own(user, segment):
            return [quota for quota in quotas if any(each.contains(quota.start, quota.end) for each in own)]
        if user in self._file_users and ALL_KEYS not in self._writable_of(user):
            return []
        return quotas if all(each.is_default and not self._quotas.leaves_out_keys(each) for each in quotas) else []

    def choose_payer(self, user: str, key: bytes | None, planned: dict[Quota, int]) -> str:
        """Return the id of the quota for a user's new lease, which may be for one key; "" if no quota pays.

        `planned` has the numbers of the leases that the map lacks so far.
        """
        payers = self._payers_of(user)
        if len(payers) > 1 and key is not None:
            payers = [quota for quota in self._quotas.segment_of(key).covering if quota in payers] or payers
        rooms = [_count_room(quota) - planned.get(quota, 0) for quota in payers]
        return payers[rooms.index(max(rooms))].id if payers else ""

    def find_placed(self, user: str, ended: int) -> str:
        """Return the id of the quota that `remove_lease(user, "")` frees after `ended` such calls; "" if none."""
        placed, index = self._placed.get(user, []), ended - self._unplaced.get(user, 0)
        return placed[-1 - index] if 0 <= index < len(placed) else ""

    def add_lease(self, user: str, quota_id: str) -> None:
        """Note that the map has got a lease."""
        if quota_id:
            self._quotas.add_leases(quota_id, 1)
        else:
            self._unplaced[user] = self._unplaced.get(user, 0) + 1
            self._users_to_place.add(user)

    def remove_lease(self, user: str, quota_id: str) -> None:
        """Note that a lease of the map has ended."""
        if quota_id:
            self._quotas.add_leases(quota_id, -1)
        elif user not in self._unplaced:
            self._quotas.add_leases(self._placed[user].pop(), -1)
            if not self._placed[user]:
                del self._placed[user]
        elif self._unplaced[user] > 1:
            self._unplaced[user] -= 1
        else:
            del self._unplaced[user]
            self._users_to_place.discard(user)

    def retry_unplaced(self) -> None:
        """Let `place_leases` look again at the leases for which it has found no quota."""
        self._users_to_place.update(self._unplaced)

    def place_leases(self) -> None:
        """Find quotas for the new leases that name none. The map must have all users and roles."""
        if not self._users_to_place:
            return
        # Users with fewer choices go first, so that the others leave them their room.
        for choices, user in sorted([(len(self._payers_of(each)), each) for each in self._users_to_place]):
            for _ in range(self._unplaced.pop(user) if choices else 0):
                quota_id = self.choose_payer(user, None, {})
                self._placed.setdefault(user, []).append(quota_id)
                self._quotas.add_leases(quota_id, 1)
        self._users_to_place.clear()

    def clear(self) -> None:
        """Forget all leases."""
        self._placed, self._unplaced, self._users_to_place = {}, {}, set()

    def _writable_of(self, user: str) -> dict[QuotaRange, None]:
        if user not in self._writable:
            self._writable[user] = dict.fromkeys(self._find_writable(user))
        return self._writable[user]

    def _find_own(self, user: str, segment: Segment) -> list[Quota]:
        writable = self._writable_of(user)
        own = [quota for quota in segment.covering if not quota.is_unused and (quota.start, quota.end) in writable]
        if user not in self._file_users:
            return own
        return [quota for quota in own if not (quota.is_default and self._is_within_listed(quota))]

    def _is_within_listed(self, quota: Quota) -> bool:
        return any(not outer.is_default for outer in self._quotas.around(quota))

    def _payers_of(self, user: str) -> list[Quota]:
        if user not in self._payers:
            self._payers[user] = self._find_payers(user)
        return self._payers[user]

    def _find_payers(self, user: str) -> list[Quota]:
        """Return the narrowest quotas that cover the ranges of a user; none if it may write a key without a quota."""
        payers: dict[Quota, None] = {}
        for start, end in self._writable_of(user):
            rest: bytes | None = start
            while rest is not None and (end is None or rest < end):
                segment = self._quotas.segment_of(rest)
                listed = [quota for quota in segment.quotas if not quota.is_default]
                quotas = self._find_own(user, segment) or listed
                if not quotas:
                    return []
                whole = [quota for quota in quotas if quota.contains(rest, end)]
                payer = whole[0] if whole else quotas[-1]
                payers[payer], rest = None, payer.end
        return list(payers)


def _count_room(quota: Quota) -> int:
    """Return the number of further leases that fit a quota without its reserve. It can be negative."""
    return max(0, quota.max_bytes - quota.measure(0, 0)) // LEASE_OVERHEAD_BYTES - quota.lease_count

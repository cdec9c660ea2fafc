"""Gives the map its quotas, and counts the keys of new ones as long work.

| source | range | limit |
|---|---|---|
| `quotas` of the access file | the prefix | its `maxBytes` |
| a role from etcd's API, except `root` | each other range that it may write, unless it has all keys | the default |

A change of a role touches only the ranges that the role has gained or lost.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from sharedlogkv_replica.aio.long_work import WorkQueue
from sharedlogkv_replica.core.access.access_policy import OPEN_POLICY, AccessPolicy
from sharedlogkv_replica.core.access.accounts import ROOT, AccountChanges
from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.replication.state.applied_state import AppliedState

_ALL_KEYS: Final = b"", None


class QuotaKeeper:
    """Keeps the quotas of one map as the access file and the roles demand."""

    def __init__(self, state: AppliedState) -> None:
        self._state = state
        self._store = state.store
        self._accounts = state.accounts
        self._policy = OPEN_POLICY
        self._callers: dict[str, Caller] = {}  # of the access file, by name
        self._listed: dict[KeyRange, int] = {}
        self._role_ranges: dict[str, set[KeyRange]] = {}
        self._role_counts: dict[KeyRange, int] = {}  # number of the roles that have each range
        self._work = WorkQueue()
        state.account_listeners.append(self._follow_accounts)

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply the quotas of an access file at once."""
        callers = (*policy.by_token_hash.values(), *policy.by_common_name.values(), *policy.by_subject.values())
        self._callers = {caller.name: caller for caller in (*callers, policy.anonymous) if caller is not None}
        listed = {(prefix, prefix_end(prefix)): max_bytes for prefix, max_bytes in policy.quotas.items()}
        changed = [keys for keys in self._listed | listed if self._listed.get(keys) != listed.get(keys)]
        if policy.default_quota_bytes != self._policy.default_quota_bytes:
            changed += self._role_counts
        self._policy, self._listed = policy, listed
        self._store.quota_users.retry_unplaced()
        self._update(changed)

    def _follow_accounts(self, changes: AccountChanges) -> None:
        changed = [keys for name in sorted(changes.roles - {ROOT}) for keys in self._follow_role(name)]
        self._update(changed if self._policy.default_quota_bytes else ())

    def _follow_role(self, name: str) -> set[KeyRange]:
        """Note the present ranges of a role, and return those that it has gained or lost."""
        old, new = self._role_ranges.pop(name, set()), set(self._list_ranges(name)) - {_ALL_KEYS}
        if new:
            self._role_ranges[name] = new
        for keys in old ^ new:
            if count := self._role_counts.pop(keys, 0) + (1 if keys in new else -1):
                self._role_counts[keys] = count
        return old ^ new

    def _update(self, changed: Iterable[KeyRange]) -> None:
        store, default_bytes = self._store, self._policy.default_quota_bytes
        limits = {keys: self._listed.get(keys, default_bytes if keys in self._role_counts else 0) for keys in changed}
        store.quotas.set_limits(limits, {keys for keys in limits if keys not in self._listed})
        store.quota_users.set_writers(self._find_writable)
        if limits:
            self._count()
        if store.quotas.all and self._state.has_map and not self._state.is_restoring:
            store.quota_users.place_leases()

    def _list_ranges(self, role_name: str) -> list[KeyRange]:
        if role_name == ROOT:
            return [_ALL_KEYS]
        role = self._accounts.roles.get(role_name)
        ranges = () if role is None else role.ranges(Action.WRITE)
        return [(start, end) for start, end in ranges if end is None or start < end]

    def _find_writable(self, name: str) -> Sequence[KeyRange]:
        if name in self._callers:
            return allowed_ranges(self._callers[name], Action.WRITE, *_ALL_KEYS)
        user = self._accounts.users.get(name)
        ranges = [] if user is None else [keys for role in user.roles for keys in self._list_ranges(role)]
        return [_ALL_KEYS] if _ALL_KEYS in ranges else ranges

    def _count(self) -> None:
        if self._store.count_quotas_slice():
            self._work.add(self._count)

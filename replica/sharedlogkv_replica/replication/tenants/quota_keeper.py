"""Gives the map its quotas, and counts the keys of new ones as long work.

| source | range | limit |
|---|---|---|
| `quotas` of the access file | the prefix | its `maxBytes` |
| a role from etcd's API, except `root` | each other range that it may write, unless it has all keys | the default |

A change of a role touches only the ranges that the role has gained or lost.
"""

from collections.abc import Sequence

from sharedlogkv_replica.aio.long_work import WorkQueue
from sharedlogkv_replica.core.access.access_policy import OPEN_POLICY, AccessPolicy
from sharedlogkv_replica.core.access.accounts import ROOT, AccountChanges
from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.tenants.quotas import ALL_KEYS
from sharedlogkv_replica.replication.state.applied_state import AppliedState


class _RoleRanges:
    """The writable ranges of some roles. `counts` has the number of the roles for each range."""

    def __init__(self) -> None:
        self.counts: dict[KeyRange, int] = {}
        self._by_role: dict[str, set[KeyRange]] = {}

    def replace(self, role: str, ranges: set[KeyRange]) -> set[KeyRange]:
        """Note the present ranges of a role, and return those that it has gained or lost."""
        changed = self._by_role.pop(role, set()) ^ ranges
        if ranges:
            self._by_role[role] = ranges
        for keys in changed:
            if count := self.counts.pop(keys, 0) + (1 if keys in ranges else -1):
                self.counts[keys] = count
        return changed


class QuotaKeeper:
    """Keeps the quotas of one map as the access file and the roles demand."""

    def __init__(self, state: AppliedState) -> None:
        self._state = state
        self._store = state.store
        self._accounts = state.accounts
        self._policy = OPEN_POLICY
        self._callers: dict[str, Caller] = {}  # of the access file, by name
        self._listed: dict[KeyRange, int] = {}
        self._of_roles, self._of_used_roles = _RoleRanges(), _RoleRanges()
        self._user_roles: dict[str, tuple[str, ...]] = {}
        self._work = WorkQueue()
        state.account_listeners.append(self._follow_accounts)

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply the quotas of an access file at once."""
        callers = (*policy.by_token_hash.values(), *policy.by_common_name.values(), *policy.by_subject.values())
        self._callers = {caller.name: caller for caller in (*callers, policy.anonymous) if caller is not None}
        listed = {(prefix, prefix_end(prefix)): max_bytes for prefix, max_bytes in policy.quotas.items()}
        changed = [keys for keys in self._listed | listed if self._listed.get(keys) != listed.get(keys)]
        if policy.default_quota_bytes != self._policy.default_quota_bytes:
            changed += self._of_roles.counts
        self._policy, self._listed = policy, listed
        self._store.quota_users.retry_unplaced()
        self._update(changed)

    def _follow_accounts(self, changes: AccountChanges) -> None:
        roles = set(changes.roles)
        for name in changes.users:
            old = self._user_roles.pop(name, ())
            if name in self._accounts.users:
                self._user_roles[name] = self._accounts.users[name].roles
            roles |= {*old} ^ {*self._user_roles.get(name, ())}
        changed: list[KeyRange] = []
        for name in sorted(roles):
            ranges = set(self._list_ranges(name)) - {ALL_KEYS}
            changed += self._of_roles.replace(name, ranges)
            changed += self._of_used_roles.replace(name, ranges if self._accounts.members.get(name) else set())
        self._update(changed if self._policy.default_quota_bytes else ())

    def _update(self, changed: Sequence[KeyRange]) -> None:
        store = self._store
        defaults = {keys for keys in changed if keys in self._of_roles.counts and keys not in self._listed}
        limits = {
            keys: self._policy.default_quota_bytes if keys in defaults else self._listed.get(keys, 0)
            for keys in changed
        }
        store.quotas.set_limits(limits, defaults, {keys for keys in defaults if keys not in self._of_used_roles.counts})
        store.quota_users.set_writers(self._find_writable, self._callers)
        if limits:
            self._count()
        if store.quotas.all and self._state.has_map and not self._state.is_restoring:
            store.quota_users.place_leases()

    def _list_ranges(self, role_name: str) -> list[KeyRange]:
        if role_name == ROOT:
            return [ALL_KEYS]
        role = self._accounts.roles.get(role_name)
        ranges = () if role is None else role.ranges(Action.WRITE)
        return [(start, end) for start, end in ranges if end is None or start < end]

    def _find_writable(self, name: str) -> Sequence[KeyRange]:
        if name in self._callers:
            return allowed_ranges(self._callers[name], Action.WRITE, *ALL_KEYS)
        user = self._accounts.users.get(name)
        ranges = [] if user is None else [keys for role in user.roles for keys in self._list_ranges(role)]
        return [ALL_KEYS] if ALL_KEYS in ranges else ranges

    def _count(self) -> None:
        if self._store.count_quotas_slice():
            self._work.add(self._count)

"""Gives the map its quotas, and counts the keys of new ones as long work.

| source | range | limit |
|---|---|---|
| `quotas` of the access file | the prefix | its `maxBytes` |
| a role from etcd's API, except `root` | each other range that it may write, unless it has all keys | the default |
"""

from collections.abc import Sequence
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
        self._store = state.store
        self._accounts = state.accounts
        self._policy = OPEN_POLICY
        self._callers: dict[str, Caller] = {}  # of the access file, by name
        self._work = WorkQueue()
        state.account_listeners.append(self._follow_accounts)

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply the quotas of an access file at once."""
        callers = (*policy.by_token_hash.values(), *policy.by_common_name.values(), *policy.by_subject.values())
        self._callers = {caller.name: caller for caller in (*callers, policy.anonymous) if caller is not None}
        self._policy = policy
        self._store.quotas.set_writers(self._find_writable)
        self._update_limits()

    def _follow_accounts(self, changes: AccountChanges) -> None:
        self._store.quotas.set_writers(self._find_writable)
        if changes.roles and self._policy.default_quota_bytes:
            self._update_limits()

    def _update_limits(self) -> None:
        default_bytes = self._policy.default_quota_bytes
        limits = dict.fromkeys(self._list_role_ranges(), default_bytes) if default_bytes else {}
        limits |= {(prefix, prefix_end(prefix)): max_bytes for prefix, max_bytes in self._policy.quotas.items()}
        self._store.quotas.set_limits(limits)
        self._count()

    def _list_role_ranges(self) -> list[KeyRange]:
        roles = (role for name, role in self._accounts.roles.items() if name != ROOT)
        ranges = (keys for role in roles for keys in role.ranges(Action.WRITE) if keys != _ALL_KEYS)
        return [(start, end) for start, end in ranges if end is None or start < end]

    def _find_writable(self, user: str) -> Sequence[KeyRange]:
        caller = self._callers.get(user)
        if caller is None and user in self._accounts.users:
            caller = self._accounts.build_caller(user)
        return () if caller is None else allowed_ranges(caller, Action.WRITE, *_ALL_KEYS)

    def _count(self) -> None:
        if self._store.count_quotas_slice():
            self._work.add(self._count)

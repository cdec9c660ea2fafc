"""Gives the map its quotas, and counts the keys of new ones as long work."""

from collections.abc import Sequence

from sharedlogkv_replica.aio.long_work import WorkQueue
from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.replication.state.applied_state import AppliedState


class QuotaKeeper:
    """Keeps the quotas of one map as the access file demands."""

    def __init__(self, state: AppliedState) -> None:
        self._store = state.store
        self._callers: dict[str, Caller] = {}  # of the access file, by name
        self._work = WorkQueue()

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply the quotas of an access file at once."""
        callers = (*policy.by_token_hash.values(), *policy.by_common_name.values(), *policy.by_subject.values())
        self._callers = {caller.name: caller for caller in (*callers, policy.anonymous) if caller is not None}
        limits = {(prefix, prefix_end(prefix)): max_bytes for prefix, max_bytes in policy.quotas.items()}
        self._store.quotas.set_limits(limits)
        self._store.quotas.set_writers(self._find_writable)
        self._count()

    def _find_writable(self, user: str) -> Sequence[KeyRange]:
        caller = self._callers.get(user)
        return () if caller is None else allowed_ranges(caller, Action.WRITE, b"", None)

    def _count(self) -> None:
        if self._store.count_quotas_slice():
            self._work.add(self._count)

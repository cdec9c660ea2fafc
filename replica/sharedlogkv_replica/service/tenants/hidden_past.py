"""Hides the past of a prefix from its next tenant (`core/tenants/history_starts.py`).

Nothing is hidden from a caller who may read all keys, so admins and backups keep the whole past.

| request of another caller | result |
|---|---|
| a read, a page or a watch from before the start | `HistoryGone`, which is "compacted" in etcd's API |
| a watch from `oldest` | begins at the start |
| a scan of the log | leaves out the hidden changes (`core/past/`) |
| any read while the map is below the start | `NotReady`, because the map still has the former tenant's keys |
| a repetition of a write from before the start | `RequestIdReused`, so that it confirms no guess of a value |
"""

from typing import final

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges, is_allowed, key_end
from sharedlogkv_replica.core.tenants.history_starts import NO_STARTS, HistoryStarts
from sharedlogkv_replica.core.writes.branch_rules import exclusive_end, list_parts
from sharedlogkv_replica.core.writes.branches import Branch, Range, Update
from sharedlogkv_replica.core.writes.transactions import Delete, Put, Transaction
from sharedlogkv_replica.errors import HistoryGone, NotReady
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.state import StoreState


@final
class HiddenPast:
    """Checks admitted calls by the present policy. Only the readable parts of a range count."""

    def __init__(self, state: StoreState, policy: AccessPolicy) -> None:
        self._state = state
        self._starts = HistoryStarts(policy.history_starts)

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply `policy` from the next request on."""
        self._starts = HistoryStarts(policy.history_starts)

    @property
    def is_map_behind(self) -> bool:
        """True if even the present keys of some prefix are hidden."""
        return self._starts.newest > 0 and self._state.revision < self._starts.newest

    def select_starts(self, caller: Caller) -> HistoryStarts:
        """Return the starts that hold for `caller`."""
        return NO_STARTS if is_allowed(caller, Action.READ, b"", None) else self._starts

    def find_start(self, call: Call, key_range: KeyRange) -> int:
        """Return the oldest revision at which the caller may see a range. Raises `NotReady` if the map is below it."""
        if not self._starts.newest:
            return 0
        caller = call.require_caller()
        starts, revision = self.select_starts(caller), 0
        for start, end in allowed_ranges(caller, Action.READ, *key_range):
            revision = max(revision, starts.find_for_range(start, end))
        if revision > self._state.revision:
            raise NotReady(
                f"historyStarts hides these keys before revision {revision}, and this replica is at "
                f"{self._state.revision}; retry, or have the entry corrected if the store has no such revision"
            )
        return revision

    def require_visible(self, call: Call, key_range: KeyRange, revision: int) -> None:
        """Raise `HistoryGone` or `NotReady` if the state of a range at `revision` is hidden."""
        if revision < self._starts.newest and revision < (start := self.find_start(call, key_range)):
            raise HistoryGone(revision, start)

    def require_present_key(self, call: Call, key: bytes) -> None:
        """Like `require_visible`, for one key of the map."""
        if self.is_map_behind:
            self.require_visible(call, (key, key_end(key)), self._state.revision)

    def require_branch(self, call: Call, branch: Branch) -> None:
        """Like `require_visible`, for the compares and ranges of both lists."""
        if not self._starts.newest:
            return
        for part in list_parts(branch):
            if not isinstance(part, Update):
                revision: int = self._state.revision
                if isinstance(part, Range) and part.revision > 0:
                    revision = part.revision
                self.require_visible(call, (part.key, exclusive_end(part.key, part.end)), revision)

    def hides_write(self, caller: Caller, transaction: Transaction, revision: int) -> bool:
        """Return whether a transaction that ended at `revision` has written to a hidden past.

        The start itself does not count: the next tenant's first request has this revision if it changes nothing.
        """
        starts = self.select_starts(caller)
        keys = [each.key for each in transaction.then + transaction.otherwise if isinstance(each, (Put, Delete))]
        return any(revision < starts.find_for_key(key) <= self._state.revision for key in keys)

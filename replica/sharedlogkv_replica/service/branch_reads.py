"""Ranges and transactions of etcd's API that only read. They run at the replica that has received them.

    `check` -> `begin` -> (the wait ends) -> `Reads.finish` -> `read_at_once` -> `read_slice`, as often as needed

Whenever the rules or the credentials have changed in between, the rights are checked again.
"""

import asyncio
from typing import final

from sharedlogkv_replica.core.access.authorization import Action, key_end
from sharedlogkv_replica.core.reads.ranges import read_key
from sharedlogkv_replica.core.reads.readers import ITEM_MEMORY_BYTES, BranchReader
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.writes.branch_rules import exclusive_end, list_parts
from sharedlogkv_replica.core.writes.branches import ONE_KEY, Branch, Range, SortTarget, Update
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.past import refuse_doubted_ranges
from sharedlogkv_replica.service.reads import Reads
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.tenants.shares import tenant_of
from sharedlogkv_replica.service.transaction_rights import require_branch_rights


@final
class BranchReads:
    """Checks a read-only branch, and creates its `BranchRead`. All these reads share the attributes."""

    def __init__(self, replica: Replica, state: StoreState, guard: Guard, hidden: HiddenPast, reads: Reads) -> None:
        self.replica = replica
        self.store = replica.store
        self.past_views = replica.past_views
        self.state = state
        self.guard = guard
        self.hidden = hidden
        self.reads = reads

    def check(self, call: Call, branch: Branch, *, is_linearizable: bool) -> "BranchRead":
        """Check a branch that `only_reads` for the caller of an admitted call.

        Raises:
            AccessDenied: the caller may not read all keys of a compare, or of a range in either list.
            NotReady, Overloaded: this replica does not serve the read now.
        """
        require_branch_rights(self.guard, call, branch)
        self.reads.require_admission()
        return BranchRead(self, call, branch, is_linearizable)

    def read_current_key(self, call: Call, key: bytes) -> Versioned | None:
        """Check and read one key if `Reads.can_answer_now`. This is a short cut for `check`, and has its errors.

        Under load, it saves a compiled replica about 20 % of the processor time of such a call.
        """
        self.guard.require(call, Action.READ, (key, key_end(key)))
        self.reads.require_admission()
        self.hidden.require_present_key(call, key)
        return self.store.get_visible(key)


@final
class BranchRead:
    """One read. All its compares and ranges see the same revision, unless a range names its own."""

    def __init__(self, shared: BranchReads, call: Call, branch: Branch, is_linearizable: bool) -> None:
        self._shared = shared
        self._call = call
        self._branch = branch
        self._is_linearizable = is_linearizable
        self._checked_caller = call.caller
        self._reader: BranchReader | None = None
        self._single_key = _find_single_key(branch)

    @property
    def held_bytes(self) -> int:
        """Approximate memory of the items that were collected so far."""
        return 0 if self._reader is None else self._reader.held_bytes

    def begin(self, deadline: float) -> "asyncio.Future[None] | None":
        """Return None if the map can answer now, otherwise the future for `Reads.finish`. See `Reads` for `deadline`.

        A serializable read shows the writes of its own connection. A revision above the map's may already exist at the
        leader, so the map must be current before the revision is refused.
        """
        if self._is_linearizable or (self._single_key is None and self._names_unknown_revision()):
            return self._shared.reads.begin_linearizable(deadline)
        return self._shared.reads.begin_after_own_writes(self._call, deadline)

    def read_at_once(self) -> BranchResult | None:
        """Return the result if the branch has only single keys of the present; None if it is long work."""
        self._require_rights()
        if self._single_key is not None:
            self._shared.hidden.require_present_key(self._call, self._single_key.key)
            revision = self._shared.state.revision
            return BranchResult(revision, steps=(read_key(self._shared.store, self._single_key, revision),))
        for part in list_parts(self._branch):
            if (isinstance(part, Range) and part.revision) or (not isinstance(part, Update) and part.end != ONE_KEY):
                return None
        return self._advance()

    def estimate_held_bytes(self) -> int:
        """Return the size that `held_bytes` may reach, judged by the present map. This is long work."""
        store, items = self._shared.store, 0
        for part in list_parts(self._branch):
            if isinstance(part, Range) and not part.count_only and items <= len(store):
                if part.limit > 0 and part.sort_target is SortTarget.KEY and not part.is_descending:
                    items += min(part.limit, len(store))
                else:
                    items += store.count(part.key, exclusive_end(part.key, part.end))
        return ITEM_MEMORY_BYTES * items

    def read_slice(self) -> BranchResult | None:
        """Do a slice of the long work. Return the result; None if further slices are needed.

        Raises:
            ReplicaError: an error of `Reads.confirm` or of `BranchReader`.
        """
        self._shared.reads.confirm(self._call)
        self._require_rights()
        return self._advance()

    def _advance(self) -> BranchResult | None:
        if self._reader is None:
            self._shared.hidden.require_branch(self._call, self._branch)
            refuse_doubted_ranges(self._shared.replica, self._branch)
            state = self._shared.state
            self._reader = BranchReader(
                self._branch,
                self._shared.past_views,
                revision=state.revision,
                compact_revision=state.compact_revision,
                tenant=tenant_of(self._call.require_caller()),
            )
        return self._reader.advance()

    def _names_unknown_revision(self) -> bool:
        revision = self._shared.state.revision
        return any(isinstance(part, Range) and part.revision > revision for part in list_parts(self._branch))

    def _require_rights(self) -> None:
        if self._call.caller is not self._checked_caller:
            require_branch_rights(self._shared.guard, self._call, self._branch)
            self._checked_caller = self._call.caller


def _find_single_key(branch: Branch) -> Range | None:
    """Return the only step of a branch that reads one key of the present, and does nothing else.

    Such a read needs no `BranchReader`. Under load, this saves a compiled replica about 10 % of its processor time.
    """
    if branch.compares or branch.otherwise or len(branch.then) != 1:
        return None
    step = branch.then[0]
    return step if isinstance(step, Range) and step.end == ONE_KEY and not step.revision else None

"""Reads: decides whether and when the map answers a caller, and returns the data that the caller may read.

    `admit` -> `begin` -> (the wait ends) -> `finish` -> `get`, `list_keys`, `list_tree` or `list_leases`

A read that has waited for anything else, such as room in the memory budget, calls `confirm` before it reads.
"""

import asyncio
import math
from typing import Final, NamedTuple, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.core.access.authorization import Action, key_end
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV
from sharedlogkv_replica.core.storage.store import Versioned, WithOrigin, prefix_end
from sharedlogkv_replica.errors import Overloaded, WaitTimeout
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.resources.load import READS
from sharedlogkv_replica.replication.state.singleflight import RETRY_PAUSE_SECONDS
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.counters import ServiceCounters
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.key_tree import TreePage, TreeQuery, scan_tree
from sharedlogkv_replica.service.pages import KeyPage, KeyPageQuery, LeasePage, LeasePageQuery, scan_keys, scan_leases
from sharedlogkv_replica.service.past import require_true_history
from sharedlogkv_replica.service.permissions import WRITER
from sharedlogkv_replica.service.read_waits import ReadOptions, ReadWaits
from sharedlogkv_replica.service.sizes import measure_for
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.tenants.shares import tenant_of

SHED_REASON: Final = (
    "the map would fall behind the log by more than reads.shedAtLagSeconds; retry later, or on another replica"
)

_DEADLINE_MARGIN_SECONDS: Final = 5.0
"""A wait lasts this much beyond the deadline of its call. So the protocol ends the call first, with its own status."""


class Lookup(NamedTuple):
    """The result of reading one key.

    Attributes:
        found: header, value and origin; None if the key does not exist.
        is_foreign: True if another program has written the key, and it has no revision yet.
    """

    found: WithOrigin | None
    is_foreign: bool


@final
class Reads:
    """Reads of one replica.

    Attributes:
        defaults: the options of a read that names none.
    """

    def __init__(
        self,
        replica: Replica,
        state: StoreState,
        guard: Guard,
        hidden: HiddenPast,
        counters: ServiceCounters,
        defaults: ReadOptions,
    ) -> None:
        self.defaults = defaults
        self._replica = replica
        self._state = state
        self._guard = guard
        self._hidden = hidden
        self._counters = counters
        self._store = replica.store
        self._foreign = replica.store.foreign.pending
        self._load = replica.state.load
        self._load_shedder = replica.load_shedder
        self._waits = ReadWaits(replica, timeout_seconds=defaults.timeout_seconds)
        self._patience_seconds = max(defaults.timeout_seconds, replica.write_timeout_seconds)
        self._is_eventual_by_default = defaults.level is ConsistencyLevel.EVENTUAL

    # --- whether and when ---

    def admit(self) -> bool:
        """Return False if the read is shed, so that the map keeps up with the log. Its refusal has `SHED_REASON`.

        Raises:
            NotReady: this replica does not serve reads now.
        """
        self._state.require_ready()
        self._load.book_to(READS)
        if not (self._load_shedder.share and self._load_shedder.sheds()):
            return True
        self._counters.shed_reads += 1
        return False

    def require_admission(self) -> None:
        """Like `admit`, but raise `Overloaded` if the read is shed."""
        if not self.admit():
            raise Overloaded(SHED_REASON)

    def can_answer_now(self, call: Call, *, is_linearizable: bool) -> bool:
        """Return whether `begin_linearizable`, or else `begin_after_own_writes`, would not have to wait."""
        return self._replica.is_latest() if is_linearizable else self._state.told_revision(call) == self._state.revision

    def begin_linearizable(self, deadline: float = math.inf) -> "asyncio.Future[None] | None":
        """Like `begin`, for a linearizable read of etcd's API.

        It waits until `deadline`, in monotonic seconds, even if the log fails. Without one, it waits like a write.
        """
        if self._replica.is_latest():
            return None
        return self.begin(ReadOptions(self._find_timeout(deadline), ConsistencyLevel.LINEARIZABLE, is_patient=True))

    def begin_after_own_writes(self, call: Call, deadline: float = math.inf) -> "asyncio.Future[None] | None":
        """Like `begin_linearizable`, for a read that must only show the confirmed writes of its connection."""
        revision = self._state.told_revision(call)
        if revision == self._state.revision:
            return None
        return self.begin(ReadOptions(self._find_timeout(deadline)), revision=revision)

    def begin_after_compaction(self, revision: int, deadline: float) -> "asyncio.Future[None] | None":
        """Like `begin_linearizable`, for the response to a `Compact` at `revision`, which the leader has confirmed."""
        if self._state.compact_revision >= revision:
            return None
        return self._replica.wait_compaction(revision, timeout_seconds=self._find_timeout(deadline))

    def find_pause(self, deadline: float) -> float | None:
        """Return the seconds after which a read that the leader has not answered asks again; None if it gives up."""
        return RETRY_PAUSE_SECONDS if clock.monotonic() - _DEADLINE_MARGIN_SECONDS < deadline < math.inf else None

    def _find_timeout(self, deadline: float) -> float:
        if deadline == math.inf:
            return self._patience_seconds
        return max(0.0, deadline - clock.monotonic()) + _DEADLINE_MARGIN_SECONDS

    def begin(
        self, options: ReadOptions, *, token: Token | None = None, revision: Revision | None = None
    ) -> "asyncio.Future[None] | None":
        """Return None if the map can answer now, otherwise the future for `finish`.

        The map must reach both `token` and `revision`. `ReadWaits.begin` lists the errors.
        """
        token_id = self._state.token_id
        if revision is not None and (token is None or (token.log_id == token_id and token.revision < revision)):
            token = Token(token_id, revision)
        wait = self._waits.begin(token, options)
        if wait is not None:
            self._counters.read_waits += 1
        return wait

    def finish(self, call: Call, wait: FutureLike, *, began_at: float) -> None:
        """End a wait that is done, and that began at the monotonic time `began_at`.

        Raises:
            ReplicaError: an error of the wait, or of `confirm`.
        """
        self._load.book_to(READS)
        self._counters.read_wait_seconds.observe(clock.monotonic() - began_at)
        self._guard.admit_again(call)
        try:
            wait.result()
        except WaitTimeout as error:
            self._counters.read_timeouts += 1
            raise self._replica.explain(error) from None
        self._replica.state.require_not_left()  # the wait may have ended behind the record of the switch
        self._state.require_ready()

    def confirm(self, call: Call) -> None:
        """Check a read again after time has passed.

        Raises:
            AccessDenied: see `Guard.admit_again`.
            NotReady: the map was dropped.
        """
        self._load.book_to(READS)
        self._guard.admit_again(call)
        self._state.require_ready()

    # --- the data ---

    def get(self, call: Call, key: bytes) -> Lookup:
        """Read the present value of a key. Raises `AccessDenied` if the caller may not read it."""
        self._guard.require(call, Action.READ, (key, key_end(key)))
        self._hidden.require_present_key(call, key)
        return Lookup(self._store.get_with_origin(key), key in self._foreign)

    def get_at(self, call: Call, key: bytes, revision: Revision) -> Lookup | None:
        """Read a key at a revision that the map has reached. This is long work: after None, call it again.

        Raises:
            AccessDenied: the caller may not read the key.
            HistoryGone: the history does not reach back to `revision`.
        """
        present = self.get(call, key)
        if revision == self._state.revision:
            return present
        self._hidden.require_visible(call, (key, key_end(key)), revision)
        self.require_past(revision)
        store = self._replica.past_views.at(revision, tenant_of(call.require_caller()))
        if store is None:
            return None
        found = store.get_visible_with_origin(key)
        return Lookup(found, found is not None and found[0] == FOREIGN_REV)

    def require_past(self, revision: Revision) -> None:
        """Raise `HistoryGone` unless a new read may begin at `revision`. The later pages of a list need no check."""
        require_true_history(self._replica, revision)

    def get_at_once(self, call: Call, key: bytes) -> Versioned | None:
        """Return a key for a read with the default options, if it needs no decision; otherwise None.

        This is the short cut for most reads. The call need not be admitted. Nothing is counted, so before the protocol
        answers, it calls `Guard.take_request` and `admit`.
        """
        if not (self._is_eventual_by_default and self._guard.may_read_at_once(call, key) and self._state.is_ready):
            return None
        return None if self._hidden.is_map_behind or (self._foreign and key in self._foreign) else self._store.get(key)

    def list_keys(self, call: Call, query: KeyPageQuery) -> KeyPage | KeyPageQuery:
        """Return a page of the keys that the caller may read. This is long work: it may return the query to go on with.

        Raises:
            HistoryGone: the history does not reach back to the revision of the query.
        """
        revision = self._state.revision if query.revision is None else query.revision
        self._hidden.require_visible(call, (query.start, query.end), revision)
        store = self._replica.past_views.at(revision, tenant_of(call.require_caller()))
        return query if store is None else scan_keys(store, query, call.require_caller(), revision=revision)

    def list_tree(self, call: Call, query: TreeQuery) -> TreePage | TreeQuery:
        """Return a page of the present keys without their values. This is long work, like `list_keys`."""
        self._hidden.require_visible(call, (query.start, prefix_end(query.prefix)), self._state.revision)
        return scan_tree(self._store, query, call.require_caller())

    def measure_store(self, call: Call) -> tuple[int, int]:
        """Return the size of the store and its limit in bytes, as far as the caller may know them."""
        return measure_for(call.require_caller(), self._store)

    def list_leases(self, call: Call, query: LeasePageQuery) -> LeasePage:
        """Return a page of the caller's leases. This is long work. Raises `AccessDenied` unless the caller writes."""
        self._guard.require_permission(call, WRITER)
        return scan_leases(self._store.leases, query, call.require_caller())

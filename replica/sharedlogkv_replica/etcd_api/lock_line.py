"""The line of the clients that wait for a lock or an election. It has the keys of clientv3's package `concurrency`.

Each client puts the key `<name>/<lease in hex>` with its lease. The oldest key has the lock. Each other client watches
only its own key and the key before it, so the end of a key wakes at most two clients.

    put the key -> first? -> no: read the key before it -> wait for a deletion -+
                                   ^--------------------------------------------+

Only the put needs the leader. Older keys can only disappear, so the map of any replica can tell that none is left. A
waiter therefore does not notice a failover.

A call that ends without the lock removes its key. The key stays until its lease ends if the outcome of the put is
unknown, or if an earlier call may hold the lock with it. A new call with the same lease writes the key again, and keeps
its place in the line. A removal applies only if the key still has the revision of the call's own put, so it can't take
the lock from the new call.
"""

import asyncio
import functools
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.core.access.authorization import key_end
from sharedlogkv_replica.core.records import LeaseId, Revision, lease_id_of, lease_number
from sharedlogkv_replica.core.revisions import parse_rev
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    Item,
    Range,
    RangeResult,
    Relation,
    SortTarget,
    StepResult,
    Update,
)
from sharedlogkv_replica.core.writes.transactions import BranchResult, GrantLease, Transaction
from sharedlogkv_replica.errors import AccessDenied, HistoryGone, LeaseNotFound, Overloaded, ReplicaError, RightsChanged
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.request_ids import create_lease_id
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.transaction_rights import require_branch_rights
from sharedlogkv_replica.service.watch import Watcher
from sharedlogkv_replica.service.writes import CheckedWrite

KEY_NOT_PROVIDED: Final = status.UNKNOWN, errors.KEY_NOT_PROVIDED[1]
LEASE_NOT_FOUND: Final = status.UNKNOWN, errors.STATUSES[LeaseNotFound][1]
"""In etcd, locks and elections are clients of the other services, and pass on only the texts of these errors."""

DEFAULT_TTL_SECONDS: Final = 60
"""Time to live of the lease that a client gets if it names none, as in etcd."""

RETRY_SECONDS: Final = 0.5
REMOVAL_SECONDS: Final = 60.0
"""A removal that fails is repeated for this time. After that, the key ends with its lease."""


class Place(NamedTuple):
    """The key of a client in a line, with the revisions that have created it and have last written it."""

    key: bytes
    lease: LeaseId
    create_revision: int
    mod_revision: Revision


def select_first(name: bytes, *, keys_only: bool) -> Range:
    """Return the range whose only item is the oldest key of a line."""
    prefix = name + b"/"
    return Range(prefix, prefix_end(prefix), limit=1, sort_target=SortTarget.CREATE, keys_only=keys_only)


def take_item(result: StepResult) -> Item | None:
    """Return the first item of the result of a `Range`, if it has any."""
    assert isinstance(result, RangeResult), "the step was a range"
    return result.items[0] if result.items else None


def read_when_admitted(
    runner: Runner, call: RpcCall, branch: Branch, then: Callable[[RpcCall, BranchResult], None]
) -> None:
    """Run a serializable read for a call that has been waiting. If the read is shed, retry after `RETRY_SECONDS`."""
    try:
        runner.read(call, branch, then, is_linearizable=False)
    except Overloaded:
        again = functools.partial(read_when_admitted, runner, call, branch, then)
        asyncio.get_running_loop().call_later(RETRY_SECONDS, call.run, again)


@final
@dataclass(eq=False, repr=False)
class Waiter:
    """One call that waits until its key is the first in the line.

    Attributes:
        service: the service.
        runner: carries out the reads.
        call: the call.
        name: name of the lock or the election.
        on_first: ends the call. It gets the place, and the revision at which no older key was left.
        lost: the status of the call if its key is deleted while it waits.
    """

    service: Service
    runner: Runner
    call: RpcCall
    name: bytes
    on_first: Callable[[Place, Revision], None]
    lost: errors.Status
    _place: Place | None = None  # set while this call is responsible for the key
    _watchers: list[Watcher] = field(default_factory=list)

    def enter(self, lease: int, value: bytes) -> None:
        """Put the key, and wait. `lease` is 0 if the client has none."""
        self.call.on_cancel = self._leave
        if lease:
            self._put(lease_id_of(lease), value)
        else:
            grant = GrantLease(create_lease_id(), DEFAULT_TTL_SECONDS)
            require_branch_rights(self.service.guard, self.call, self._build_entry(grant.lease, value))
            self.runner.write(self.call, grant, lambda *_: self._put(grant.lease, value))

    def _build_entry(self, lease: LeaseId, value: bytes) -> Branch:
        key = b"%b/%x" % (self.name, lease_number(lease))
        return Branch(
            then=(Update(key, value, lease), Range(key, keys_only=True), select_first(self.name, keys_only=True))
        )

    def _put(self, lease: LeaseId, value: bytes) -> None:
        """Put the key. `Runner` would drop the result if the call ends first, but `_leave` needs it for the removal."""
        write = self.service.writes.check(self.call, Transaction((self._build_entry(lease, value),)))
        finish = functools.partial(self._finish_put, lease, write, clock.monotonic())
        self.service.writes.send(write).add_done_callback(finish)
        self.call.is_working = True

    def _finish_put(self, lease: LeaseId, write: CheckedWrite, began_at: float, future: FutureLike) -> None:
        call = self.call
        call.is_working = False
        try:
            result = self.service.writes.take_result(call, future, began_at=began_at, write=write)
        except ReplicaError as error:
            call.cancel(errors.build_error(LEASE_NOT_FOUND) if isinstance(error, LeaseNotFound) else error)
            return
        assert isinstance(result, BranchResult), "the operation was a branch"
        own = take_item(result.steps[1])
        assert own is not None, "the branch has written the key"
        place = Place(own[0], lease, parse_rev(own[1])[1], result.revision)
        is_first = take_item(result.steps[2]) == own
        # If the key existed before and is first, an earlier call may hold the lock. This call must not remove it then.
        if not is_first or place.create_revision == place.mod_revision:
            self._place = place
        if call.is_ended:
            self._leave()
        elif is_first:
            call.run(functools.partial(self.on_first, place, result.revision))
        else:
            call.run(functools.partial(self._look_ahead, place))

    def _look_ahead(self, place: Place) -> None:
        self._close_watchers()
        prefix = self.name + b"/"
        previous = Range(
            prefix,
            prefix_end(prefix),
            limit=1,
            sort_target=SortTarget.CREATE,
            is_descending=True,
            keys_only=True,
            max_create_revision=place.create_revision - 1,
        )
        branch = Branch(then=(Range(place.key, keys_only=True), previous))
        read_when_admitted(self.runner, self.call, branch, functools.partial(self._decide, place))

    def _decide(self, place: Place, call: RpcCall, result: BranchResult) -> None:
        own, previous = take_item(result.steps[0]), take_item(result.steps[1])
        if own is None or parse_rev(own[1])[1] != place.create_revision:
            self._place = None
            raise errors.build_error(self.lost)
        if previous is None:
            self.on_first(place, result.revision)
            return
        try:
            for key in (previous[0], place.key):
                watcher = self.service.watches.open_whole(
                    call, (key, key_end(key)), after=result.revision, with_previous=False
                )
                self._watchers.append(watcher)
                watcher.start(functools.partial(call.run, functools.partial(self._notice, place, watcher)))
        except HistoryGone:
            self._look_ahead(place)

    def _notice(self, place: Place, watcher: Watcher) -> None:
        try:
            may_have_ended = any(event[2] is None for changes in watcher.read() for event in changes.events)
        except HistoryGone:
            may_have_ended = True
        watcher.mark_sent()
        if may_have_ended:
            self._look_ahead(place)

    def _close_watchers(self) -> None:
        while self._watchers:
            self._watchers.pop().close()

    def _leave(self) -> None:
        self._close_watchers()
        place, self._place = self._place, None
        if place is not None:
            self._remove(place, asyncio.get_running_loop().time() + REMOVAL_SECONDS)

    def _remove(self, place: Place, deadline: float) -> None:
        """Delete the key unless another call has written it. A repetition is harmless."""
        loop, writes = asyncio.get_running_loop(), self.service.writes
        is_unchanged = Compare(place.key, ONE_KEY, CompareTarget.MOD, Relation.EQUAL, place.mod_revision)

        def try_again() -> None:
            if loop.time() < deadline:
                loop.call_later(RETRY_SECONDS, self._remove, place, deadline)

        def finish(future: FutureLike) -> None:
            try:
                future.result()
            except RightsChanged:
                return  # the call has ended, so it can't be admitted again; the key ends with its lease
            except ReplicaError:
                try_again()

        try:
            write = writes.check(self.call, Transaction((Branch((is_unchanged,), (DeleteRange(place.key),)),)))
            writes.send(write).add_done_callback(finish)
        except AccessDenied:
            return  # the key ends with its lease
        except ReplicaError:
            try_again()

"""Takes a call through the steps of the service, and waits in between. Any error ends the call."""

import asyncio
from collections.abc import Callable
from typing import Final, TypeAlias, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.writes.branch_rules import only_reads
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    Operation,
    Transaction,
    TransactionResult,
    is_read_only,
)
from sharedlogkv_replica.errors import LeaseNotFound, LogUnavailable, NoLeader, OutcomeUnknown
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.branch_reads import BranchRead
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.writes import CheckedWrite

AfterBranch: TypeAlias = Callable[[RpcCall, BranchResult], None]
AfterWrite: TypeAlias = Callable[[RpcCall, TransactionResult], None]

REQUIRE_LEADER: Final = b"hasleader"
"""The metadata of clientv3's `WithRequireLeader`."""


def requires_leader(call: RpcCall) -> bool:
    """Return whether the client prefers an error to a wait for a leader."""
    return call.metadata.get(REQUIRE_LEADER) == b"true"


@final
class Runner:
    """Carries out the reads and writes of calls. Each method passes the result to `then`, perhaps before it returns."""

    def __init__(self, service: Service, *, write_limit_bytes: int) -> None:
        self._service = service
        self._write_limit_bytes = write_limit_bytes
        self._on_sweep: Callable[[RpcCall], None] = self._check_wait  # bound once, as in `KvHandlers`

    def check_write_size(self, message: bytes) -> None:
        """Refuse an encoded request that is too large to be written."""
        if len(message) > self._write_limit_bytes:
            raise errors.build_error(errors.REQUEST_TOO_LARGE)

    def run(self, call: RpcCall, branch: Branch, then: AfterBranch) -> None:
        """Run a branch linearizably: at this replica if it only reads, and otherwise at the leader."""
        if only_reads(branch):
            self.read(call, branch, then, is_linearizable=True)
            return

        def pass_result(call: RpcCall, result: TransactionResult) -> None:
            assert isinstance(result, BranchResult), "the operation was a branch"
            then(call, result)

        self.write(call, branch, pass_result)

    def read(self, call: RpcCall, branch: Branch, then: AfterBranch, *, is_linearizable: bool) -> None:
        """Run a branch that only reads."""
        read = self._service.branch_reads.check(call, branch, is_linearizable=is_linearizable)
        wait, pending = read.begin(call.deadline), _PendingRead(call, read, then)
        if wait is None:
            pending.start()
        else:
            self.wait(call, wait, pending.start)

    def wait(self, call: RpcCall, wait: FutureLike | None, then: Callable[[], None]) -> None:
        """Wait for the result of one of the methods `Reads.begin...`."""
        if wait is None:
            then()
            return
        reads, began_at = self._service.reads, clock.monotonic()

        def finish(call: RpcCall, done: FutureLike) -> None:
            call.on_sweep = None
            reads.finish(call, done, began_at=began_at)
            then()

        call.on_sweep = self._on_sweep
        call.wait(wait, finish, abandonable=True)

    def _check_wait(self, call: RpcCall) -> None:
        """End a read before its deadline if its client should turn to another replica."""
        state = self._service.state
        if state.is_cut_off():
            raise LogUnavailable("this replica is cut off from the log; use another one")
        if requires_leader(call):
            state.require_recent_leader()

    def write(
        self,
        call: RpcCall,
        operation: Operation,
        then: AfterWrite,
        *,
        without_lease: Callable[[RpcCall], None] | None = None,
    ) -> None:
        """Send one operation to the leader. If given, `without_lease` answers in place of the error `LeaseNotFound`."""
        write = self._service.writes.check(call, Transaction((operation,)))
        pending = _PendingWrite(self._service, call, write, then, without_lease, self._on_sweep)
        # A later step of a deletion reserves nothing, because it would wait for the memory that its own call holds.
        if write.result_bytes < LARGE_BYTES or call.held_bytes:
            pending.wait(self._service.writes.send(write))
        else:
            call.defer(pending.confirm_and_send, reserved_bytes=write.result_bytes)

    def put(self, call: RpcCall, key: bytes, value: bytes, then: AfterWrite) -> None:
        """Write a key without a lease. This is a short cut for `write`."""
        pending = _PendingWrite(self._service, call, None, then, None, self._on_sweep)
        pending.wait(self._service.writes.send_plain(call, key, value))


@final
class _PendingRead:
    """A read from the time at which the map is current enough."""

    def __init__(self, call: RpcCall, read: BranchRead, then: AfterBranch) -> None:
        self._call = call
        self._read = read
        self._then = then

    def start(self) -> None:
        result = self._read.read_at_once()
        if result is None:
            self._call.defer(self._reserve)
        else:
            self._then(self._call, result)

    def _reserve(self) -> None:
        """Reserve memory for the whole result. Reads run in slices, so many could otherwise grow at the same time."""
        size_bytes = self._read.estimate_held_bytes()
        if size_bytes < LARGE_BYTES or self._call.route.is_long:  # a reservation lasts until the call ends
            self._read_slice()
        else:
            self._call.defer(self._read_slice, reserved_bytes=size_bytes)

    def _read_slice(self) -> None:
        result = self._read.read_slice()
        self._call.held_bytes = self._read.held_bytes
        if result is None:
            self._call.defer(self._read_slice, needs_room=False)
        else:
            self._then(self._call, result)


@final
class _PendingWrite:
    """A write from its check to its result. If it only reads, it is repeated for as long as a read would wait."""

    def __init__(
        self,
        service: Service,
        call: RpcCall,
        write: CheckedWrite | None,
        then: AfterWrite,
        without_lease: Callable[[RpcCall], None] | None,
        check_wait: Callable[[RpcCall], None],
    ) -> None:
        self._writes = service.writes
        self._reads = service.reads
        self._check_wait = check_wait
        self._call = call
        self._write = write
        self._then = then
        self._without_lease = without_lease
        self._began_at = clock.monotonic()

    def confirm_and_send(self) -> None:
        assert self._write is not None, "a plain put is sent at once, and only once"
        self._writes.confirm(self._call, self._write)
        self.wait(self._writes.send(self._write))

    def wait(self, future: FutureLike) -> None:
        self._call.wait(future, self._finish, abandonable=False)

    def _finish(self, call: RpcCall, future: FutureLike) -> None:
        call.on_sweep = None
        try:
            result = self._writes.take_result(call, future, began_at=self._began_at, write=self._write)
        except LeaseNotFound:
            if self._without_lease is None:
                raise
            self._without_lease(call)
        except (LogUnavailable, NoLeader, OutcomeUnknown):
            pause_seconds = self._reads.find_pause(call.deadline)
            if pause_seconds is None or self._write is None or not is_read_only(self._write.transaction):
                raise
            call.on_sweep = self._check_wait
            asyncio.get_running_loop().call_later(pause_seconds, call.run, self.confirm_and_send)
        else:
            self._then(call, result)

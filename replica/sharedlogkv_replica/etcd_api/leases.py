"""etcd's service `Lease`. Both APIs have the same leases. `core/writes/record_writer.py` says who may use one."""

import functools
from collections import deque
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.lease.leases import MIN_TTL_SECONDS
from sharedlogkv_replica.core.records import NO_LEASE, lease_id_of, lease_number
from sharedlogkv_replica.core.writes.transactions import (
    DescribeLease,
    GrantLease,
    KeepLeaseAlive,
    LeaseState,
    ReadLeaseTtl,
    RevokeLease,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.errors import LeaseNotFound, RightsChanged
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.encoding import encode_field, encode_number
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.pacing import admit_or_postpone
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.pages import LeasePageQuery
from sharedlogkv_replica.service.request_ids import generate_rising_lease_ids
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.writes import CheckedWrite

MAX_TTL_SECONDS: Final = 9_000_000_000
"""The limit of etcd. The HTTP API has a far lower limit."""

MAX_OPEN_KEEPALIVES: Final = 256
"""A stream is not read while so many of its keepalives wait for the leader."""

_PAGE_LEASES: Final = 1000


@final
class LeaseHandlers:
    """The handlers of the service."""

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner) -> None:
        self._service = service
        self._headers = headers
        self._runner = runner
        self._new_ids = generate_rising_lease_ids()

    def grant(self, call: RpcCall, message: bytes) -> None:
        """Create a lease, with the client's id if it has chosen one. A time to live that is too short is raised."""
        request = pb.LeaseGrantRequest.FromString(message)
        if request.TTL > MAX_TTL_SECONDS:
            raise errors.build_error(errors.TTL_TOO_LARGE)
        grant = GrantLease(lease_id_of(request.ID) or next(self._new_ids), max(MIN_TTL_SECONDS, request.TTL))
        response = pb.LeaseGrantResponse(ID=lease_number(grant.lease), TTL=grant.ttl_seconds)
        self._runner.write(call, grant, lambda call, result: self._headers.respond(call, result.revision, response))

    def revoke(self, call: RpcCall, message: bytes) -> None:
        """End a lease, and delete its keys."""
        revocation = RevokeLease(lease_id_of(pb.LeaseRevokeRequest.FromString(message).ID))
        self._runner.write(call, revocation, lambda call, result: call.respond(self._headers.encode(result.revision)))

    def keep_alive(self, call: RpcCall) -> None:
        """Start a stream of keepalives."""
        stream = _KeepaliveStream(self._service, self._headers, call)
        call.on_message, call.on_half_close = stream.receive, stream.half_close

    def time_to_live(self, call: RpcCall, message: bytes) -> None:
        """Describe a lease of any user, with the keys that the caller may read. An unknown lease has the time -1."""
        request = pb.LeaseTimeToLiveRequest.FromString(message)
        number, lease_id = request.ID, lease_id_of(request.ID)
        self._runner.write(
            call,
            DescribeLease(lease_id, of_any_user=True) if request.keys else ReadLeaseTtl(lease_id),
            functools.partial(self._describe, number),
            without_lease=functools.partial(self._describe_unknown, number),
        )

    def _describe(self, number: int, call: RpcCall, result: TransactionResult) -> None:
        lease = _take_lease(result)
        seconds = min(int(lease.remaining_seconds), lease.ttl_seconds - 1)  # as in etcd, even right after the grant
        response = pb.LeaseTimeToLiveResponse(ID=number, TTL=seconds, grantedTTL=lease.ttl_seconds, keys=lease.keys)
        self._headers.respond(call, result.revision, response)

    def _describe_unknown(self, number: int, call: RpcCall) -> None:
        revision = self._service.state.told_revision(call)
        self._headers.respond(call, revision, pb.LeaseTimeToLiveResponse(ID=number, TTL=-1))

    def list_leases(self, call: RpcCall, message: bytes) -> None:
        """List the caller's leases. The read is linearizable, because a grant takes no revision to wait for."""
        pb.LeaseLeasesRequest.FromString(message)
        self._service.reads.require_admission()
        first_page = functools.partial(self._list_page, call, LeasePageQuery(NO_LEASE, _PAGE_LEASES), [])
        wait = self._service.reads.begin_linearizable(call.deadline)
        self._runner.wait(call, wait, functools.partial(call.defer, first_page))

    def _list_page(self, call: RpcCall, query: LeasePageQuery, parts: list[bytes]) -> None:
        self._service.reads.confirm(call)
        page = self._service.reads.list_leases(call, query)
        parts.append(b"".join([encode_field(2, encode_number(1, lease_number(each))) for each, _ in page.leases]))
        call.held_bytes += len(parts[-1])
        if page.last is None:
            call.respond_in_parts([self._headers.encode(self._service.state.revision), *parts])
        else:
            next_page = functools.partial(self._list_page, call, LeasePageQuery(page.last, _PAGE_LEASES), parts)
            call.defer(next_page, needs_room=False)


@final
class _Keepalive:
    """A keepalive that was sent to the leader."""

    def __init__(self, number: int, write: CheckedWrite, future: FutureLike) -> None:
        self.number = number
        self.write = write
        self.future = future
        self.began_at = clock.monotonic()


@final
class _KeepaliveStream:
    """Sends the keepalives of one stream to the leader as they come, and answers them in their order."""

    def __init__(self, service: Service, headers: ResponseHeaders, call: RpcCall) -> None:
        self._service = service
        self._headers = headers
        self._call = call
        self._open: deque[_Keepalive] = deque()
        self._is_half_closed = self._is_postponed = False

    def receive(self, message: bytes) -> None:
        self._renew(pb.LeaseKeepAliveRequest.FromString(message).ID)

    def _renew(self, number: int) -> None:
        call, writes = self._call, self._service.writes
        self._is_postponed = not admit_or_postpone(self._service.guard, call, functools.partial(self._renew, number))
        if self._is_postponed:
            return
        write = writes.check(call, Transaction((KeepLeaseAlive(lease_id_of(number)),)))
        self._open.append(_Keepalive(number, write, writes.send(write)))
        if len(self._open) == 1:
            self._await_oldest()
        elif len(self._open) >= MAX_OPEN_KEEPALIVES:
            call.pause_input()

    def half_close(self) -> None:
        self._is_half_closed = True
        if not self._open:
            self._call.finish()

    def _await_oldest(self) -> None:
        self._call.wait(self._open[0].future, self._answer_oldest, abandonable=False)

    def _answer_oldest(self, call: RpcCall, future: FutureLike) -> None:
        """Send the time to live, which is 0 for an unknown lease."""
        keepalive, service = self._open.popleft(), self._service
        revision, ttl_seconds = service.state.told_revision(call), 0
        try:
            result = service.writes.take_result(call, future, began_at=keepalive.began_at, write=keepalive.write)
        except LeaseNotFound:
            pass
        except RightsChanged as refusal:
            self._open.appendleft(keepalive)
            repeat = functools.partial(self._repeat_oldest, refusal)
            call.wait(start_task(service.users.catch_up()), repeat, abandonable=True)
            return
        else:
            revision, ttl_seconds = result.revision, _take_lease(result).ttl_seconds
        service.counters.keepalives += 1
        call.send(self._headers.encode(revision) + encode_number(2, keepalive.number) + encode_number(3, ttl_seconds))
        if not self._is_postponed:
            call.resume_input()
        if self._open:
            self._await_oldest()
        elif self._is_half_closed:
            call.finish()

    def _repeat_oldest(self, refusal: RightsChanged, call: RpcCall, caught_up: FutureLike) -> None:
        """Send a keepalive again with the caller's new rights. The lost right may not concern this lease."""
        caught_up.result()
        keepalive, writes = self._open[0], self._service.writes
        refused = keepalive.write.transaction
        writes.confirm(call, keepalive.write)
        if keepalive.write.transaction == refused:
            raise refusal
        keepalive.future = writes.send(keepalive.write)
        self._await_oldest()


def _take_lease(result: TransactionResult) -> LeaseState:
    lease = result.results[0]
    assert isinstance(lease, LeaseState), "the operation has read a lease"
    return lease

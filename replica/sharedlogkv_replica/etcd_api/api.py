"""The table of the methods of etcd's API, and the admission of their calls. Other methods are `UNIMPLEMENTED`."""

import enum
from collections.abc import Mapping
from typing import Final, final

from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api.auth import LoginHandlers, ManagementHandlers
from sharedlogkv_replica.etcd_api.client_urls import ClientUrls
from sharedlogkv_replica.etcd_api.cluster import ClusterHandlers
from sharedlogkv_replica.etcd_api.election import ElectionHandlers
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.health import HealthHandlers
from sharedlogkv_replica.etcd_api.kv import KvHandlers
from sharedlogkv_replica.etcd_api.leases import LeaseHandlers
from sharedlogkv_replica.etcd_api.lock import LockHandlers
from sharedlogkv_replica.etcd_api.open_calls import OpenCalls
from sharedlogkv_replica.etcd_api.runner import REQUIRE_LEADER, Runner, requires_leader
from sharedlogkv_replica.etcd_api.unsupported import list_unsupported_methods
from sharedlogkv_replica.etcd_api.watch import WatchHandlers
from sharedlogkv_replica.grpc_server.call import Method, RpcCall, bidirectional_stream, server_stream, unary
from sharedlogkv_replica.service.permissions import (
    READER,
    READER_OF_ALL,
    READER_OR_WRITER,
    WRITER,
    WRITER_OF_ALL,
    Permission,
)
from sharedlogkv_replica.service.service import Service

_MESSAGE_MARGIN_BYTES: Final = 512 * 1024
"""As in etcd, a request that is only this much too large is still read, and gets etcd's error instead of gRPC's."""


class Audience(enum.Enum):
    """The callers of a method that needs no permission."""

    PUBLIC = enum.auto()
    USERS = enum.auto()


@final
class EtcdApi:
    """Implements `Api`. A call needs the permission in the table before its request is read; the service checks keys.

    Args:
        service: the service.
        urls: chooses the URLs for the list of members.
        progress_seconds: interval of the progress notifications of a quiet watch.
        max_operations: limit of each list of a transaction.
        value_limit_bytes: the configured size limit of a value. The size limit of a request follows from it.
    """

    def __init__(
        self,
        service: Service,
        *,
        urls: ClientUrls,
        progress_seconds: float,
        max_operations: int,
        value_limit_bytes: int,
    ) -> None:
        write_limit_bytes = request_limit_bytes(value_limit_bytes)
        headers, runner = ResponseHeaders(service.state), Runner(service, write_limit_bytes=write_limit_bytes)
        kv = KvHandlers(service, headers, runner, max_operations=max_operations)
        watch = WatchHandlers(service, headers, progress_seconds=progress_seconds)
        lock = LockHandlers(service, headers, runner)
        election = ElectionHandlers(service, headers, runner)
        leases = LeaseHandlers(service, headers, runner)
        cluster = ClusterHandlers(service, headers, runner, urls)
        auth = LoginHandlers(service, headers)
        health = HealthHandlers(service.state)
        table: list[tuple[Method, Permission | Audience]] = [
            (unary("/etcdserverpb.KV/Range", kv.range), READER),
            (server_stream("/etcdserverpb.KV/RangeStream", kv.range_stream, is_long=False), READER),
            (unary("/etcdserverpb.KV/Put", kv.put), WRITER),
            (unary("/etcdserverpb.KV/DeleteRange", kv.delete_range), WRITER),
            (unary("/etcdserverpb.KV/Txn", kv.txn), READER_OR_WRITER),
            (unary("/etcdserverpb.KV/Compact", kv.compact), WRITER_OF_ALL),
            (unary("/sharedlogkv.Migration/RaiseRevision", kv.raise_revision), WRITER_OF_ALL),
            (bidirectional_stream("/etcdserverpb.Watch/Watch", watch.watch), READER),
            (unary("/v3lockpb.Lock/Lock", lock.lock, is_long=True), WRITER),
            (unary("/v3lockpb.Lock/Unlock", lock.unlock), WRITER),
            (unary("/v3electionpb.Election/Campaign", election.campaign, is_long=True), WRITER),
            (unary("/v3electionpb.Election/Proclaim", election.proclaim), WRITER),
            (unary("/v3electionpb.Election/Resign", election.resign), WRITER),
            (unary("/v3electionpb.Election/Leader", election.leader), READER),
            (server_stream("/v3electionpb.Election/Observe", election.observe), READER),
            (unary("/etcdserverpb.Lease/LeaseGrant", leases.grant), WRITER),
            (unary("/etcdserverpb.Lease/LeaseRevoke", leases.revoke), WRITER),
            (bidirectional_stream("/etcdserverpb.Lease/LeaseKeepAlive", leases.keep_alive), WRITER),
            (unary("/etcdserverpb.Lease/LeaseTimeToLive", leases.time_to_live), READER_OR_WRITER),
            (unary("/etcdserverpb.Lease/LeaseLeases", leases.list_leases), WRITER),
            (unary("/etcdserverpb.Cluster/MemberList", cluster.list_members), Audience.PUBLIC),
            (unary("/etcdserverpb.Maintenance/Status", cluster.status), Audience.USERS),
            (unary("/etcdserverpb.Maintenance/Alarm", cluster.alarm), Audience.USERS),
            (unary("/etcdserverpb.Maintenance/Defragment", cluster.defragment), WRITER_OF_ALL),
            (unary("/etcdserverpb.Maintenance/Hash", cluster.hash_store), READER_OF_ALL),
            (unary("/etcdserverpb.Maintenance/HashKV", cluster.hash_keys), READER_OF_ALL),
            (unary("/etcdserverpb.Auth/AuthStatus", auth.status), Audience.PUBLIC),
            (unary("/etcdserverpb.Auth/Authenticate", auth.authenticate), Audience.PUBLIC),
            (unary("/grpc.health.v1.Health/Check", health.check), Audience.PUBLIC),
            (server_stream("/grpc.health.v1.Health/Watch", health.watch), Audience.PUBLIC),
        ]
        managers = Audience.USERS if service.users.is_managed else Audience.PUBLIC  # the service requires an admin
        table += [(method, managers) for method in ManagementHandlers(service, headers).list_methods()]
        table += [(method, Audience.PUBLIC) for method in list_unsupported_methods()]
        self.guard = service.guard
        self.methods: Mapping[bytes, Method] = {method.path.encode(): method for method, _ in table}
        self.metadata_names = frozenset([REQUIRE_LEADER])
        self.message_limit_bytes = write_limit_bytes + _MESSAGE_MARGIN_BYTES
        self._state = service.state
        self._needs = {method.path: need for method, need in table}
        self._calls_that_need_leader = OpenCalls()

    def admit(self, call: RpcCall) -> None:
        """See `Api`. A call with the metadata `hasleader` ends when the store has been without a leader for long."""
        call.endpoint = call.route.path
        need = self._needs[call.endpoint]
        if need is not Audience.PUBLIC:
            self.guard.admit_and_log(call, check_rate=True)
        if isinstance(need, Permission):
            self.guard.require_permission(call, need)
        if requires_leader(call):
            self._state.require_recent_leader()
            if call.route.is_long:
                self._calls_that_need_leader.add(call, self._state.require_recent_leader)

    def describe_error(self, error: BaseException) -> tuple[int, str]:
        """See `Api`."""
        return errors.describe_error(error)

"""etcd's services `Cluster` and `Maintenance`, as far as they apply to a cluster of one member without a disk."""

import functools
import zlib
from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.writes.branches import Branch, Item, Range, RangeResult
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.client_urls import Address, ClientUrls
from sharedlogkv_replica.etcd_api.encoding import encode_key_value
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import UNIMPLEMENTED, StatusError
from sharedlogkv_replica.service.service import Service

ETCD_VERSION: Final = "3.6.0"
"""The version of etcd that the replica reports. Clients choose their features by it."""

MEMBER_NAME: Final = "sharedlogkv"

_SLICE_ITEMS: Final = 1000
_SLICE_BYTES: Final = 1 << 20
_EMPTY_HASH: Final = 1  # clients take 0 for a failure

_HashResponse: TypeAlias = pb.HashResponse | pb.HashKVResponse


@final
class ClusterHandlers:
    """The handlers of both services.

    Args:
        service: the service.
        headers: encodes the headers.
        runner: carries out reads.
        urls: chooses the URLs of the member.
    """

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner, urls: ClientUrls) -> None:
        self._service = service
        self._state = service.state
        self._headers = headers
        self._runner = runner
        self._urls = urls

    def list_members(self, call: RpcCall, message: bytes) -> None:
        """List the only member. Clients ask before they authenticate, so the header has no revision, as in etcd."""
        pb.MemberListRequest.FromString(message)
        self._state.require_ready()
        assert call.session is not None, "the call has a connection"
        local = Address(*call.session.transport.get_extra_info("sockname")[:2])
        wait = self._service.members.begin(call.deadline)
        if wait is None:
            self._respond_with_member(call, local)
        else:
            call.wait(wait, lambda call, _: self._respond_with_member(call, local), abandonable=True)

    def _respond_with_member(self, call: RpcCall, local: Address) -> None:
        self._state.require_ready()
        urls = self._urls.list_all(self._service.members.list_announcements(), call.authority, local)
        # The member has no peers, but some clients expect the field.
        member = pb.Member(ID=self._headers.member_id, name=MEMBER_NAME, peerURLs=urls, clientURLs=urls)
        self._headers.respond(call, 0, pb.MemberListResponse(members=[member]))

    def status(self, call: RpcCall, message: bytes) -> None:
        """Describe the member. The position in the log stands for the index of Raft."""
        pb.StatusRequest.FromString(message)
        state = self._state
        state.require_ready()
        size_bytes, max_bytes = self._service.reads.measure_store(call)
        size_bytes = max(1, size_bytes)  # etcdctl divides by it
        has_leader = state.has_leader()
        response = pb.StatusResponse(
            version=ETCD_VERSION,
            storageVersion=ETCD_VERSION,
            dbSize=size_bytes,
            dbSizeInUse=size_bytes,
            dbSizeQuota=max_bytes,
            leader=self._headers.member_id if has_leader else 0,
            errors=[] if has_leader else ["etcdserver: no leader"],
            raftIndex=state.position,
            raftAppliedIndex=state.position,
            raftTerm=state.term,
            downgradeInfo=pb.DowngradeInfo(),
        )
        self._headers.respond(call, state.told_revision(call), response)

    def alarm(self, call: RpcCall, message: bytes) -> None:
        """List or disarm the alarms, of which there are none. A full store takes writes again once it has room."""
        if pb.AlarmRequest.FromString(message).action == pb.AlarmRequest.ACTIVATE:
            raise StatusError(UNIMPLEMENTED, "this store has no alarms; use writeMode ReadOnly to stop all writes")
        self._respond_with_header(call)

    def defragment(self, call: RpcCall, message: bytes) -> None:
        """Do nothing, because there is no file. Scheduled jobs of maintenance still succeed."""
        pb.DefragmentRequest.FromString(message)
        self._respond_with_header(call)

    def _respond_with_header(self, call: RpcCall) -> None:
        self._state.require_ready()
        call.respond(self._headers.encode(self._state.told_revision(call)))

    def hash_store(self, call: RpcCall, message: bytes) -> None:
        """Return a checksum of all keys. It is equal at all replicas, but differs from etcd's."""
        pb.HashRequest.FromString(message)
        self._hash(call, 0, pb.HashResponse())

    def hash_keys(self, call: RpcCall, message: bytes) -> None:
        """Like `hash_store`, at a revision."""
        self._hash(call, max(0, pb.HashKVRequest.FromString(message).revision), pb.HashKVResponse())

    def _hash(self, call: RpcCall, revision: int, response: _HashResponse) -> None:
        branch = Branch((), (Range(b"", None, revision),))
        self._runner.run(call, branch, functools.partial(self._begin_hash, revision, response))

    def _begin_hash(self, revision: int, response: _HashResponse, call: RpcCall, result: BranchResult) -> None:
        found = result.steps[0]
        assert isinstance(found, RangeResult), "the step was a range"
        response.hash = _EMPTY_HASH
        if isinstance(response, pb.HashKVResponse):
            response.hash_revision = revision or result.revision
            response.compact_revision = self._state.find_compaction_before(response.hash_revision) or -1
        self._hash_slice(call, result.revision, response, found.items)

    def _hash_slice(self, call: RpcCall, revision: int, response: _HashResponse, items: list[Item]) -> None:
        """Move the last items from the list into the checksum."""
        checksum, size_bytes = response.hash, 0
        for _ in range(min(_SLICE_ITEMS, len(items))):
            encoded = encode_key_value(1, *items.pop())
            checksum = zlib.crc32(encoded, checksum)
            size_bytes += len(encoded)
            if size_bytes >= _SLICE_BYTES:
                break
        response.hash = checksum
        if items:
            call.defer(functools.partial(self._hash_slice, call, revision, response, items), needs_room=False)
        else:
            self._headers.respond(call, revision, response)

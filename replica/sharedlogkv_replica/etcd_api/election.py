"""etcd's service `Election`. An election is a line (`lock_line.py`), and the value of its first key is the leader's."""

import functools
from typing import Final, final

from sharedlogkv_replica.core.changes.history import revision_of_event
from sharedlogkv_replica.core.records import Revision, lease_id_of, lease_number
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    Item,
    Relation,
    Update,
)
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.errors import HistoryGone
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.encoding import encode_key_value
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.lock_line import (
    KEY_NOT_PROVIDED,
    Place,
    Waiter,
    read_when_admitted,
    select_first,
    take_item,
)
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.watch import Watcher

NOT_LEADER: Final = status.UNKNOWN, "election: not leader"
NO_LEADER: Final = status.UNKNOWN, "election: no leader"
LEADER_NOT_PROVIDED: Final = status.UNKNOWN, '"leader" field must be provided'

_KV_FIELD: Final = 2


@final
class ElectionHandlers:
    """The handlers of the service."""

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner) -> None:
        self._service = service
        self._headers = headers
        self._runner = runner

    def campaign(self, call: RpcCall, message: bytes) -> None:
        """Wait until the client leads, and answer with the key that proves it."""
        self._runner.check_write_size(message)
        request = pb.CampaignRequest.FromString(message)
        name = request.name

        def respond(place: Place, _: Revision) -> None:
            leader = pb.LeaderKey(name=name, key=place.key, rev=place.create_revision, lease=lease_number(place.lease))
            self._headers.respond(call, place.mod_revision, pb.CampaignResponse(leader=leader))

        waiter = Waiter(self._service, self._runner, call, name, on_first=respond, lost=NOT_LEADER)
        waiter.enter(request.lease, request.value)

    def proclaim(self, call: RpcCall, message: bytes) -> None:
        """Change the leader's value."""
        self._runner.check_write_size(message)
        request = pb.ProclaimRequest.FromString(message)
        still_leads, leader = _parse_leader(request), request.leader
        update = Update(leader.key, request.value, lease_id_of(leader.lease), keeps_lease=not leader.lease)

        def respond(call: RpcCall, result: BranchResult) -> None:
            if not result.succeeded:
                raise errors.build_error(NOT_LEADER)
            call.respond(self._headers.encode(result.revision))

        self._runner.run(call, Branch((still_leads,), (update,)), respond)

    def resign(self, call: RpcCall, message: bytes) -> None:
        """Delete the leader's key. It is no error if the client no longer leads."""
        still_leads = _parse_leader(pb.ResignRequest.FromString(message))
        deletion = Branch((still_leads,), (DeleteRange(still_leads.key),))
        self._runner.run(call, deletion, lambda call, result: call.respond(self._headers.encode(result.revision)))

    def leader(self, call: RpcCall, message: bytes) -> None:
        """Answer with the leader's key and value."""

        def respond(call: RpcCall, result: BranchResult) -> None:
            leader = take_item(result.steps[0])
            if leader is None:
                raise errors.build_error(NO_LEADER)
            call.respond(self._headers.encode(result.revision) + encode_key_value(_KV_FIELD, *leader))

        first = select_first(pb.LeaderRequest.FromString(message).name, keys_only=False)
        self._runner.run(call, Branch(then=(first,)), respond)

    def observe(self, call: RpcCall, message: bytes) -> None:
        """Stream the leader's key and value: now, and after each change."""
        _Observer(self._service, self._headers, self._runner, call, pb.LeaderRequest.FromString(message).name).start()


def _parse_leader(request: pb.ProclaimRequest | pb.ResignRequest) -> Compare:
    """Return the condition that the key of a request's leader still exists."""
    if not request.HasField("leader"):
        raise errors.build_error(LEADER_NOT_PROVIDED)
    if not request.leader.key:
        raise errors.build_error(KEY_NOT_PROVIDED)
    return Compare(request.leader.key, ONE_KEY, CompareTarget.CREATE, Relation.EQUAL, request.leader.rev)


@final
class _Observer:
    """One call of `Observe`. It gets each value of a leader. As in etcd, it may miss a leader that has left at once."""

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner, call: RpcCall, name: bytes) -> None:
        self._service = service
        self._headers = headers
        self._runner = runner
        self._call = call
        self._first = select_first(name, keys_only=False)
        self._leader_key: bytes | None = None
        self._last_sent = b"", b""  # key and header `slkv-rev`
        self._watcher: Watcher | None = None

    def start(self) -> None:
        self._call.on_cancel, self._call.on_writable = self._close_watcher, self._notice
        self._runner.run(self._call, Branch(then=(self._first,)), self._follow)

    def _read_again(self) -> None:
        self._close_watcher()
        read_when_admitted(self._runner, self._call, Branch(then=(self._first,)), self._follow)

    def _follow(self, call: RpcCall, result: BranchResult) -> None:
        leader, self._leader_key = take_item(result.steps[0]), None
        if leader is not None:
            self._send(leader, result.revision)
        try:
            self._watcher = self._service.watches.open_whole(
                call, (self._first.key, self._first.end), after=result.revision, with_previous=False
            )
        except HistoryGone:
            self._read_again()
        else:
            self._watcher.start(functools.partial(call.run, self._notice))

    def _notice(self) -> None:
        if self._watcher is None or not self._call.may_send():
            return
        try:
            events = [event for changes in self._watcher.read() for event in changes.events]
        except HistoryGone:
            self._read_again()
            return
        self._watcher.mark_sent()
        for event in events:
            key, rev, value, _, _ = event
            if value is None and key == self._leader_key:
                self._read_again()
                return
            if value is not None and self._leader_key in (None, key):
                self._send((key, rev, value), revision_of_event(event))

    def _send(self, leader: Item, revision: Revision) -> None:
        self._leader_key = leader[0]
        if leader[:2] != self._last_sent:
            self._last_sent = leader[:2]
            self._call.send(self._headers.encode(revision) + encode_key_value(_KV_FIELD, *leader))

    def _close_watcher(self) -> None:
        if self._watcher is not None:
            self._watcher.close()
            self._watcher = None

"""etcd's service `Lock`. `lock_line.py` has the keys and the waiting."""

from typing import Final, final

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.branches import Branch, DeleteRange
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.lock_line import KEY_NOT_PROVIDED, Place, Waiter
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.service import Service

SESSION_EXPIRED: Final = status.UNKNOWN, "mutex: session is expired"


@final
class LockHandlers:
    """The handlers of the service."""

    def __init__(self, service: Service, headers: ResponseHeaders, runner: Runner) -> None:
        self._service = service
        self._headers = headers
        self._runner = runner

    def lock(self, call: RpcCall, message: bytes) -> None:
        """Wait for a lock, and answer with its key. The lock is held until this key is deleted."""
        request = pb.LockRequest.FromString(message)

        def respond(place: Place, revision: Revision) -> None:
            self._headers.respond(call, revision, pb.LockResponse(key=place.key))

        waiter = Waiter(self._service, self._runner, call, request.name, on_first=respond, lost=SESSION_EXPIRED)
        waiter.enter(request.lease, b"")

    def unlock(self, call: RpcCall, message: bytes) -> None:
        """Delete the key of a lock."""
        key = pb.UnlockRequest.FromString(message).key
        if not key:
            raise errors.build_error(KEY_NOT_PROVIDED)
        deletion = Branch(then=(DeleteRange(key),))
        self._runner.run(call, deletion, lambda call, result: call.respond(self._headers.encode(result.revision)))

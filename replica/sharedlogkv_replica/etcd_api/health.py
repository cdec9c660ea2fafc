"""gRPC's health service (doc/health-checking.md of the gRPC project). As in etcd, only the empty name is known."""

from typing import Final, final

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.open_calls import OpenCalls
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import NOT_FOUND, StatusError
from sharedlogkv_replica.service.state import StoreState

_SERVING: Final = pb.HealthCheckResponse(status=pb.HealthCheckResponse.SERVING).SerializeToString()
_NOT_SERVING: Final = pb.HealthCheckResponse(status=pb.HealthCheckResponse.NOT_SERVING).SerializeToString()
_UNKNOWN: Final = pb.HealthCheckResponse(status=pb.HealthCheckResponse.SERVICE_UNKNOWN).SerializeToString()


@final
class HealthHandlers:
    """The handlers of the service. A replica serves while it is ready, because it answers reads without a leader."""

    def __init__(self, state: StoreState) -> None:
        self._state = state
        self._watches = OpenCalls()

    def check(self, call: RpcCall, message: bytes) -> None:
        """Answer with the present status."""
        if pb.HealthCheckRequest.FromString(message).service:
            raise StatusError(NOT_FOUND, "unknown service")
        call.respond(self._encode_status())

    def watch(self, call: RpcCall, message: bytes) -> None:
        """Send the present status, and each change of it."""
        if pb.HealthCheckRequest.FromString(message).service:
            call.send(_UNKNOWN)
            return
        last_sent = b""

        def send_change() -> None:
            nonlocal last_sent
            if self._encode_status() != last_sent:
                last_sent = self._encode_status()
                call.send(last_sent)

        send_change()
        self._watches.add(call, send_change)

    def _encode_status(self) -> bytes:
        return _SERVING if self._state.is_serving else _NOT_SERVING

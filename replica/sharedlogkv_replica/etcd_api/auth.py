"""etcd's service `Auth`, without the management of users and roles, which are in the access file."""

from typing import final

from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.service import Service


@final
class AuthHandlers:
    """The handlers of the service. Anyone may call them, so they hide the revision from unauthenticated clients."""

    def __init__(self, service: Service, headers: ResponseHeaders) -> None:
        self._guard = service.guard
        self._state = service.state
        self._headers = headers

    def status(self, call: RpcCall, message: bytes) -> None:
        """Tell whether calls need credentials."""
        pb.AuthStatusRequest.FromString(message)
        self._state.require_ready()
        is_open = self._guard.is_open
        response = pb.AuthStatusResponse(enabled=not is_open, authRevision=1)
        self._headers.respond(call, self._state.revision if is_open else 0, response)

    def authenticate(self, call: RpcCall, message: bytes) -> None:
        """Check the password as a token of the store, and return it as the token, which every replica then accepts.

        The token names the user, so the name in the request is ignored, as in HTTP's `Basic`.
        """
        token = pb.AuthenticateRequest.FromString(message).password
        if self._guard.is_open:
            raise errors.build_error(errors.AUTHENTICATION_DISABLED)
        call.authorization = b"Bearer " + token.encode()
        try:
            self._guard.admit_and_log(call, check_rate=True)
        except AccessDenied as denial:
            if denial.reason in (DenialReason.REQUEST_LIMIT, DenialReason.CONNECTION_LIMIT):
                raise
            raise errors.build_error(errors.AUTHENTICATION_FAILED) from denial
        self._state.require_ready()
        self._headers.respond(call, self._state.revision, pb.AuthenticateResponse(token=token))

"""Cross-origin requests of browsers (the Fetch Standard, "CORS protocol")."""

from typing import Final

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.http_server.messages import Request, Response

FIELDS: Final = frozenset({b"origin", b"access-control-request-method"})

_RESPONSE_HEADERS: Final = (
    b"Access-Control-Allow-Origin: %b\r\n"
    b"Access-Control-Allow-Credentials: true\r\n"
    b"Access-Control-Expose-Headers: "
    b"ETag, Idempotency-Replayed, Location, Retry-After, "
    b"SLKV-Filter, SLKV-Lag-Ms, SLKV-Lease, SLKV-Token, WWW-Authenticate\r\n"
)
_PREFLIGHT_HEADERS: Final = (
    b"Access-Control-Allow-Methods: %b\r\n"
    b"Access-Control-Allow-Headers: "
    b"Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, SLKV-Token\r\n"
    b"Access-Control-Max-Age: 600\r\n"
)


def check_origin(policy: AccessPolicy, request: Request) -> None:
    """Refuse the request of a page whose origin is not listed.

    It is not enough to leave out the CORS headers. A browser may send a POST without a preflight. It automatically adds
    a stored password or client certificate.

    Raises:
        AccessDenied: the origin is not listed.
    """
    origin = request.headers.get(b"origin")
    if origin is not None and origin not in policy.cors_origins:
        raise AccessDenied(DenialReason.ORIGIN, "the origin of this page is not in the store's corsOrigins")


def response_headers(policy: AccessPolicy, request: Request) -> bytes:
    """Return the header lines that let a page read the response; nothing if its origin is not listed."""
    origin = request.headers.get(b"origin", b"")
    return _RESPONSE_HEADERS % origin if origin in policy.cors_origins else b""


def is_preflight(request: Request) -> bool:
    """Return whether a browser asks for permission to send a request. A preflight never has credentials."""
    return request.method == b"OPTIONS" and request.headers.keys() >= FIELDS


def preflight_response(methods: bytes) -> Response:
    """Return the response to a preflight for a path with these methods."""
    return Response(204, _PREFLIGHT_HEADERS % methods)

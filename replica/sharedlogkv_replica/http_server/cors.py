"""Cross-origin requests of browsers (the Fetch Standard, "CORS protocol")."""

import re
from typing import Final

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.http_server.messages import Request, Response

FIELDS: Final = frozenset({b"origin", b"access-control-request-method"})
SITE_FIELD: Final = b"sec-fetch-site"
"""The further field that a port with pages of its own must read (W3C, "Fetch Metadata Request Headers")."""

_NOT_REBINDABLE: Final = re.compile(
    rb"https://.+ | http://(?: localhost | [0-9]+(?:\.[0-9]+){3} | \[[0-9a-f:]+\] ) (?: :[0-9]+ )?", re.VERBOSE
)
"""Origins that DNS rebinding cannot point at this port: the browser checks a certificate, or asks no name server."""

_RESPONSE_HEADERS: Final = (
    b"Access-Control-Allow-Origin: %b\r\n"
    b"Access-Control-Allow-Credentials: true\r\n"
    b"Access-Control-Expose-Headers: "
    b"ETag, Idempotency-Replayed, Location, Retry-After, "
    b"SLKV-Doubt, SLKV-Filter, SLKV-Lag-Ms, SLKV-Lease, SLKV-Time, SLKV-Token, SLKV-User, WWW-Authenticate\r\n"
)
_PREFLIGHT_HEADERS: Final = (
    b"Access-Control-Allow-Methods: %b\r\n"
    b"Access-Control-Allow-Headers: Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, "
    b"Last-Event-ID, SLKV-Accept-Doubt, SLKV-Omit-Leases, SLKV-Resumes, SLKV-Token\r\n"
    b"Access-Control-Max-Age: 600\r\n"
)


def check_origin(policy: AccessPolicy, request: Request, *, has_pages: bool = False) -> None:
    """Refuse the request of a page whose origin is not listed. With `has_pages`, the port's own origin is accepted too.

    It is not enough to leave out the CORS headers. A browser may send a POST without a preflight. It automatically adds
    a stored password or client certificate.

    By DNS rebinding, any site can make this port a part of its own origin. Such a page has no credentials, so only an
    open store must refuse it. Its reads can't be refused, because a browser sends them without `Origin`.

    Raises:
        AccessDenied: the origin is not listed.
    """
    origin = request.headers.get(b"origin")
    if origin is None or origin in policy.cors_origins:
        return
    if not (has_pages and _is_same_origin(origin, request)):
        raise AccessDenied(DenialReason.ORIGIN, "the origin of this page is not in the store's corsOrigins")
    if (
        policy.anonymous is not None
        and request.method not in (b"GET", b"HEAD")
        and not _NOT_REBINDABLE.fullmatch(origin)
    ):
        detail = (
            "an open store accepts no writes from a page at http:// with a host name; "
            "use https://, localhost or an IP address, or add the origin to the store's corsOrigins"
        )
        raise AccessDenied(DenialReason.ORIGIN, detail)


def _is_same_origin(origin: bytes, request: Request) -> bool:
    """Return whether the page has the origin to which the browser has sent the request.

    `Sec-Fetch-Site` is right even behind a proxy that changes `Host`. Browsers send it only to HTTPS and to loopback.
    """
    scheme, _, authority = origin.partition(b"://")
    if scheme not in (b"http", b"https") or not authority:
        return False
    site = request.headers.get(SITE_FIELD)
    return authority == request.host if site is None else site == b"same-origin"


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

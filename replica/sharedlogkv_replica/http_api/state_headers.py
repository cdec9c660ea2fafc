"""Header lines that describe the state behind a response: token, version (ETag), lease, origin and lag.

The token of a response is never older than the token of its request. So a client can always send the latest token that
it received, whatever the status was, and never sees older data than before.
"""

from urllib.parse import quote

from sharedlogkv_replica.core.packed_origins import PackedOrigin, time_of, user_of
from sharedlogkv_replica.core.reads.token import Token, parse_token
from sharedlogkv_replica.core.records import LeaseId, Revision
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.errors import InvalidToken
from sharedlogkv_replica.service.state import StoreState


def state_headers(state: StoreState, sent: bytes | None = None) -> bytes:
    """Return token and lag of the map; nothing while the replica is not ready, because the map may be incomplete.

    `sent` is the token of the request. If the map has not reached it, it is the token of the response too. Such a
    response shows nothing of the map. It makes no statement about a write that failed or is in doubt.
    """
    if not state.is_ready:
        return b""
    revision = later(state.revision, sent, state.token_id)
    return token_header(state.token_id, revision) + lag_header(state)


def later(revision: Revision, sent: bytes | None, log_id: str) -> Revision:
    """Return the higher one of `revision` and the revision of `sent`, if `sent` is a valid token of the same log."""
    if sent is None:
        return revision
    try:
        token = parse_token(sent.decode("latin-1"))
    except InvalidToken:
        return revision
    return max(revision, token.revision) if token.log_id == log_id else revision


def token_header(log_id: str, revision: Revision) -> bytes:
    """Return the token for `revision`."""
    return f"SLKV-Token: {Token(log_id, revision)}\r\n".encode("ascii")


def lag_header(state: StoreState) -> bytes:
    """Return the lag of the map behind the log; nothing while the replica is not ready."""
    return b"SLKV-Lag-Ms: %d\r\n" % state.lag_ms() if state.is_ready else b""


def lease_header(lease_id: LeaseId) -> bytes:
    """Return the lease of a key; nothing for `NO_LEASE`."""
    return b"SLKV-Lease: %b\r\n" % lease_id.encode() if lease_id else b""


def origin_headers(origin: PackedOrigin) -> bytes:
    """Return the time and the user of a key's last change, as far as they are known. The user is percent-encoded."""
    time_ms, user = time_of(origin), user_of(origin)
    time_line = f"SLKV-Time: {format_time(time_ms)}\r\n" if time_ms else ""
    user_line = f"SLKV-User: {quote(user, safe=':@/')}\r\n" if user else ""
    return (time_line + user_line).encode("ascii")


def etag_header(version: Revision, *, is_weak: bool = False) -> bytes:
    """Return the version of a key as an entity tag. A foreign record has a weak tag (`foreign_records.py`)."""
    return b'ETag: %b"%d"\r\n' % (b"W/" if is_weak else b"", version)

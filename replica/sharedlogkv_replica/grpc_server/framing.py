"""The form of gRPC's messages and header fields (doc/PROTOCOL-HTTP2.md of the gRPC project). No IO here.

The texts of the errors are those of gRPC for Go where it has the same error.
"""

import zlib
from typing import Final
from urllib.parse import quote

from sharedlogkv_replica.grpc_server.http2 import Headers
from sharedlogkv_replica.grpc_server.status import INTERNAL, RESOURCE_EXHAUSTED, StatusError
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard

PREFIX_BYTES: Final = 5
"""Each message follows a flag for compression and its length."""
ANONYMOUS_LIMIT_BYTES: Final = 16 * 1024
"""Limit of a message without credentials, which must not use up the memory budget."""

CONTENT_TYPE: Final = b"application/grpc"
RESPONSE_HEADERS: Final[Headers] = ((b":status", b"200"), (b"content-type", CONTENT_TYPE))
OK_TRAILERS: Final[Headers] = ((b"grpc-status", b"0"),)
ACCEPT_ENCODING: Final[Headers] = ((b"grpc-accept-encoding", b"gzip,identity"),)

_UNESCAPED: Final = "".join([chr(code) for code in range(0x20, 0x7F) if chr(code) != "%"])
_STATUS_MESSAGE_CHARACTERS: Final = 512  # clients limit the trailers to 8 KiB, and escapes make a text longer
_UNIT_SECONDS: Final = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}
_GZIP: Final = 16 + zlib.MAX_WBITS
_MAX_GZIP_MEMBERS: Final = 32  # each one costs a copy of the rest of the message
_NOT_DECOMPRESSED: Final = "grpc: failed to decompress the received message"


def render_prefix(size_bytes: int) -> bytes:
    """Return the prefix of a message that is not compressed."""
    return size_bytes.to_bytes(PREFIX_BYTES, "big")


def parse_length(prefix: bytes) -> int:
    """Return the size of the message that follows the first `PREFIX_BYTES` of `prefix`."""
    return prefix[1] << 24 | prefix[2] << 16 | prefix[3] << 8 | prefix[4]


def render_trailers(code: int, message: str) -> Headers:
    """Return the fields that carry a status."""
    text = quote(message[:_STATUS_MESSAGE_CHARACTERS].strip(), safe=_UNESCAPED, errors="replace")
    return (b"grpc-status", b"%d" % code), (b"grpc-message", text.encode())


def parse_timeout(value: bytes) -> float:
    """Return the value of `grpc-timeout` in seconds.

    Raises:
        StatusError: the value is malformed.
    """
    digits, unit_seconds = value[:-1], _UNIT_SECONDS.get(value[-1:])
    if unit_seconds is None or len(digits) > 18 or not digits.isdigit():
        raise StatusError(INTERNAL, "malformed grpc-timeout: it must be a number and one of the units H, M, S, m, u, n")
    return int(digits) * unit_seconds


def find_limit_bytes(guard: Guard, call: Call, usual_bytes: int) -> int:
    """Return the size limit of a request of an admitted call. It is small if the call has no credentials."""
    return usual_bytes if call.caller is not None or guard.is_open else ANONYMOUS_LIMIT_BYTES


def check_size(size_bytes: int, limit_bytes: int) -> None:
    """Refuse a message that is too large.

    Raises:
        StatusError: it is too large.
    """
    if size_bytes > limit_bytes:
        raise StatusError(
            RESOURCE_EXHAUSTED, f"grpc: received message larger than max ({size_bytes} vs. {limit_bytes})"
        )


def decompress(message: bytes, limit_bytes: int) -> bytes:
    """Return the content of a message in gzip's format. No more than the limit is ever unpacked.

    Raises:
        StatusError: the message is damaged, or its content is too large.
    """
    content = b""
    for _ in range(_MAX_GZIP_MEMBERS):
        decompressor = zlib.decompressobj(_GZIP)
        try:
            content += decompressor.decompress(message, limit_bytes + 1 - len(content))
        except zlib.error as error:
            raise StatusError(INTERNAL, f"{_NOT_DECOMPRESSED}: {error}") from error
        if len(content) > limit_bytes:
            raise StatusError(
                RESOURCE_EXHAUSTED, f"grpc: received message after decompression larger than max {limit_bytes}"
            )
        if not decompressor.eof:
            raise StatusError(INTERNAL, f"{_NOT_DECOMPRESSED}: it ends within a gzip member")
        message = decompressor.unused_data
        if not message:
            return content
    raise StatusError(INTERNAL, f"{_NOT_DECOMPRESSED}: it has more than {_MAX_GZIP_MEMBERS} gzip members")

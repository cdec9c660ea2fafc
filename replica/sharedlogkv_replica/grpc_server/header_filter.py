"""Takes the header blocks out of the input of a connection, before libnghttp2 gets it. See ADR 24.

The library gets a constant block in place of each one. So it never sees a field that it would refuse, and that gRPC for
Go accepts: a malformed, empty or missing `:authority`, blanks around a value, fields of HTTP/1.1, or large metadata.
It also holds back a bandwidth probe (`Http2.answer_probe`). All other frames pass unchanged.

Source of the frames' form: RFC 9113 sections 4.1, 6.2 and 6.10.
"""

from typing import Final, final

from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.grpc_server.header_decoder import Fields, HeaderDecoder, MalformedBlock

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
MAX_CONTINUATIONS: Final = 1024
"""Limit of the further frames of one block. They have room for 16 MiB, which is the limit of gRPC for Go."""

BANDWIDTH_PROBE: Final = b"\0\0\x08\x06\0\0\0\0\0" + bytes([2, 4, 16, 16, 9, 14, 7, 7])
"""The PING by which gRPC for Go measures the bandwidth-delay product. Its keepalives have another payload."""

_PROTOCOL_ERROR: Final = 0x1
_FRAME_SIZE_ERROR: Final = 0x6
_COMPRESSION_ERROR: Final = 0x9
_ENHANCE_YOUR_CALM: Final = 0xB

_FRAME_HEADER_BYTES: Final = 9
_MAX_FRAME_BYTES: Final = 16_384  # the default of SETTINGS_MAX_FRAME_SIZE
_HEADERS: Final = 0x1
_PING: Final = 0x6
_CONTINUATION: Final = 0x9
_END_STREAM: Final = 0x1
_END_HEADERS: Final = 0x4
_PADDED: Final = 0x8
_PRIORITY: Final = 0x20
_PRIORITY_BYTES: Final = 5

_REQUEST_BLOCK: Final = b"\x83\x86\x84\x01\x01x"  # POST http://x/
# Length, type and flags of the substitutes. The index is the flag `_END_STREAM`.
_REQUEST_STARTS: Final = [b"\0\0\6\1\4", b"\0\0\6\1\5"]
_TRAILERS_STARTS: Final = [b"\0\0\0\1\4", b"\0\0\0\1\5"]


class Violation(ReplicaError):
    """The client has broken the framing. The connection must end with this error code."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code = code


@final
class HeaderFilter:
    """Filters the input of one connection, from its preface on. `HeaderDecoder` explains the arguments.

    Attributes:
        requests: the fields of the complete requests, by stream. The owner removes them.
    """

    def __init__(self, names: frozenset[bytes], limit_bytes: int) -> None:
        self.requests: dict[int, Fields] = {}
        self._decoder = HeaderDecoder(names, limit_bytes)
        self._rest = b""  # an incomplete frame header, or an incomplete frame of a block
        self._passing_bytes = len(PREFACE)  # the rest of any other frame
        self._newest_stream_id = 0
        self._block_stream_id = 0  # 0 between two blocks
        self._block_flags = self._continuations = 0
        self._holds_probe = False

    def filter(self, received: bytes) -> bytes:
        """Return the input for the library.

        Raises:
            Violation: a block or one of its frames is not valid.
        """
        data = self._rest + received if self._rest else received
        parts: list[bytes] = []
        passed, position, size = 0, self._passing_bytes, len(data)  # `parts` has the input up to `passed`
        while position + _FRAME_HEADER_BYTES <= size:
            kind = data[position + 3]
            length = data[position] << 16 | data[position + 1] << 8 | data[position + 2]
            end = position + _FRAME_HEADER_BYTES + length
            if kind == _HEADERS or self._block_stream_id:
                if length > _MAX_FRAME_BYTES:
                    raise Violation(_FRAME_SIZE_ERROR, "a frame is too large")
                if end > size:
                    break
                parts.append(data[passed:position])
                self._take_frame(data, position, end, parts)
                passed = end
            elif kind == _PING and self._newest_stream_id and not self._holds_probe:
                self._holds_probe = data[position:end] == BANDWIDTH_PROBE
                if self._holds_probe:
                    parts.append(data[passed:position])
                    passed = end
            position = end
        self._passing_bytes = position - size if position > size else 0
        self._rest = data[position:]
        parts.append(data[passed:position])
        return b"".join(parts)

    def release_probe(self) -> bytes:
        """Return the held probe for the library; empty if there is none, or if the library is within a frame."""
        if not self._holds_probe or self._passing_bytes:
            return b""
        self._holds_probe = False
        return BANDWIDTH_PROBE

    def _take_frame(self, data: bytes, start: int, end: int, parts: list[bytes]) -> None:
        """Decode a frame of a block. After the last one, append the substitute to `parts`."""
        flags = data[start + 4]
        stream_id = (data[start + 5] & 0x7F) << 24 | data[start + 6] << 16 | data[start + 7] << 8 | data[start + 8]
        fragment = data[start + _FRAME_HEADER_BYTES : end]
        if self._block_stream_id:
            self._check_continuation(data[start + 3], stream_id)
        elif stream_id:
            self._block_stream_id, self._block_flags, self._continuations = stream_id, flags, 0
            if flags & (_PADDED | _PRIORITY):
                fragment = _find_fragment(fragment, flags)
        else:
            raise Violation(_PROTOCOL_ERROR, "a block has no stream")
        try:
            self._decoder.feed(fragment)
            if not flags & _END_HEADERS:
                return
            fields = self._decoder.finish()
        except MalformedBlock as error:
            raise Violation(_COMPRESSION_ERROR, str(error)) from error
        self._block_stream_id = 0
        is_request = stream_id > self._newest_stream_id
        parts.append((_REQUEST_STARTS if is_request else _TRAILERS_STARTS)[self._block_flags & _END_STREAM])
        parts.append(data[start + 5 : start + _FRAME_HEADER_BYTES])
        if is_request:
            parts.append(_REQUEST_BLOCK)
            self._newest_stream_id = stream_id
            self.requests[stream_id] = fields

    def _check_continuation(self, kind: int, stream_id: int) -> None:
        if kind != _CONTINUATION or stream_id != self._block_stream_id:
            raise Violation(_PROTOCOL_ERROR, "another frame interrupts a block")
        self._continuations += 1
        if self._continuations > MAX_CONTINUATIONS:
            raise Violation(_ENHANCE_YOUR_CALM, "a block has too many frames")


def _find_fragment(payload: bytes, flags: int) -> bytes:
    """Return the payload of a HEADERS frame without padding and priority."""
    start = (1 if flags & _PADDED else 0) + (_PRIORITY_BYTES if flags & _PRIORITY else 0)
    if start > len(payload):
        raise Violation(_FRAME_SIZE_ERROR, "a frame is too small for its flags")
    end = len(payload) - (payload[0] if flags & _PADDED else 0)
    if start > end:
        raise Violation(_PROTOCOL_ERROR, "the padding is longer than its frame")
    return payload[start:end]

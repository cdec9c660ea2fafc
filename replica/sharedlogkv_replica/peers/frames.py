"""Frames of the connections between replicas: splits received bytes, and collects the messages to send.

`messages.py` describes the format.
"""

from collections import deque
from collections.abc import Iterator

from sharedlogkv_replica.errors import PeerFault, PeerRefused
from sharedlogkv_replica.peers.messages import (
    FRAME_LENGTH,
    FRAME_TARGET_BYTES,
    MESSAGE_OVERHEAD_BYTES,
    PeerMessage,
    encode_frame,
)


class FrameSplitter:
    """Splits a stream of bytes into frames.

    Attributes:
        limit_bytes: largest frame that is accepted, without its length field. It may be changed between two frames.
    """

    __slots__ = ("_held", "_wanted", "limit_bytes")

    def __init__(self, *, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._held = bytearray()
        self._wanted = 0  # size of `_held` from which on it may contain a whole frame

    def split(self, data: bytes) -> Iterator[memoryview]:
        """Yield the content of each frame that `data` completes, without the length field.

        At its end the generator stores the rest of `data`. So exhaust it, or close the connection.

        Raises:
            PeerRefused: a frame is larger than the limit. This is known from its length field, before the frame is
                buffered.
        """
        view = memoryview(data)
        if self._held:
            self._held += data
            if len(self._held) < self._wanted:
                return
            view, self._held = memoryview(self._held), bytearray()
        start, length, self._wanted = 0, len(view), FRAME_LENGTH.size
        while length - start >= FRAME_LENGTH.size:
            (size,) = FRAME_LENGTH.unpack_from(view, start)
            if size > self.limit_bytes:
                text = f"a frame of {size} bytes is announced, and {self.limit_bytes} are the limit"
                raise PeerRefused(PeerFault.OVERSIZE, text)
            end = start + FRAME_LENGTH.size + size
            if end > length:
                self._wanted = FRAME_LENGTH.size + size
                break
            yield view[start + FRAME_LENGTH.size : end]
            start = end
        self._held += view[start:]


class Outbox:
    """Collects messages, and groups them into frames. An empty outbox is falsy.

    A frame is encoded only when it is taken. Until then, its messages share their keys and values with the map.
    """

    __slots__ = ("_frames", "_last_frame_bytes")

    def __init__(self) -> None:
        self._frames: deque[list[PeerMessage]] = deque()
        self._last_frame_bytes = 0

    def __bool__(self) -> bool:
        return bool(self._frames)

    def add(self, message: PeerMessage, size_bytes: int = MESSAGE_OVERHEAD_BYTES) -> bool:
        """Append `message`, and return True if the outbox was empty.

        `size_bytes` is an upper bound of the encoded size.
        """
        was_empty = not self._frames
        if was_empty or self._last_frame_bytes + size_bytes > FRAME_TARGET_BYTES:
            self._frames.append([])
            self._last_frame_bytes = 0
        self._frames[-1].append(message)
        self._last_frame_bytes += size_bytes
        return was_empty

    def pop_frame(self) -> bytearray:
        """Remove the oldest frame, and return it as bytes to send."""
        return encode_frame(self._frames.popleft())

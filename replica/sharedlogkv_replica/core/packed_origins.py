"""The origin of a change (`Origin` in `records.py`) as one string of bytes, for the map and the history.

| bytes | content |
|---|---|
| 6 | time of the change in ms since the epoch, big-endian; 0 if it is unknown |
| up to `USER_LIMIT_BYTES` | name of the user in UTF-8; empty if it is unknown |

No digest covers origins, because replicas of earlier releases compare digests, and have no origins.
"""

from typing import Final, NewType

from sharedlogkv_replica.core.records import TIME_LIMIT_MS, USER_LIMIT_BYTES, Origin

PackedOrigin = NewType("PackedOrigin", bytes)

TIME_BYTES: Final = 6
NO_PACKED_ORIGIN: Final = PackedOrigin(bytes(TIME_BYTES))


def pack_origin(origin: Origin) -> PackedOrigin:
    """Return the time of the change and the user."""
    return PackedOrigin(origin.time_ms.to_bytes(TIME_BYTES, "big") + origin.user.encode())


def time_of(origin: PackedOrigin) -> int:
    """Return the time in ms since the epoch; 0 if it is unknown."""
    time_ms = 0
    for at in range(TIME_BYTES):  # compiled, this beats `int.from_bytes`
        time_ms = time_ms * 256 + origin[at]
    return time_ms if time_ms < TIME_LIMIT_MS else 0  # a snapshot may have any bytes


def user_of(origin: PackedOrigin) -> str:
    """Return the name of the user; empty if it is unknown."""
    return origin[TIME_BYTES:].decode("utf-8", "ignore")


def is_packed_origin(data: bytes) -> bool:
    """Return whether `data` has the length of a packed origin."""
    return TIME_BYTES <= len(data) <= TIME_BYTES + USER_LIMIT_BYTES

"""Chooses the connections that a replica ends, so that their clients move to other replicas (`ports/mover.py`)."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, TypeVar

from sharedlogkv.api.moves import MoveRequest

MIN_RELIEF: Final = 0.02
"""No connections are ended for less than this share of the load. So quiet watches stay beside a heavy connection."""

Connection = TypeVar("Connection")


class Cause(Enum):
    """The cause of a move: too much load, too many connections, or a client that has arrived during a move."""

    LOAD = auto()
    COUNT = auto()
    BOUNCE = auto()


def choose_by_load(shares: Mapping[Connection, float], request: MoveRequest) -> list[Connection]:
    """Return few connections whose `shares` of the load come close to the requested share."""
    candidates = [connection for connection, share in shares.items() if share <= request.max_share]
    missing, available = request.share, sum(shares[connection] for connection in candidates)
    chosen: list[Connection] = []
    for connection in sorted(candidates, key=shares.__getitem__, reverse=True):
        if min(missing, available) < MIN_RELIEF or len(chosen) >= request.limit:
            break
        available -= shares[connection]
        if shares[connection] < 2 * missing:
            chosen.append(connection)
            missing -= shares[connection]
    return chosen


def list_substitutes(shares: Mapping[Connection, float], request: MoveRequest) -> list[Connection]:
    """Return the connections that may go in place of a new one, whose load is unknown. The most typical one is last."""
    if not request.is_by_count:
        shares = {connection: share for connection, share in shares.items() if 0 < share <= request.max_share}
    mean = sum(shares.values()) / max(1, len(shares))
    return sorted(shares, key=lambda connection: -abs(shares[connection] - mean))


def choose_by_count(shares: Mapping[Connection, float], request: MoveRequest, *, open_count: int) -> list[Connection]:
    """Return the requested share of `open_count` connections. The quietest go first, so the load stays where it is."""
    return sorted(shares, key=shares.__getitem__)[: min(request.limit, int(request.share * open_count))]

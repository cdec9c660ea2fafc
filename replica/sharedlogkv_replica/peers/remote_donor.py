"""A donor on another replica, behind a connection of its own.

The receiver asks for each piece, and keeps up to `OPEN_PIECES` requests open. So the donor makes pieces only as fast as
they are loaded, and neither side buffers more than these.
"""

import asyncio
from collections import deque
from typing import Final, TypeVar

from sharedlogkv_replica.errors import PeerRefused
from sharedlogkv_replica.peers.client_connection import PeerClientConnection
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.messages import (
    ErrorResponse,
    PeerResponse,
    PieceRequest,
    PieceResponse,
    SnapshotRequest,
    SnapshotResponse,
)
from sharedlogkv_replica.peers.remote_leader import PeerConnector
from sharedlogkv_replica.replication.start.exchange import Failure, SnapshotOffer, SnapshotTerms, StartFailed

OPEN_PIECES: Final = 8
"""These are 2 MiB, which allow 1 GB/s at a round trip of 2 ms."""
ASKED_PIECES: Final = 3
"""This many requests are sent together, which saves both sides system calls and turns of the loop."""

_Response = TypeVar("_Response", SnapshotResponse, PieceResponse)


async def connect_donor(connector: PeerConnector, address: str) -> "RemoteDonor":
    """Implement `ConnectDonor`. The client's counters are about leaders, so they do not count this connection."""
    try:
        connection = await connector.open(address, counters=PeerCounters())
    except PeerRefused as error:
        raise StartFailed(Failure.UNREACHABLE, str(error)) from error
    if not connection.has_snapshots:
        connection.abort()
        raise StartFailed(Failure.UNREACHABLE, "it runs an earlier release")
    return RemoteDonor(connection)


class RemoteDonor:
    """Implements `DonorLink`."""

    def __init__(self, connection: PeerClientConnection) -> None:
        self._connection = connection
        self._pieces: deque[asyncio.Future[PeerResponse | None]] = deque()

    @property
    def name(self) -> str:
        """See `DonorLink`."""
        return self._connection.peer

    async def ask(self, terms: SnapshotTerms) -> SnapshotOffer:
        """See `DonorLink`."""
        offered = self._connection.ask(SnapshotRequest(terms))
        self._ask_for_pieces()
        return self._expect(SnapshotResponse, await offered, Failure.REFUSED).offer

    async def next_piece(self) -> memoryview | None:
        """See `DonorLink`."""
        response = await self._pieces.popleft()
        if len(self._pieces) <= OPEN_PIECES - ASKED_PIECES:
            self._ask_for_pieces()
        return self._expect(PieceResponse, response, Failure.INTERRUPTED).piece

    def close(self) -> None:
        """See `DonorLink`."""
        self._connection.abort()

    def _ask_for_pieces(self) -> None:
        while len(self._pieces) < OPEN_PIECES:
            self._pieces.append(self._connection.ask(PieceRequest()))

    def _expect(self, kind: type[_Response], response: PeerResponse | None, failure: Failure) -> _Response:
        """Return `response` if it is of this kind. `failure` is the reason if the donor has answered with an error."""
        if isinstance(response, kind):
            return response
        if isinstance(response, ErrorResponse):
            raise StartFailed(failure, response.text[:300])
        if response is not None:
            raise StartFailed(Failure.DAMAGED, "it has answered with another kind of message")
        ended = self._connection.ended
        raise StartFailed(Failure.INTERRUPTED, str(ended.result()) if ended.done() else "it stops")

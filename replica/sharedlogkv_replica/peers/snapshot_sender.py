"""Answers the requests for a snapshot and its pieces on one accepted connection, in their order."""

import asyncio
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.peers.messages import (
    ErrorResponse,
    PeerResponse,
    PieceResponse,
    SnapshotResponse,
)
from sharedlogkv_replica.replication.start.donor import Donation, SnapshotDonor
from sharedlogkv_replica.replication.start.exchange import Failure, SnapshotTerms, StartFailed

_ERROR_KIND: Final = "no-snapshot"


class SnapshotSender:
    """Sends one snapshot, from its creation until `close`.

    Args:
        donor: takes the snapshot.
        peer: name of the receiver.
        number: number of its `SnapshotRequest`.
        terms: the terms in this request.
        respond: sends a response.

    Attributes:
        is_writable: set while the connection's write buffer has room. No piece is made without room.
    """

    def __init__(
        self,
        donor: SnapshotDonor,
        peer: str,
        number: int,
        terms: SnapshotTerms,
        *,
        respond: Callable[[PeerResponse], None],
    ) -> None:
        self._donor = donor
        self._respond = respond
        self._numbers: asyncio.Queue[int] = asyncio.Queue()  # of the open requests
        self._answering: int | None = number
        self.is_writable = asyncio.Event()
        self.is_writable.set()
        self._task = asyncio.create_task(self._run(peer, number, terms), name="snapshot-sender")

    def ask_for_piece(self, number: int) -> None:
        """Queue the `PieceRequest` with this number."""
        self._numbers.put_nowait(number)

    def close(self) -> None:
        """End the snapshot, because the connection has ended."""
        self._task.cancel()

    async def _run(self, peer: str, number: int, terms: SnapshotTerms) -> None:
        problem = ""
        try:
            async with self._donor.donate(peer, terms) as donation:
                self._answer(SnapshotResponse(number, donation.offer))
                await self._send_while_allowed(donation)
        except StartFailed as error:
            problem = str(error)
        while True:  # the receiver asks ahead
            number = await self._next_number()
            self._answer(ErrorResponse(number, _ERROR_KIND, problem) if problem else PieceResponse(number, None))

    async def _send_while_allowed(self, donation: Donation) -> None:
        """Send all pieces. Raises `StartFailed` as soon as the donor ends the snapshot."""
        sending, watching = asyncio.create_task(self._send(donation)), asyncio.create_task(donation.watch())
        try:
            await asyncio.wait((sending, watching), return_when=asyncio.FIRST_COMPLETED)
            if not sending.done():
                raise StartFailed(Failure.INTERRUPTED, donation.problem)
            sending.result()
        finally:
            sending.cancel()
            watching.cancel()

    async def _send(self, donation: Donation) -> None:
        while not donation.is_complete:
            number = await self._next_number()
            await self.is_writable.wait()
            piece = await donation.next_piece()
            self._answer(PieceResponse(number, None if piece is None else memoryview(piece)))

    async def _next_number(self) -> int:
        if self._answering is None:
            self._answering = await self._numbers.get()
        return self._answering

    def _answer(self, response: PeerResponse) -> None:
        self._answering = None
        self._respond(response)

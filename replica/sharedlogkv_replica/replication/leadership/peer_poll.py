"""Asks all known peers about their maps. After a loss, they know things that the log no longer tells.

Replicas have no list of members. The known peers are those whose addresses the log has named last.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from sharedlogkv_replica.core.control_records import BatchHeader, Claim, ControlRecord, DifferenceReport
from sharedlogkv_replica.errors import PeerRefused, ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.leadership.leader import MapSummary

MAX_ADDRESSES: Final = 8
REVISION_SECONDS: Final = 0.5
"""Time for the peers to tell their revisions. A claim may wait for it. Peers answer without asking the log."""

AskPeer: TypeAlias = Callable[[str], Awaitable[MapSummary | None]]
"""Returns the summary of the peer at an address; None if no replica of this log runs there. Raises `PeerRefused` if
this stays unknown."""
Answers: TypeAlias = dict[str, MapSummary | None]
"""The results of `AskPeer` by address. Silent peers are left out."""


class PeerPoll:
    """The known peers of the replica at `own_address`. `ask` is None if it can't connect to peers."""

    def __init__(self, own_address: str, follower: Follower, committer: PlainCommitter, ask: AskPeer | None) -> None:
        self._own_address = own_address
        self._follower = follower
        self._committer = committer
        self._ask = ask
        self._addresses: dict[str, None] = {}  # the newest is the last

    def note_record(self, record: ControlRecord) -> None:
        """Remember the addresses in a record of the log."""
        if isinstance(record, BatchHeader):
            for donor in () if record.digest is None else record.digest.donors:
                self.note_address(donor.address)
        elif isinstance(record, (Claim, DifferenceReport)):
            self.note_address(record.address)

    def note_address(self, address: str) -> None:
        """Remember the address of a peer, unless it is empty."""
        if address and address != self._own_address:
            self._addresses[address] = self._addresses.pop(address, None)
            if len(self._addresses) > MAX_ADDRESSES:
                del self._addresses[next(iter(self._addresses))]

    async def ask_all(self, *, timeout_seconds: float) -> Answers:
        """Ask all known peers at once."""
        answers: Answers = {}

        async def ask(ask_peer: AskPeer, address: str) -> None:
            with contextlib.suppress(PeerRefused, TimeoutError):
                async with asyncio.timeout(timeout_seconds):
                    answers[address] = await ask_peer(address)

        if self._ask is not None:
            await asyncio.gather(*(ask(self._ask, address) for address in self._addresses))
        return answers

    async def find_lost_revisions(self) -> bool:
        """Note a loss if a peer has a revision that the log lacks. Return False if the log has not told this in time.

        The peer may merely have read further. So its revision counts as lost only if the map still lacks it behind a
        barrier.
        """
        state, starts = self._follower.state, self._follower.starts
        answers = await self.ask_all(timeout_seconds=REVISION_SECONDS)
        revision = max((summary.revision for summary in answers.values() if summary is not None), default=0)
        if revision > state.parts.revisions.revision:
            try:
                await state.offset_waiters.wait(
                    await self._committer.barrier(), timeout_seconds=self._committer.barrier_timeout_seconds
                )
            except ReplicaError:
                return False
            if revision > state.parts.revisions.revision and state.follows_log and self._follower.starts == starts:
                self._follower.note_lost(revision)
        return True

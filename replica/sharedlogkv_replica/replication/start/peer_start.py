"""Chooses the donors of a new replica, and decides when it replays instead.

A replica asks `MAX_ATTEMPTS` peers at most. A peer that can't be reached does not count, and costs little time: the
next one is dialed while the first has not answered (RFC 8305, "Happy Eyeballs"). The last donor is the log itself.

Only the first map of a process comes from a snapshot. A replica that has dropped a map has a reason to distrust its
peers' maps too, and only a replay can compare the log with the dropped map (`core/lost_revisions.py`).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final

import xxhash

from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.digests import Donor, SnapshotNote
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import LogTruncated
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.start.exchange import (
    ConnectDonor,
    DonorLink,
    Failure,
    SnapshotOffer,
    SnapshotTerms,
    StartFailed,
    build_terms,
)
from sharedlogkv_replica.replication.start.loader import SnapshotLoader
from sharedlogkv_replica.replication.start.log_donor import LogDonor
from sharedlogkv_replica.replication.start.progress import Phase, Source, StartProgress
from sharedlogkv_replica.replication.start.receiver import LOG_SECONDS, Receiver
from sharedlogkv_replica.replication.start.search import NamedDonors, find_donors, find_snapshot_offset
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

SMALL_LOG_OFFSETS: Final = 2_000
"""A log with this many offsets at most is replayed. This takes no longer than finding a donor."""
MAX_ATTEMPTS: Final = 2

DIAL_PAUSE_SECONDS: Final = 0.15
ALIVE_SECONDS: Final = 3.0
"""The donors of a header are probably alive for this time, and so long their connections are awaited."""
MIN_CONNECT_SECONDS: Final = 0.3
"""Time for connections to the donors of an older header. Usually all of them are gone."""

MIN_OFFER_SECONDS: Final = 5.0
MAX_OFFER_SECONDS: Final = 60.0
REPLAY_SECONDS_PER_OFFSET: Final = 5e-6
"""A busy donor is awaited about as long as a replay would take, within the limits above."""

MIN_TAIL_OFFSETS: Final = 100_000
"""A tail may have this many offsets, or as many as the snapshot has keys. With a longer one, a replay is better."""


@dataclass(frozen=True, slots=True)
class PeerStartSettings:
    """The settings of a replica that prefers to start from a peer.

    Attributes:
        own: its name and its address. The log may still name them from an earlier process.
        owner: owner of its store.
        connect: connects to a peer; None if the replica has no peers.
        asks_log: False if the snapshots in the log are ignored.
        small_log_offsets: see `SMALL_LOG_OFFSETS`.
    """

    own: Donor
    owner: str
    connect: ConnectDonor | None
    asks_log: bool
    small_log_offsets: int


@dataclass(eq=False, repr=False)
class PeerStart:
    """The attempts of one replica to start from a snapshot.

    Attributes:
        settings: the settings of the replica.
        log: names the donors.
        state: gets the snapshot.
        window: gets its request ids.
        progress: is kept up to date.
        ask_beginning: asks for the log's first offset.
        receiver: the attempt that has got an offer, until `fail` or `succeed`; otherwise None.
    """

    settings: PeerStartSettings
    log: SharedLog
    state: AppliedState
    window: IdempotencyWindow
    progress: StartProgress
    ask_beginning: Callable[[], Awaitable[Position]]
    receiver: Receiver | None = None
    _named: NamedDonors | None = None  # None before the search
    _untried: list[Donor] = field(default_factory=list)
    _attempts_left: int = MAX_ATTEMPTS
    _link: DonorLink | None = None
    _are_peers_exhausted: bool = False

    async def find_snapshot(self, end: Position) -> Receiver | None:
        """Return the receiver of a donor's snapshot; None if the replica shall replay the log, which ends at `end`.

        The state must be empty. Raises the errors of the log.
        """
        if self.progress.phase is not Phase.SEARCHING:
            return None
        if end <= self.settings.small_log_offsets:
            self.progress.enter(Phase.REPLAYING)
            return None
        self.state.readiness = Readiness(False, Reason.REPLAYING, "the replica looks for a snapshot")
        beginning = await self.ask_beginning()
        terms = build_terms(self.settings.owner, beginning)
        while self.receiver is None and self.progress.phase is Phase.SEARCHING:
            try:
                if self._are_peers_exhausted or self.settings.connect is None:
                    self.receiver = await self._ask_log(terms, end)
                else:
                    self._link = await self._connect(await self._search(beginning, end), self.settings.connect)
                    self.receiver = await self._ask(self._link, terms, end)
            except StartFailed as error:
                self.fail(error)
        return self.receiver

    async def _ask_log(self, terms: SnapshotTerms, end: Position) -> Receiver | None:
        """Return the receiver of the log's newest snapshot. If the log names none, begin the replay."""
        self.progress.source, self._are_peers_exhausted = Source.LOG, True
        offset = None if self._named is None else self._named.snapshot_offset
        loader = SnapshotLoader(self.state, self.window)
        try:
            async with asyncio.timeout(LOG_SECONDS):
                if offset is None:
                    log_id, beginning = self.state.log_id, terms.beginning
                    offset = await find_snapshot_offset(self.log, log_id=log_id, beginning=beginning, end=end)
                if not offset:
                    self.progress.enter(Phase.REPLAYING)
                    return None
                self._link = link = LogDonor(self.log, offset, end=await self.log.end())
                offer = await link.ask(terms)
        except (TimeoutError, LogTruncated) as error:
            raise StartFailed(Failure.LOG, "the log has not delivered its snapshot") from error
        loader.note_taken(link.taken_ms)
        return self._begin_receiving(link, offer, loader)

    async def _search(self, beginning: Position, end: Position) -> NamedDonors:
        if self._named is None:
            try:
                self._named = await find_donors(self.log, log_id=self.state.log_id, beginning=beginning, end=end)
            except LogTruncated as error:
                raise StartFailed(Failure.LOG, str(error)) from error
            self._untried = order_donors(self._named.donors, self.settings.own)
        if not self._untried:
            raise StartFailed(Failure.NO_DONOR, "the log names no replica that can donate")
        return self._named

    async def _connect(self, named: NamedDonors, connect: ConnectDonor) -> DonorLink:
        """Return a connection to the first donor that answers. Raises `StartFailed` if none does."""
        is_retry = self._attempts_left < MAX_ATTEMPTS  # so the donors were alive after this header
        seconds = ALIVE_SECONDS if is_retry else max(MIN_CONNECT_SECONDS, ALIVE_SECONDS - named.age_ms / 1000)
        pause_seconds = min(DIAL_PAUSE_SECONDS, seconds / (len(self._untried) + 1))
        undialed, problem = list(self._untried), "no donor answers"
        dials: dict[asyncio.Task[DonorLink], Donor] = {}
        try:
            async with asyncio.timeout(seconds):
                while undialed or dials:
                    if undialed:
                        donor = undialed.pop(0)
                        dials[start_task(_dial(connect, donor))] = donor
                    await asyncio.wait(dials, timeout=pause_seconds, return_when=asyncio.FIRST_COMPLETED)
                    for dial in [dial for dial in dials if dial.done()]:
                        donor = dials.pop(dial)
                        self._untried.remove(donor)
                        try:
                            return dial.result()
                        except StartFailed as error:
                            problem = f"no donor answers; {donor.name}: {error}"
        except TimeoutError:
            self._untried.clear()
        finally:
            for dial in dials:
                if not dial.cancel() and dial.exception() is None:
                    dial.result().close()
        raise StartFailed(Failure.UNREACHABLE, problem)

    async def _ask(self, link: DonorLink, terms: SnapshotTerms, end: Position) -> Receiver:
        self._attempts_left -= 1
        loader = SnapshotLoader(self.state, self.window)
        seconds = min(max(MIN_OFFER_SECONDS, (end - terms.beginning) * REPLAY_SECONDS_PER_OFFSET), MAX_OFFER_SECONDS)
        try:
            async with asyncio.timeout(seconds):
                offer = await link.ask(terms)
        except TimeoutError:
            raise StartFailed(Failure.SLOW, "it has not begun a snapshot in time") from None
        if self.log.keyring is not None and not offer.checks_displacements:
            raise StartFailed(Failure.REFUSED, "its release does not look for records that forged ones displace")
        if is_lagging(offer, end):
            raise StartFailed(Failure.LAGGING, "its snapshot is far behind the log")
        return self._begin_receiving(link, offer, loader)

    def _begin_receiving(self, link: DonorLink, offer: SnapshotOffer, loader: SnapshotLoader) -> Receiver:
        self.progress.enter(Phase.RECEIVING, donor=link.name)
        fields = {"donor": link.name, "position": offer.position, "keys": offer.keys, "size_bytes": offer.size_bytes}
        logger.info("receiving a snapshot", extra=fields)
        return Receiver(
            link, offer, loader, self.state, self.window, self.progress, is_from_log=self._are_peers_exhausted
        )

    def fail(self, error: StartFailed) -> None:
        """End the present attempt. The next call of `find_snapshot` makes another one, if any is left."""
        kind = "" if self._are_peers_exhausted else "the donor "
        reason = str(error) if self._link is None else f"{kind}{self._link.name} has failed: {error}"
        self.close()
        self.progress.fallbacks[error.failure] += 1
        has_next = bool(self._untried) and self._attempts_left > 0
        may_ask_log = self.settings.asks_log and not self._are_peers_exhausted
        self.progress.enter(Phase.SEARCHING if has_next or may_ask_log else Phase.REPLAYING)
        if not has_next:
            self.progress.fallback_reason, self._are_peers_exhausted = reason, True
        is_usual = error.failure in (Failure.NO_DONOR, Failure.UNREACHABLE, Failure.REFUSED)
        fields = {"reason": error.failure.value, "detail": reason, "next": "peer" if has_next else "log"}
        logger.log(logging.INFO if is_usual else logging.WARNING, "a start from a peer was given up", extra=fields)

    def succeed(self) -> None:
        """Note that the map from the snapshot is verified and complete."""
        assert self.receiver is not None, "there was no snapshot"
        fields: dict[str, object] = {"donor": self.progress.donor, "size_bytes": self.receiver.received_bytes}
        fields |= {"keys": len(self.state.store), "seconds": round(self.progress.seconds, 3)}
        logger.info("started from a snapshot" if self.receiver.is_from_log else "started from a peer", extra=fields)
        if self.receiver.is_from_log:
            parts = self.state.parts
            parts.snapshot_note = parts.snapshot_note.merge(SnapshotNote(loaded_at=self.state.position))
        self.close()

    def close(self) -> None:
        """Close the connection to the donor."""
        if self._link is not None:
            self._link.close()
        self._link = self.receiver = None


async def _dial(connect: ConnectDonor, donor: Donor) -> DonorLink:
    return await connect(donor.address)


def order_donors(donors: tuple[Donor, ...], own: Donor) -> list[Donor]:
    """Return the donors in the order in which the replica `own` asks them.

    The leader stays the last. Each new replica has another order of the followers, so that they share the work.
    """
    followers = sorted(donors[:-1], key=lambda donor: xxhash.xxh3_64_intdigest(f"{donor.name} {own.name}".encode()))
    return [donor for donor in (*followers, *donors[-1:]) if donor.name != own.name and donor.address != own.address]


def is_lagging(offer: SnapshotOffer, end: Position) -> bool:
    """Return whether the tail from this snapshot up to `end` takes about as long as a replay."""
    return end - offer.position > max(MIN_TAIL_OFFSETS, offer.keys)

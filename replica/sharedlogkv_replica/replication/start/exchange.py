"""What a donor and a new replica tell each other. `peers/messages.py` has the rules for changing the structs."""

import enum
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeAlias

import msgspec

from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.snapshot.layout import LAYOUT_VERSION
from sharedlogkv_replica.errors import NotReady


class Failure(enum.Enum):
    """Reason why a start from a snapshot was given up. The values are labels of a metric."""

    NO_DONOR = "no-donor"
    UNREACHABLE = "unreachable"
    REFUSED = "refused"
    INTERRUPTED = "interrupted"
    SLOW = "slow"
    LAGGING = "lagging"
    DAMAGED = "damaged"
    DIFFERS = "differs"
    NO_DIGEST = "no-digest"
    MEMORY = "memory"
    LOG = "log"


class StartFailed(NotReady):
    """One attempt to start from a snapshot has failed. The text explains `failure`."""

    def __init__(self, failure: Failure, message: str) -> None:
        super().__init__(message)
        self.failure = failure


class SnapshotTerms(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The conditions under which a snapshot is as good as a replay. The handshake has compared the log's id.

    Attributes:
        layouts: the versions of the layout that the new replica reads.
        owner: owner of its store.
        beginning: the log's first offset. A map that was read from an earlier one has keys that the log has lost.
        takes_blocks: False for earlier releases, which expect joined entries (`core/snapshot/keys.py`).
    """

    layouts: tuple[int, ...]
    owner: str
    beginning: Position
    takes_blocks: bool = False


def build_terms(owner: str, beginning: Position) -> SnapshotTerms:
    """Return the terms of a replica of this release."""
    return SnapshotTerms((LAYOUT_VERSION,), owner, beginning, takes_blocks=True)


class SnapshotOffer(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The snapshot that a donor has taken.

    Attributes:
        position: position of its map.
        keys: number of its keys.
        size_bytes: estimated size of all pieces.
        checks_displacements: False for release 0.4.0, which donates although forged records may displace its keys.
    """

    position: Position
    keys: int
    size_bytes: int
    checks_displacements: bool = False


class SnapshotLabel(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The first piece of a snapshot in the log.

    Attributes:
        terms: the terms that the snapshot meets.
        offer: describes the snapshot.
        taken_ms: the time at which it was taken, by the writer's clock.
    """

    terms: SnapshotTerms
    offer: SnapshotOffer
    taken_ms: int


class DonorLink(Protocol):
    """The source of one snapshot: `peers/remote_donor.py` or `log_donor.py`. Callers set the timeouts."""

    @property
    def name(self) -> str:
        """Name of the donor."""
        ...

    async def ask(self, terms: SnapshotTerms) -> SnapshotOffer:
        """Have the donor take a snapshot. Raises `StartFailed`."""
        ...

    async def next_piece(self) -> memoryview | None:
        """Return the next piece of the snapshot; None after the last one. Raises `StartFailed`."""
        ...

    def close(self) -> None:
        """End the connection, and with it the snapshot. A second call does nothing."""
        ...


ConnectDonor: TypeAlias = Callable[[str], Awaitable[DonorLink]]
"""Connects to the donor at an address. Raises `StartFailed`."""

"""The memory and the long work of one connection, which count for the tenant of its latest request."""

from typing import Final, final

from sharedlogkv_replica.aio.long_work import Job
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.tenants.shares import NO_TENANT
from sharedlogkv_replica.ports.transfers import Room, Transfers
from sharedlogkv_replica.service.session import Session

MESSAGE_WORK: Final = 4096
"""A message takes about as much CPU time as this many bytes of a list."""


@final
class TransferLedger:
    """One connection's use of `Transfers`. When the connection changes its tenant, its bytes move to the new one.

    Attributes:
        work: estimates the connection's recent CPU time: its sent bytes, and `MESSAGE_WORK` for each message.
        unary_work, stream_work: the same for gRPC's responses alone, of unary calls and of long streams.
    """

    __slots__ = (
        "_held_bytes", "_reserved_bytes", "_session", "_tenant", "_transfers", "stream_work", "unary_work", "work",
    )  # fmt: skip

    def __init__(self, transfers: Transfers, session: Session) -> None:
        self._transfers = transfers
        self._session = session
        self._tenant = NO_TENANT  # the bytes count in the share of this tenant
        self._held_bytes = self._reserved_bytes = 0
        self.work = self.unary_work = self.stream_work = 0

    @property
    def tenant(self) -> str:
        """The tenant of the connection's latest request."""
        return self._session.tenant

    def add(self, job: Job, room: Room) -> None:
        """See `Transfers.add`."""
        self._transfers.add(job, room, self._session.tenant)

    def has_room(self, room: Room, own_bytes: int = 0) -> bool:
        """See `Transfers.has_room`."""
        return self._transfers.has_room(room, self._session.tenant, own_bytes)

    def may_go_on(self, room: Room) -> bool:
        """See `Transfers.may_go_on`."""
        return self._transfers.may_go_on(room, self._session.tenant)

    def note_sent(self, size_bytes: int) -> None:
        """Count bytes that the transport has got."""
        self.work += MESSAGE_WORK + size_bytes
        if size_bytes >= LARGE_BYTES:
            self._transfers.on_large_output()
        if self._session.tenant:
            self._transfers.read_limiter.count(size_bytes, self._session.tenant)

    def decay(self) -> None:
        """Let the work so far count less."""
        self.work, self.unary_work, self.stream_work = decay(self.work), decay(self.unary_work), decay(self.stream_work)

    def count(self, size_bytes: int) -> None:
        """Count memory that only this connection holds. A negative size gives it back."""
        self._transfers.budget.transfer_bytes += size_bytes
        self._charge(size_bytes)

    def hold(self, part: bytes) -> None:
        """See `MemoryBudget.hold`. For the shares, a part counts at each connection that sends it."""
        self._transfers.budget.hold(part)
        self._charge(len(part))

    def release(self, part: bytes) -> None:
        """Undo one call of `hold`."""
        self._transfers.budget.release(part)
        self._charge(-len(part))

    def reserve(self, size_bytes: int) -> None:
        """See `Transfers.reserve`."""
        self._charge(0)
        self._reserved_bytes += size_bytes
        self._transfers.reserve(size_bytes, self._tenant)

    def _charge(self, size_bytes: int) -> None:
        transfers, tenant = self._transfers, self._session.tenant
        if tenant != self._tenant:
            transfers.charge(self._held_bytes, tenant)
            transfers.reserve(self._reserved_bytes, tenant)
            transfers.charge(-self._held_bytes, self._tenant)
            transfers.reserve(-self._reserved_bytes, self._tenant)
            self._tenant = tenant
        self._held_bytes += size_bytes
        transfers.charge(size_bytes, tenant)


def decay(work: int) -> int:
    """Return the part of `TransferLedger.work` that still counts after a sweep. It halves in about three seconds."""
    return work * 9 // 10

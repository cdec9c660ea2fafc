"""The part of a connection that is the same for all protocols: its account in the memory budget, and its end."""

import asyncio
from abc import abstractmethod
from typing import Final

from sharedlogkv_replica.aio.listener import reset
from sharedlogkv_replica.core.moves import Cause
from sharedlogkv_replica.ports.ledger import TransferLedger
from sharedlogkv_replica.ports.state import PortState

UNCOUNTED_BYTES: Final = 4096
"""A connection that holds less has no transfer. Most requests arrive and leave without touching the budget."""


class ServedConnection(asyncio.Protocol):
    """Base class of the connections of a port. It is compiled, so its subclasses must be compiled too (setup.py).

    A subclass sets `_transport` and `_ledger`, and calls `_set_held` whenever its input or its output has changed.

    Attributes:
        is_refused: True if the connection only waits until its client has read the refusal.
    """

    def __init__(self, port: PortState) -> None:
        self.is_refused = False
        self._limits = port.limits
        self._clock = port.clock
        self._activity = port.activity
        self._counters = port.counters
        self._transfers = port.transfers
        self._budget = port.transfers.budget
        self._transport: asyncio.Transport
        self._ledger: TransferLedger
        self._held_bytes = 0  # as counted in the budget
        self._is_holder = False
        self._shed_at: float | None = None

    @property
    def tenant(self) -> str:
        """See `Holder`."""
        return self._ledger.tenant

    @property
    def work(self) -> int:
        """See `TransferLedger.work`."""
        return self._ledger.work

    def decay_work(self) -> None:
        """Let the work so far count less; called every `Limits.sweep_seconds`."""
        self._ledger.decay()

    @abstractmethod
    def measure_pinned_share(self) -> float:
        """Return the share of `work` that no move takes away, because the client is not known to survive that."""

    @abstractmethod
    def has_unresumable_stream(self) -> bool:
        """Return whether `finish` would end a watch or another long call that its client is not known to resume."""

    def is_too_young(self) -> bool:
        """Return whether the connection must stay for now, because it may carry a request that has just moved."""
        return False

    @abstractmethod
    def can_move(self, cause: Cause) -> bool:
        """Return whether a move for this cause is safe now, and would help."""

    @abstractmethod
    def move(self) -> None:
        """Make the client connect again, without a failed request. Call it only if `can_move` is True."""

    @abstractmethod
    def sweep(self) -> None:
        """End the connection if its client exceeded a timeout; called every `Limits.sweep_seconds`."""

    @abstractmethod
    def finish(self) -> None:
        """Answer the requests received so far, then end the connection."""

    @abstractmethod
    def end_transfer(self) -> None:
        """See `Holder`."""

    @abstractmethod
    def _has_unanswered_write(self) -> bool:
        """Return whether a request may have had an effect, and its response is not made yet."""

    @abstractmethod
    def _drop_everything(self) -> None:
        """Forget all input and output, and cancel the reads in progress."""

    def end_streams(self) -> None:
        """End the watches and other long calls, so that the client repeats them on a new connection."""
        self.finish()

    def abort(self) -> None:
        """Close the connection immediately, and drop unsent responses."""
        self._transport.abort()

    def shed(self) -> None:
        """End the connection to free its memory. A later call cuts it if its client is too slow."""
        now = self._clock.now
        if self._shed_at is None:
            self._shed_at = now
            self._counters.overloads += 1
            self.finish()
        elif now - self._shed_at > self._limits.hold_timeout_seconds and not self._has_unanswered_write():
            self._cut()

    def _cut(self) -> None:
        """Close the connection of a slow client, and free its memory at once, also in the kernel."""
        reset(self._transport)
        self._drop_everything()

    def _note_input(self, size_bytes: int) -> None:
        """Count received bytes. They end the replica's idle time."""
        self._counters.received_bytes += size_bytes
        if not self._activity.is_noted:
            self._activity.note()

    def _set_held(self, size_bytes: int, *, is_waiting: bool = False) -> None:
        """Update this connection's bytes in the budget, and its registration as a `Holder`.

        Args:
            size_bytes: memory of its input and its output. A backlog counts itself, with `TransferLedger.hold`.
            is_waiting: True if a backlog waits for the client. This makes a holder even of a connection without bytes.
        """
        held_bytes = size_bytes if size_bytes >= UNCOUNTED_BYTES else 0
        is_holder = held_bytes > 0 or is_waiting
        if not (is_holder or self._is_holder):
            return
        self._ledger.count(held_bytes - self._held_bytes)
        self._held_bytes, self._is_holder = held_bytes, is_holder
        if is_holder:
            self._transfers.add_holder(self, self._clock.now)
        else:
            self._transfers.remove_holder(self)
        self._transfers.resume()

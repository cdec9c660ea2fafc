"""The unsent bytes of one connection.

    `add` -> small parts, joined to one write --------------------> transport
          -> a large part, and all behind it -> backlog -> pieces -> transport

The backlog refers to a large part, and does not copy it. So a value or an event is in memory once, however many slow
clients read it. The transport gets one piece at a time, because it keeps a copy, or with TLS an encrypted one.
"""

import asyncio
from typing import Final, final

from sharedlogkv_replica.aio.half_close import half_close
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.ledger import TransferLedger

_BUFFER_BYTES: Final = (
    LARGE_BYTES // 2
)  # the transport collects small writes up to this size, and then asks for a pause
_PIECES_AT_ONCE: Final = 16  # encrypting and sending them takes less than a millisecond


@final
class Output:
    """Writes to one transport, in order.

    Attributes:
        collected_bytes: size of the small parts that wait for `flush`.
        is_paused: True while the transport's buffer is full.
        is_blocked: True while the output is paused or has a backlog. No further response should be made then.
    """

    def __init__(self, transport: asyncio.Transport, ledger: TransferLedger, counters: PortCounters) -> None:
        transport.set_write_buffer_limits(_BUFFER_BYTES)
        self._transport = transport
        self._ledger = ledger
        self._counters = counters
        self._collected: list[bytes] = []
        self._backlog: list[bytes] = []
        self._offset = 0  # the first part of the backlog is written up to here
        self._written_bytes = self._last_write_bytes = 0
        self._ends_after_backlog = self._closes_at_end = False
        self.collected_bytes = 0
        self.is_paused = self.is_blocked = False

    @property
    def has_backlog(self) -> bool:
        """True if `write_backlog` has more to write."""
        return bool(self._backlog)

    @property
    def taken_bytes(self) -> int:
        """A number that changes when the client reads."""
        return self._written_bytes - self._transport.get_write_buffer_size()

    @property
    def buffered_bytes(self) -> int:
        """Memory in the buffer of a paused transport. It keeps a whole write or piece until its last byte is sent."""
        if not self.is_paused:
            return 0
        return max(self._transport.get_write_buffer_size(), LARGE_BYTES if self._backlog else self._last_write_bytes)

    def pause_early(self) -> None:
        """From now on, pause as soon as the socket does not take a write. Then `buffered_bytes` misses nothing."""
        self._transport.set_write_buffer_limits(0)

    def set_paused(self, is_paused: bool) -> None:
        """Note that the transport's buffer is full, or has room again."""
        self.is_paused = is_paused
        self.is_blocked = is_paused or bool(self._backlog)

    def add(self, part: bytes) -> None:
        """Append `part` to the unsent bytes."""
        if len(part) < LARGE_BYTES:
            self._collected.append(part)
            self.collected_bytes += len(part)
        else:
            self.pause_early()
            self.flush()
            self._add_to_backlog(part)

    def flush(self) -> None:
        """Write the small parts, or append them to the backlog if there is one."""
        if not self.collected_bytes:
            return
        data = b"".join(self._collected)
        self._collected.clear()
        self.collected_bytes = 0
        if self._backlog:
            self._add_to_backlog(data)
        else:
            self._write(data)

    def write_backlog(self) -> None:
        """Write some pieces of the backlog, as long as the transport takes them."""
        for _ in range(_PIECES_AT_ONCE):
            if self.is_paused or not self._backlog:
                return
            part, start = self._backlog[0], self._offset
            self._offset += LARGE_BYTES
            if self._offset >= len(part):
                self._offset = 0
                self._ledger.release(self._backlog.pop(0))
                self.is_blocked = bool(self._backlog)
            self._write(part[start : start + LARGE_BYTES])
            self._end_if_due()

    def end(self, *, closes: bool) -> None:
        """End the output after the unsent bytes. With `closes`, also close the connection then."""
        self.flush()
        self._ends_after_backlog = True
        self._closes_at_end = self._closes_at_end or closes
        self._end_if_due()

    def clear(self) -> None:
        """Drop the unsent bytes."""
        self._collected.clear()
        self.collected_bytes = 0
        while self._backlog:
            self._ledger.release(self._backlog.pop())

    def _add_to_backlog(self, part: bytes) -> None:
        self._backlog.append(part)
        self._ledger.hold(part)
        self.is_blocked = True

    def _write(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._counters.sent_bytes += len(data)
            self._ledger.note_sent(len(data))
            self._written_bytes += len(data)
            self._last_write_bytes = len(data)
            self._transport.write(data)

    def _end_if_due(self) -> None:
        if not self._ends_after_backlog or self._backlog or self._transport.is_closing():
            return
        if self._closes_at_end:
            self._transport.close()
        else:
            half_close(self._transport)

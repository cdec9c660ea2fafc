"""Opens the connection to the next leader while the current one still takes writes (`prepared_handover.py`)."""

import asyncio
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.replication.leadership.leader import ConnectLeader, Leader

UNUSED_SECONDS: Final = 3.0
"""The connection is closed if its replica does not lead after this time."""


class _EarlyConnection:
    """A connection that gets its callbacks later."""

    def __init__(self, connect: ConnectLeader, address: str, on_unused: Callable[[], None]) -> None:
        self.address = address
        self.on_ready: Callable[[], None] = lambda: None
        self.on_hint: Callable[[Hint], None] = lambda _: on_unused()
        self.leader = connect(address, self._note_ready, self._note_hint)
        self.timer = asyncio.get_running_loop().call_later(UNUSED_SECONDS, on_unused)

    def _note_ready(self) -> None:
        self.on_ready()

    def _note_hint(self, hint: Hint) -> None:
        self.on_hint(hint)


class NextLeader:
    """Wraps `connect`, and keeps one connection in advance at most."""

    def __init__(self, connect: ConnectLeader) -> None:
        self._connect = connect
        self._early: _EarlyConnection | None = None

    def expect(self, address: str) -> None:
        """Connect to the replica that will probably lead next."""
        self._close()
        self._early = _EarlyConnection(self._connect, address, self._close)

    def connect(self, address: str, on_ready: Callable[[], None], on_hint: Callable[[Hint], None]) -> Leader:
        """See `ConnectLeader`. The result may be ready at once."""
        early = self._early
        if early is None or early.address != address or early.leader.connection_failure is not None:
            self._close()
            return self._connect(address, on_ready, on_hint)
        self._early, early.on_ready, early.on_hint = None, on_ready, on_hint
        early.timer.cancel()
        return early.leader

    def _close(self) -> None:
        early, self._early = self._early, None
        if early is not None:
            early.timer.cancel()
            early.leader.retire()

"""Ends the wait for a silent broker as soon as another broker leads the partition.

It does the job of `Partition.while_led_by` for appends and fetches, and starts no timer for each of them.
"""

import asyncio

from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv_replica.aio.alarm import RESOLUTION_SECONDS, Alarm


class LeaderWatch:
    """Watches one request at a time, from `begin` to `end`."""

    def __init__(self, partition: Partition) -> None:
        self._partition = partition
        self._alarm = Alarm(self._check)
        self._connection: BrokerConnection
        self._after_seconds = 0.0
        self._search: asyncio.Task[None] | None = None

    def begin(self, connection: BrokerConnection, *, after_seconds: float) -> None:
        """After this much silence, keep asking who leads. Close the connection once it is another broker."""
        self._connection, self._after_seconds = connection, after_seconds
        self._alarm.set_after(after_seconds)

    def end(self) -> None:
        """Note that the request has ended."""
        self._alarm.clear()
        if self._search is not None:
            self._search.cancel()
            self._search = None

    def close(self) -> None:
        """End all work."""
        self.end()
        self._alarm.stop()

    def _check(self) -> None:
        silent_at = self._connection.channel.heard_at + self._after_seconds
        if silent_at > asyncio.get_running_loop().time() + RESOLUTION_SECONDS:  # A download is no silence.
            self._alarm.set(silent_at)
        else:
            self._search = asyncio.create_task(self._abort_when_replaced(self._connection), name="leader-watch")

    async def _abort_when_replaced(self, connection: BrokerConnection) -> None:
        await self._partition.wait_for_other_leader(connection.address)
        connection.channel.abort(f"no answer from {connection}, and another broker has replaced it")

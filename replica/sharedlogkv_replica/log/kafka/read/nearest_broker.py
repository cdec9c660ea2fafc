"""Fetches from a broker in the replica's zone, which the partition's leader has named (KIP-392).

Such a broker delivers the same committed records, only later. No rule of the replica depends on this delay: the end of
the log always comes from the partition's leader, and a late heartbeat only makes a new leader wait longer.

Nothing waits for this broker, and none of its errors is believed. The reader uses the partition's leader while the
connection opens, and for a while after any fault.
"""

import asyncio
import logging
import math
from collections.abc import Callable
from typing import Final

from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.link import Link
from sharedlogkv.kafka.cluster.partition import Partition, TopicError
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.read.fetch_codec import Fetch, Fetched
from sharedlogkv_replica.log.kafka.read.fetch_requests import BrokerError, send_fetch
from sharedlogkv_replica.log.kafka.read.fetch_stall import STALL_SECONDS, StallWatch, abort_stalled

logger = logging.getLogger(__name__)

FIRST_ABSENCE_SECONDS: Final = 2.0
LONGEST_ABSENCE_SECONDS: Final = 300.0
ABSENCE_FACTOR: Final = 8
"""The time with the partition's leader after a fault. It grows by this factor if the fault returns soon."""


class NearestBroker:
    """One reader's way to the broker in its zone. See `KafkaReader` for the arguments."""

    def __init__(self, partition: Partition, *, counters: LogCounters, zone: str, known_end: Callable[[], int]) -> None:
        self._loop = asyncio.get_running_loop()
        self._partition = partition
        self._counters = counters
        self._zone = zone
        self._known_end = known_end
        self._stall_watch = StallWatch(lambda: True)
        self._broker_id = -1
        self._link: Link | None = None
        self._opening: asyncio.Task[None] | None = None
        self._behind_since = math.inf
        self._absent_until = -math.inf
        self._absence_seconds = FIRST_ABSENCE_SECONDS

    @property
    def is_chosen(self) -> bool:
        """False if `fetch` would certainly return None."""
        return self._link is not None

    @property
    def wanted_zone(self) -> str | None:
        """The zone to name to the partition's leader; None if the leader itself must deliver the records."""
        return self._zone if self._link is None and self._loop.time() >= self._absent_until else None

    def choose(self, broker_id: int) -> None:
        """Begin to connect to the broker that the leader has named."""
        if self._link is not None:
            return
        address = self._partition.metadata.brokers.get(broker_id)
        if address is None:
            self.leave()
            return
        self._broker_id, self._link = broker_id, self._partition.brokers.create_link(address)
        self._opening = asyncio.create_task(self._open(self._link), name="nearest-broker")

    async def fetch(self, fetch: Fetch, epoch: int) -> Fetched | None:
        """Return an answer without an error; None if the partition's leader must be asked."""
        link = self._link
        if link is None or self._opening is not None:
            return None
        described = self._partition.metadata.partitions.get(self._partition.number)
        connection = self._partition.take_open(link)
        if connection is None or (described and self._broker_id in set(described.replicas) - set(described.in_sync)):
            self.leave()
            return None
        try:
            return await self._fetch(connection, fetch, epoch)
        except BrokerError:
            self.leave()  # The leader has changed, or this broker does not have the position yet.
        except ConnectionError:
            self._counters.read_errors += 1
            self.leave()
        return None

    def leave(self) -> None:
        """Use the partition's leader for a while."""
        self.close()
        now = self._loop.time()
        if now >= self._absent_until:
            is_repeated = now < self._absent_until + LONGEST_ABSENCE_SECONDS
            longer_seconds = min(ABSENCE_FACTOR * self._absence_seconds, LONGEST_ABSENCE_SECONDS)
            self._absence_seconds = longer_seconds if is_repeated else FIRST_ABSENCE_SECONDS
        self._absent_until = now + self._absence_seconds

    def close(self) -> None:
        """Close the connection. The leader may name a broker again."""
        self._stall_watch.close()
        if self._opening is not None:
            self._opening.cancel()
        if self._link is not None:
            self._link.close()
        self._link, self._opening, self._behind_since = None, None, math.inf

    async def _open(self, link: Link) -> None:
        try:
            await self._partition.check(await link.connection())
        except (ConnectionError, TopicError) as error:
            self._counters.read_errors += 1
            logger.warning("the broker in this zone is unreachable; another one is read", extra={"detail": str(error)})
            self.leave()
        self._opening = None

    async def _fetch(self, connection: BrokerConnection, fetch: Fetch, epoch: int) -> Fetched:
        began, known_end = self._loop.time(), self._known_end()
        self._stall_watch.begin(connection, fetch)
        try:
            fetched = await send_fetch(connection, self._partition.topic, fetch, epoch=epoch, zone=self._zone)
        finally:
            self._stall_watch.end()
        if fetched.error_code:
            raise BrokerError(connection, fetched.error_code)
        is_behind = not fetched.data and (0 <= fetched.end < known_end or fetch.position < fetched.stable_end)
        self._behind_since = min(self._behind_since, began) if is_behind else math.inf
        if self._loop.time() >= self._behind_since + connection.channel.latency.scale(STALL_SECONDS):
            abort_stalled(connection, fetch, f"the broker {connection} does not have the next records")
        return fetched

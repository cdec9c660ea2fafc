"""The state of a played store, and the `/status` of its replicas: a real replica's document with moving figures."""

import asyncio
import random
import time
from dataclasses import dataclass, field
from typing import Any, Final

import orjson

from tests.bench.operator.sample import Page, Sample
from tests.support.cluster.kubectl import PEER_PORT

_ELECTION_SECONDS: Final = 3.0
"""The first replicas of a store wait for one leader lease before one of them leads."""

_LAGGING_SECONDS: Final = 0.3
"""For this time after a record, the followers lack it."""

_RATES: Final = {
    "uptimeSeconds": 1.0,
    "serveCpuSeconds": 0.002,
    "writeCpuSeconds": 0.001,
    "applyCpuSeconds": 0.001,
    "backgroundCpuSeconds": 0.0005,
    "cpuWaitSeconds": 0.0002,
    "fetchWaitSeconds": 0.99,
    "appliedBytes": 50,
    "servedRequests": 20,
    "servedWrites": 0.3,
}
"""The growth of the counters of `load` in a second, for a lightly used store."""


@dataclass(slots=True)
class PlayedStore:
    """A store whose topic is real. The operator compares the replicas' position with the topic's end.

    Attributes:
        topic: The name of the topic.
        topic_id: The id of the topic.
        owner: The owner that the replicas find in the log.
        store_id: The id of the store.
        is_idle: Its records are only heartbeats, so its revision and its size stay.
        addresses: The addresses of the replicas, by name. The first replica is the leader.
        position: The offset after the last record.
        has_record: Set when Kafka has acknowledged a record.
    """

    topic: str
    topic_id: str
    owner: str
    store_id: str
    is_idle: bool
    addresses: dict[str, str] = field(default_factory=dict)
    position: int = 0
    has_record: asyncio.Event = field(default_factory=asyncio.Event)
    _written_at: float = 0.0
    _term: int = 0
    _elected_at: float = 0.0
    _started_at: float = field(default_factory=time.monotonic)

    def note_record(self, offset: int) -> None:
        """Note that Kafka has acknowledged a record."""
        self.position, self._written_at = offset + 1, time.monotonic()
        self.has_record.set()

    def add_replica(self, name: str, address: str, *, is_new: bool) -> None:
        """Add a replica. The first one begins a term, and if its pod is new, also an election."""
        if not self.addresses:
            self._term = self.position if is_new else self.position - 1  # A new leader's claim is the next record.
            self._elected_at = time.monotonic() + is_new * _ELECTION_SECONDS
        self.addresses[name] = address

    def build_page(self, replica: str, path: str, sample: Sample) -> Page | None:
        """Return the page of a replica, or None if the sample lacks the path."""
        is_elected = time.monotonic() >= self._elected_at and self.position > self._term
        leader = next(iter(self.addresses), None) if is_elected else None
        page = (sample.leader if replica == leader else sample.follower).get(path)
        if page is None or path != "/status":
            return page
        document = orjson.loads(page.body)
        document["name"] = replica
        if leader is None:
            document["leader"] |= {"name": None, "address": None, "term": None}
        else:
            document["leader"] |= {
                "name": leader,
                "address": f"{self.addresses[leader]}:{PEER_PORT}",
                "term": self._term,
            }
        document["ownership"] |= {"owner": self.owner, "topicId": self.topic_id, "storeId": self.store_id}
        document["store"] |= {"id": self.store_id, "name": self.owner}
        document["log"]["id"] = self.topic_id
        self._move_figures(document, is_leader=replica == leader)
        return Page(page.headers, orjson.dumps(document).decode())

    def _move_figures(self, document: dict[str, Any], *, is_leader: bool) -> None:
        now, log, load, store = time.monotonic(), document["log"], document["load"], document["store"]
        lags = not is_leader and now - self._written_at < _LAGGING_SECONDS
        position = self.position - lags
        log |= {"position": position, "end": self.position, "lagRecords": int(lags)}
        log["lagSeconds"] = now - self._written_at if lags else 0.0
        for name, rate in _RATES.items():
            load[name] += type(load[name])(rate * (now - self._started_at))
        load["appliedRecords"] = position
        load["memoryBytes"] += 4096 * random.randrange(256)
        load["connections"] += random.randrange(8)
        revision = 1 if self.is_idle else position
        store |= {"revision": revision, "oldestRevision": min(revision, 1), "keys": store["keys"] + revision}
        for name in ("dataBytes", "sizeBytes", "historyBytes"):
            store[name] += 100 * revision

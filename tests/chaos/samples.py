"""Checks during the faults that no two replicas differ at one revision.

A sample is a listing of the few keys that the clients use at the moment. It names the revision that it shows.
All replicas are asked at the same time, so that they often have the same revision.

The keys of `write-from-outside` have another prefix. They may differ at one revision, because a replica applies a
foreign record before the leader gives it a revision.
"""

import asyncio
import json
from contextlib import closing
from typing import Final

from sharedlogkv_replica.aio import clock
from tests.chaos.final_state import Map, check_maps
from tests.chaos.http_client import Answer, Connections, NoAnswer, NotSent
from tests.chaos.replicas import Replica
from tests.chaos.workload import SharedState

KEPT_STATES: Final = 1000
"""Number of states whose samples are kept, for replicas that reach a revision later than others."""

_INTERVAL_SECONDS: Final = 0.2
_ANSWER_SECONDS: Final = 3.0


class Samples:
    """Compares each sample with a sample of another replica that has the same prefix and revision.

    Attributes:
        comparisons: number of comparisons between two replicas. Empty listings and repeated samples do not count.
        differences: each difference as text.
    """

    def __init__(self) -> None:
        self.comparisons = 0
        self.differences: list[str] = []
        self._states: dict[tuple[str, int], dict[str, Map]] = {}  # by prefix and revision, then by replica

    def add(self, replica: str, prefix: str, listing: Answer) -> None:
        """Compare a replica's listing of `prefix`. Ignore a refusal, for example of a replica that is not Ready."""
        if listing.status != 200:
            return
        page = json.loads(listing.body)
        items = {item["key"]: (item["version"], item["value"]) for item in page["items"]}
        maps = self._states.setdefault((prefix, page["revision"]), {})
        if maps.get(replica) == items:
            return
        other = next((name for name in maps if name != replica), None)
        if other is not None and (items or maps[other]):
            self.comparisons += 1
            found = check_maps({other: maps[other], replica: items})
            self.differences += [f"at revision {page['revision']}, {difference}" for difference in found]
        maps[replica] = items
        if len(self._states) > KEPT_STATES:
            del self._states[next(iter(self._states))]

    async def collect(self, replica: Replica, clients: SharedState) -> None:
        """Take samples of a replica until cancelled. The replica does not have to run."""
        interval_seconds = _INTERVAL_SECONDS * clients.slowdown
        with closing(Connections(clients.access_token)) as connections:
            while True:
                # The tasks of all replicas wake up together, and a silent replica delays only its own task.
                await asyncio.sleep(interval_seconds - clock.monotonic() % interval_seconds)
                prefix = clients.present_prefix
                target = f"/v1/kv?prefix={prefix}&consistency=eventual"
                try:
                    listing = await connections.request(replica.address, "GET", target, timeout_seconds=_ANSWER_SECONDS)
                except (NotSent, NoAnswer):
                    continue
                self.add(replica.name, prefix, listing)

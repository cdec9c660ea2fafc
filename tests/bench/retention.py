"""The cost of `spec.history.retentionSeconds`: storage and time for each write that compaction may not remove yet."""

import re
import statistics
from collections.abc import Iterator
from typing import Final

from tests.bench import load
from tests.bench.backup import leading, run_slkv
from tests.bench.figures import Figure
from tests.bench.replica import Replica
from tests.bench.site import Site

KEYS: Final = 1000
STARTS: Final = 3
_LOADS: Final = {"one write in each batch": (1, 40.0), "64 clients": (64, 15.0)}  # connections and seconds


def measure(site: Site) -> Iterator[Figure]:
    """Yield three figures for each load. The times of an empty topic are subtracted."""
    empty_topic = site.create_topic()
    empty_start_seconds = _measure_start(site, empty_topic)
    with leading(site, empty_topic) as replica:
        empty_read_seconds = _measure_read(site, replica)
    for title, (connections, seconds) in _LOADS.items():
        site.say(f"overwriting {KEYS:,} keys, {title}")
        topic = site.create_topic()
        with leading(site, topic) as replica:
            load.drive(replica.url, "put", connections=connections, seconds=seconds, keys=KEYS)
            writes, size_bytes = replica.status()["store"]["revision"], _read_appended_bytes(replica)
            read_seconds = _measure_read(site, replica) - empty_read_seconds
        start_seconds = _measure_start(site, topic) - empty_start_seconds
        for name, subject, unit, value in (
            ("storage", "storage of a retained write", "B", size_bytes / writes),
            ("start", "start time for 1M retained writes", "s", start_seconds / writes * 1e6),
            ("read", "read of the past for 1M retained writes", "s", read_seconds / writes * 1e6),
        ):
            details = {"writes": writes}
            yield Figure(
                name=f"retention-{name}-{connections}",
                title=f"{subject}, {title}",
                unit=unit,
                ours=value,
                details=details,
            )


def _measure_start(site: Site, topic: str) -> float:
    seconds = []
    for _ in range(STARTS):
        with Replica(site, topic, options=["--write-mode=ReadOnly"]) as replica:
            seconds.append(replica.await_ready())
    return statistics.median(seconds)


def _measure_read(site: Site, replica: Replica) -> float:
    """Return the duration of a backup from the log. It is the slowest read of the past, because it gets every write."""
    return run_slkv(replica, "backup", str(site.folder / "past"), "--at=0s", "--replace").seconds


def _read_appended_bytes(replica: Replica) -> float:
    with replica.admin() as client:
        metrics = client.request("GET", "/metrics").body
    return float(re.search(rb"\nslkv_replica_log_appended_bytes_total (\S+)", metrics)[1])

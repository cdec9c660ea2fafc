"""Reads a replica's metrics on snapshots in the topic. A replica that lacks these metrics has written no snapshot."""

import time
from dataclasses import dataclass
from typing import Final, Self

from tests.bench.figures import Figure, Target
from tests.bench.replica import Replica

BYTES_TARGET: Final = Target("ratio", "at most", 0.15)
NO_SNAPSHOT: Final = "no snapshot was written"
_REST_SECONDS: Final = 3.0
_PREFIX: Final = "slkv_replica_log_"


@dataclass(frozen=True, slots=True)
class LogCounters:
    """The use of the log since a replica's start. `appended_bytes` includes `snapshot_bytes`."""

    snapshots: int
    snapshot_bytes: int
    is_writing_snapshot: bool
    appended_bytes: int
    read_records: int

    @classmethod
    def parse(cls, metrics: str) -> Self:
        """Parse the text of `/metrics`."""
        samples = [
            line.removeprefix(_PREFIX).rpartition(" ") for line in metrics.splitlines() if line.startswith(_PREFIX)
        ]

        def add(name: str) -> int:
            return int(sum(float(value) for series, _, value in samples if series.partition("{")[0] == name))

        return cls(
            snapshots=add("snapshots_total"),
            snapshot_bytes=add("snapshot_bytes_total"),
            is_writing_snapshot=add("snapshot_writing") > 0,
            appended_bytes=add("appended_bytes_total"),
            read_records=add("read_records_total"),
        )

    @classmethod
    def read(cls, replica: Replica) -> Self:
        """Ask a replica."""
        with replica.admin() as client:
            return cls.parse(client.request("GET", "/metrics").body.decode())


def await_rest(replica: Replica) -> LogCounters:
    """Wait until the replica has written no snapshot for `_REST_SECONDS`, and return its counters.

    A fill is a thousand times faster than the writes that it stands for, so the leader may still owe a snapshot.
    """

    def read_at_rest() -> LogCounters | None:
        before = LogCounters.read(replica)
        time.sleep(_REST_SECONDS)
        after = LogCounters.read(replica)
        return None if after.is_writing_snapshot or after.snapshots > before.snapshots else after

    return replica.wait_until(read_at_rest, what="the end of the snapshots", timeout_seconds=300)


def compare_bytes(counters: LogCounters, *, name: str, store: str) -> Figure:
    """Compare the bytes of the snapshots with the bytes of all other records."""
    ours, others = counters.snapshot_bytes / 1e6, (counters.appended_bytes - counters.snapshot_bytes) / 1e6
    return Figure(
        name=f"age-bytes-{name}",
        title=f"bytes of snapshots in the topic of {store}",
        unit="MB",
        ours=ours,
        peer="other records",
        peers=others,
        ratio=ours / others,
        target=BYTES_TARGET,
        our_note=f"snapshots: {counters.snapshots}" if counters.snapshots else NO_SNAPSHOT,
        our_runs=[ours],
        peer_runs=[others],
    )

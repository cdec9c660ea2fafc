"""An undo of one flag to a moment, as `slkv undo --dry-run`. That makes the whole plan, and can be repeated.

The targets are for the replica's processor time, which is the part that grows with the log. A second row has the
duration of the whole command, which includes the start of Python.
"""

import math
import time
from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from tests.bench.age.stores import RELEASE, Store
from tests.bench.backup import Cost, run_slkv
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_with_peer
from tests.bench.rounds import OURS, select
from tests.support.replica.client import ReplicaClient

ROUNDS: Final = 3
_PREFIX: Final = "flags/"
_FLAG: Final = b"flags/colour"


class Mistake(NamedTuple):
    """A moment just before the flag got a bad value, and each side's revision at that moment."""

    moment: str
    revisions: Mapping[str, int]


def break_flag(stores: Mapping[str, Store]) -> Mistake:
    """Give the flag a good value, and about a second later a bad one."""
    revisions = {side: _write_flag(store, b"good") for side, store in stores.items()}
    moment = math.ceil(time.time() + 0.1)  # The brokers have the same clock.
    time.sleep(moment + 0.1 - time.time())
    for store in stores.values():
        _write_flag(store, b"bad")
    return Mistake(datetime.fromtimestamp(moment, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"), revisions)


def remove_flag(store: Store) -> None:
    """Delete the flag, so that the store has the same keys as the other sides."""
    _write_flag(store, None)


def compare_undos(
    stores: Mapping[str, Store], mistake: Mistake, *, name: str, to: str, target: Target
) -> Iterator[Figure]:
    """Yield the figures of our undos. The release runs once, because it reads the whole topic."""
    runs = {
        OURS: [_plan(stores[OURS], mistake.moment, mistake.revisions[OURS]) for _ in range(ROUNDS)],
        RELEASE: [_plan(stores[RELEASE], mistake.moment, mistake.revisions[RELEASE])] * ROUNDS,
    }
    yield compare_with_peer(
        select(runs, lambda cost: cost.replica_cpu_seconds),
        peer=RELEASE,
        name=f"age-undo-{name}-cpu",
        title=f"the replica's processor time for an undo to {to}",
        unit="s",
        target=target,
    )
    seconds = select(runs, lambda cost: cost.seconds)
    yield compare_with_peer(seconds, peer=RELEASE, name=f"age-undo-{name}", title=f"`slkv undo` to {to}", unit="s")


def _plan(store: Store, moment: str, revision: int) -> Cost:
    before = store.leader.read_cpu_clock()
    cost = run_slkv(store.leader, "undo", f"--prefix={_PREFIX}", f"--to={moment}", "--dry-run", "--timeout=5m")
    cpu_seconds = store.leader.read_cpu_clock() - before
    if (cost.result["toRevision"], cost.result["planned"]["changed"]) != (revision, 1):
        raise BenchError(f"the undo at {store.leader.name} does not return to revision {revision}: {cost.result}")
    return replace(cost, replica_cpu_seconds=cpu_seconds)


def _write_flag(store: Store, value: bytes | None) -> int:
    """Put or delete the flag, and return the store's new revision."""
    with ReplicaClient(store.leader.host, store.leader.port) as client:
        reply = client.delete(_FLAG) if value is None else client.put(_FLAG, value)
    if reply.status != 204:
        raise BenchError(f"{store.leader.name} has not written the flag: {reply}")
    return int(store.leader.status()["store"]["revision"])

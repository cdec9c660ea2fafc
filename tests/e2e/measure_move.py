"""Measures how long a move pauses the writes of a store with default settings.

It needs an idle machine, so no suite collects it. `make bench-move` runs it. A missed target fails the measurement
after its figures are printed.

The *pause* is the longest time without an acknowledgement for one writer, which uses the Python client through the
Service. It covers the time from the edit until the last pod of the move has gone.
"""

import itertools
import statistics
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from sharedlogkv.api.topic_move import Step
from sharedlogkv.client import BlockingStore, OutcomeUnknown, Unavailable
from tests.e2e.move.clients import build_admin_environ
from tests.e2e.move.stores import MOVE_SECONDS, check_keys, fill, read_bound_topic
from tests.support.cluster.store import Store
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until
from tools.commands import run

RUNS = 3
TARGET_SECONDS = 5.0

pytestmark = pytest.mark.timeout(1800)


class Writer(ClientThreads):
    """Writes 50 times a second. `acknowledged` has the monotonic time of each answer."""

    def __init__(self, store: Store) -> None:
        environ = build_admin_environ(store)
        self._client = BlockingStore(environ["SLKV_URL"], bearer_token=environ["SLKV_TOKEN"], ca=environ["SLKV_CA"])
        self.acknowledged: list[float] = []
        super().__init__("writer", [self._write])

    def await_writes(self) -> None:
        count = len(self.acknowledged)
        wait_until(lambda: len(self.acknowledged) > count + 10, what="the writer goes on", timeout_seconds=MOVE_SECONDS)

    def _write(self) -> None:
        with self._client:
            while not self._stop.wait(0.02):
                with suppress(Unavailable, OutcomeUnknown):
                    self._client.put("written", "value")
                    self.acknowledged.append(time.monotonic())


def follow_move(store: Store, leaving: str) -> dict[str, float]:
    """Wait until the move is done. Return the monotonic time at which each step was first seen."""
    seen: dict[str, float] = {}

    def is_done() -> bool:
        move = store.get()["status"].get("move", {})
        if move.get("fromTopicId") == leaving:
            seen.setdefault(move["step"], time.monotonic())
        return Step.DONE in seen

    wait_until(is_done, what="the move is done", timeout_seconds=MOVE_SECONDS, every_seconds=0.2)
    return seen


def measure_pause(store: Store, topic: str) -> float:
    """Move the store, print the times of its steps and its pauses, and return the longest pause in seconds."""
    leaving = read_bound_topic(store)["id"]
    with Writer(store) as writer:
        writer.await_writes()
        began = time.monotonic()
        store.apply(topic={"name": topic, "moveFrom": leaving})
        steps = follow_move(store, leaving)
        store.await_pods(store.get()["spec"]["replicas"])
        writer.await_writes()
    gaps = list(itertools.pairwise(writer.acknowledged))
    print("  steps: ", ", ".join(f"{step} at {at - began:.1f} s" for step, at in steps.items()))
    print(
        "  pauses:",
        ", ".join(f"{start - began:.1f} to {end - began:.1f} s" for start, end in gaps if end > start + 0.5),
    )
    return max(end - start for start, end in gaps)


def measure_restore(target: Store, file: Path) -> float:
    """Return the seconds that `slkv restore` takes with a new store."""
    target.apply()
    target.await_ready(timeout_seconds=MOVE_SECONDS)
    target.await_service()
    environ, began = build_admin_environ(target), time.monotonic()
    run("slkv", "restore", str(file), environ=environ, timeout_seconds=MOVE_SECONDS)
    seconds = time.monotonic() - began
    target.delete()
    return seconds


def measure_pauses(store: Store, count: int) -> list[float]:
    store.apply()
    keys = fill(store, count)
    print(f"\n=== {count} keys")
    pauses = [measure_pause(store, f"{store.topic}-{number}") for number in range(RUNS)]
    check_keys(store, keys)
    report("pause of writes", pauses)
    return pauses


def report(name: str, seconds: list[float]) -> None:
    print(f"{name}: median {statistics.median(seconds):.1f} s of", ", ".join(f"{each:.1f}" for each in seconds))


def test_the_pause_with_1000_keys(make_store: Callable[[str], Store]) -> None:
    assert max(measure_pauses(make_store("small"), 1000)) <= TARGET_SECONDS


def test_the_pause_with_100000_keys(make_store: Callable[[str], Store], tmp_path: Path) -> None:
    store, file = make_store("large"), tmp_path / "large.slkv.gz"
    pauses = measure_pauses(store, 100_000)
    run("slkv", "backup", str(file), environ=build_admin_environ(store), timeout_seconds=MOVE_SECONDS)
    store.delete()
    restores = [measure_restore(make_store(f"restored-{number}"), file) for number in range(RUNS)]
    report("slkv restore", restores)
    assert max(pauses) <= statistics.median(restores) + TARGET_SECONDS

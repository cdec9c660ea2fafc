"""Writes straight to a store's topic, for tests that need lag. Writes through the API slow down with the replicas."""

import math
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from confluent_kafka import Producer

from tests.support.cluster.kubectl import ADMIN_PORT
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.environment import Environment

KEYS = 1_000
MAX_RATE = 1_000_000.0
"""More records per second than the test's producer can write."""


@dataclass
class Pace:
    """The write rate in records per second, which may be changed while the writer runs, and the records so far."""

    rate: float
    written: int = 0


@contextmanager
def producing(environment: Environment, store: Store, *, rate: float = math.inf) -> Iterator[Pace]:
    """Write `rate` records per second to the store's topic while the context lasts."""
    stop, pace = threading.Event(), Pace(rate)

    def write() -> None:
        producer = Producer(
            {"bootstrap.servers": environment.kafka, "allow.auto.create.topics": False, "linger.ms": 20, "acks": "1"}
        )
        due, before = 0.0, time.monotonic()
        while not stop.is_set():
            now = time.monotonic()
            due, before = due + min(pace.rate, MAX_RATE) * (now - before), now
            if pace.written > due:
                stop.wait(0.01)
                continue
            try:
                producer.produce(store.topic, key=b"key-%04d" % (pace.written % KEYS), value=b"x")
                pace.written += 1
            except BufferError:
                producer.poll(0.01)
        producer.purge()
        producer.flush(10)

    thread = threading.Thread(target=write, name="writer")
    thread.start()
    try:
        yield pace
    finally:
        stop.set()
        thread.join()


def measure_records_per_cpu_second(environment: Environment, store: Store) -> float:
    """Write at full speed, and return the number of records that the only replica applies in a second of CPU time."""
    with store.clients(port=ADMIN_PORT) as (admin,), producing(environment, store):
        before = admin.request("GET", "/status").json()["load"]

        def measure() -> float:
            load = admin.request("GET", "/status").json()["load"]
            cpu_seconds = load["applyCpuSeconds"] - before["applyCpuSeconds"]
            assert cpu_seconds > 0.5, "the sample is still too short"
            return (load["appliedRecords"] - before["appliedRecords"]) / cpu_seconds

        return wait_until(measure, what="0.5 CPU seconds spent on records", timeout_seconds=60, every_seconds=1)

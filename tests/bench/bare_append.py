"""The floor of a put: Kafka's append of one record, without a replica and without a reader.

The requests are a leader's: idempotent, with `acks=all`, and one at a time. They are encoded before the clock starts,
and sent over a blocking socket, so the client adds almost nothing.
"""

import socket
import statistics
import struct
import time
from typing import Final

from sharedlogkv.kafka.cluster.produce import NEWEST_VERSION, PRODUCE_KEY, build_produce, parse_produced
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.kafka.encode import build_batch
from tests.bench.errors import BenchError
from tests.bench.load import Load
from tests.bench.site import Site, key_name

APPEND: Final = "append"
"""The name of this side."""
_TIMEOUT_SECONDS: Final = 30
_HEADER: Final = struct.pack(">hhih", PRODUCE_KEY, NEWEST_VERSION, 0, 0)  # correlation id 0, and an empty client id


def drive_appends(site: Site, topic: str, *, count: int, value_bytes: int) -> Load:
    """Append so many batches as a new producer.

    Raises:
        BenchError: The broker has refused a batch.
    """
    requests, times_ms = _build_requests(topic, count, value_bytes), []
    leader, *_ = site.brokers.values()
    with socket.create_connection(leader, _TIMEOUT_SECONDS) as connection, connection.makefile("rb") as answers:
        cpu_before = time.thread_time()
        for request in requests:
            sent_at = time.perf_counter()
            connection.sendall(request)
            answer = answers.read(int.from_bytes(answers.read(4)))
            times_ms.append(1000 * (time.perf_counter() - sent_at))
            if code := parse_produced(answer[4:]).error_code:
                raise BenchError(f"the broker has refused an append to {topic} with the error code {code}")
    p50_ms, p99_ms = statistics.median(times_ms), sorted(times_ms)[count * 99 // 100]
    return Load(count, 1000 * count / sum(times_ms), p50_ms, p99_ms, time.thread_time() - cpu_before)


def _build_requests(topic: str, count: int, value_bytes: int) -> list[bytes]:
    now_ms, entries = time.time_ns() // 1_000_000, [Entry(key_name(0), b"x" * value_bytes)]
    producer = ProducerIdentity(now_ms, 0)  # A partition accepts any new id.
    batches = (build_batch(entries, producer=producer, sequence=number, now_ms=now_ms) for number in range(count))
    requests = (_HEADER + build_produce(topic, batch, 1000 * _TIMEOUT_SECONDS) for batch in batches)
    return [len(request).to_bytes(4) + request for request in requests]

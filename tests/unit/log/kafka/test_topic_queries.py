"""Queries about a topic, with a client in place of librdkafka's."""

import asyncio
import threading
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import OFFSET_INVALID, IsolationLevel, KafkaException, TopicPartition

from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaCredentials, KafkaSecurity
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries


class FakeClient:
    """Returns the given offsets as the end of the partition, one after the other."""

    def __init__(self, *offsets: int) -> None:
        self._offsets = list(offsets)
        self.refreshes = 0

    def list_offsets(self, partitions: dict[TopicPartition, object], **_: object) -> dict[TopicPartition, Any]:
        answer: Future[object] = Future()
        answer.set_result(SimpleNamespace(offset=self._offsets.pop(0)))
        return dict.fromkeys(partitions, answer)

    def list_topics(self, _topic: str, **_: object) -> None:
        self.refreshes += 1


@pytest.mark.asyncio
async def test_an_unreachable_leader_of_the_partition_does_not_tell_the_end_of_the_log(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    client = FakeClient(OFFSET_INVALID, OFFSET_INVALID, 7)
    queries = TopicQueries("broker:9092", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    monkeypatch.setattr(queries, "_client", client)
    assert await queries.find_end(IsolationLevel.READ_UNCOMMITTED) == 7
    assert client.refreshes == 2


@pytest.mark.asyncio
async def test_closing_destroys_the_client_although_a_reference_is_left() -> None:
    queries = TopicQueries("127.0.0.1:1", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    client = await queries._open_client()
    pending = client.describe_cluster(request_timeout=10)
    queries.close()
    with pytest.raises(KafkaException, match="_DESTROY"):
        await asyncio.wrap_future(pending)


@pytest.mark.asyncio
async def test_credentials_are_never_read_in_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    threads = []

    def read(_: KafkaSecurity) -> KafkaCredentials:
        threads.append(threading.current_thread())
        return KafkaCredentials()

    monkeypatch.setattr(KafkaSecurity, "read", read)
    queries = TopicQueries("127.0.0.1:1", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    await queries._open_client()
    queries.explain_timeout()
    await queries._open_client()
    queries.close()
    await KafkaSecurity(tls=True).connection_options()
    assert len(threads) == 3
    assert threading.current_thread() not in threads

"""Queries about a topic, with a client in place of librdkafka's."""

import asyncio
import threading
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import OFFSET_INVALID, IsolationLevel, KafkaError, KafkaException, TopicPartition

from sharedlogkv.kafka.login import Login
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries


class FakeClient:
    """Gives the answers one after the other: each is the name of a method, and its leader, offset or error."""

    def __init__(self, *answers):
        self.answers = list(answers)

    def _take(self, method):
        expected, answer = self.answers.pop(0)
        assert method == expected
        return answer

    def list_offsets(self, partitions: dict[TopicPartition, object], **_: object) -> dict[TopicPartition, Any]:
        answer: Future[object] = Future()
        answer.set_result(SimpleNamespace(offset=self._take("list_offsets")))
        return dict.fromkeys(partitions, answer)

    def describe_topics(self, topics, **_):
        answer = Future()
        answer.set_exception(KafkaException(self._take("describe_topics")))
        return dict.fromkeys(topics.topic_names, answer)

    def list_topics(self, name, **_):
        leader = self._take("list_topics")
        if isinstance(leader, KafkaError):
            topic = SimpleNamespace(partitions={}, error=leader)
        else:
            topic = SimpleNamespace(partitions={0: SimpleNamespace(id=0, leader=leader)}, error=None)
        return SimpleNamespace(topics={name: topic}, brokers={1: "broker"})


def open_queries(client):
    queries = TopicQueries("broker:9092", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    queries._client = client
    return queries


@pytest.mark.asyncio
async def test_an_unreachable_leader_of_the_partition_does_not_tell_the_end_of_the_log() -> None:
    client = FakeClient(("list_topics", 1), ("list_offsets", OFFSET_INVALID), ("list_topics", 1), ("list_offsets", 7))
    assert await open_queries(client).find_end(IsolationLevel.READ_UNCOMMITTED) == 7


@pytest.mark.asyncio
@pytest.mark.parametrize("leader", [-1, 2, KafkaError(KafkaError.LEADER_NOT_AVAILABLE)], ids=["none", "dead", "error"])
async def test_offsets_are_requested_only_while_the_client_knows_the_leader(leader) -> None:
    outage = [("list_offsets", OFFSET_INVALID), *[("list_topics", leader)] * 3]
    client = FakeClient(("list_topics", 1), ("list_offsets", 7), *outage, ("list_topics", 1), ("list_offsets", 8))
    queries = open_queries(client)
    assert [await queries.find_end(IsolationLevel.READ_UNCOMMITTED) for _ in range(2)] == [7, 8]


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("code", "message"),
    [(KafkaError.UNKNOWN_TOPIC_OR_PART, "there is no topic"), (KafkaError.TOPIC_AUTHORIZATION_FAILED, "ACL Describe")],
)
async def test_a_missing_or_denied_topic_has_no_offsets(code, message) -> None:
    refusals = [("describe_topics", KafkaError(code)), ("list_topics", KafkaError(code))]
    queries = open_queries(FakeClient(("list_topics", 1), ("list_offsets", 7), *refusals))
    assert await queries.find_beginning() == 7
    for query in (queries.describe, queries.find_beginning):
        with pytest.raises(LogRefused, match=message):
            await query()


@pytest.mark.asyncio
async def test_closing_destroys_the_client_although_a_reference_is_left() -> None:
    queries = TopicQueries("127.0.0.1:1", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    client = await queries._open_client()
    client.describe_cluster(request_timeout=10)  # a request in flight, whose future may never finish after the close
    queries.close()
    await asyncio.get_running_loop().shutdown_default_executor()  # waits for the thread that destroys the client
    with pytest.raises(RuntimeError, match="closed"):
        client.list_topics(timeout=0)


@pytest.mark.asyncio
async def test_credentials_are_never_read_in_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    threads = []

    def read(_: KafkaSecurity) -> Login:
        threads.append(threading.current_thread())
        return Login()

    monkeypatch.setattr(KafkaSecurity, "read", read)
    queries = TopicQueries("127.0.0.1:1", "topic", security=PLAINTEXT, timeout_seconds=1.0)
    await queries._open_client()
    queries.explain_timeout()
    await queries._open_client()
    queries.close()
    await KafkaSecurity(tls=True).connection_options()
    assert len(threads) == 3
    assert threading.current_thread() not in threads

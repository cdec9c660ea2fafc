"""Every replica takes writes, and serves arbitrary keys and values unchanged."""

import random

import pytest
from confluent_kafka import Producer

from tests.support.cluster.kubectl import condition_of
from tests.support.cluster.store import Store
from tests.support.replica.client import key_path
from tests.support.waiting import wait_until
from tools.environment import Environment

MIB = 1 << 20
MANY = 300
LISTED = 100_000


def test_keys_and_values_are_bytes(shared_store: Store) -> None:
    rng = random.Random(1)
    pairs = {
        b"\x01\xff\xfe": b"\x00\x01\xff",
        "ключ".encode(): "значение".encode(),
        b"a/b": b"slash",
        b"%2F": b"percent",
        b" ": b"blank",
        b"?#&=+": b"marks",
        b"\xff" * 4096: b"the longest key",
        b"large": rng.randbytes(MIB),
    }
    with shared_store.clients(shared_store.await_pods(3)) as (first, *others):
        for key, value in pairs.items():
            token = first.put(key, value).token
            for other in others:
                assert other.get(key, token=token).body == value
        listed = {item.get("key") for item in others[0].items()}
        assert {"a/b", "%2F", " ", "ключ"} <= listed
        assert others[0].request("GET", "/v1/kv/a/b").body == b"slash", "a raw slash is part of the key"
        assert others[0].request("GET", "/v1/kv/a%2Fb").body == b"slash"


def test_an_empty_value_is_a_value_and_a_deleted_key_is_gone(shared_store: Store) -> None:
    with shared_store.clients(shared_store.await_pods(3)) as (first, second, third):
        empty = first.put(b"key", b"")
        read = second.get(b"key", token=empty.token)
        assert (read.status, read.body) == (200, b"")
        deleted = second.delete(b"key")
        assert deleted.status == 204
        assert third.get(b"key", token=deleted.token).status == 404
        assert first.get(b"key", consistency="linearizable").status == 404


def test_an_invalid_key_or_value_is_refused_with_the_reason(shared_store: Store) -> None:
    cases = [
        (b"\x00L", b"", 400, "key-reserved"),
        (b"k" * 4097, b"", 414, "uri-too-long"),
        (b"key", bytes(MIB + 1), 413, "value-too-large"),
    ]
    pods = shared_store.await_pods(3)
    for key, value, status, problem in cases:
        with shared_store.clients(pods[:1]) as (client,):
            refused = client.request("PUT", key_path(key), body=value)
            assert (refused.status, refused.json()["type"].rpartition("/")[2]) == (status, problem)


@pytest.mark.timeout(600)
def test_a_put_is_read_with_its_token_from_every_other_replica_at_once(shared_store: Store) -> None:
    with shared_store.clients(shared_store.await_pods(3)) as (first, *others):
        for number in range(MANY):
            value = b"%d" % number
            token = first.put(b"counter", value).token
            assert [other.get(b"counter", token=token).body for other in others] == [value] * 2


@pytest.mark.timeout(600)
def test_one_replica_leads_and_conditional_writes_work_through_every_replica(shared_store: Store) -> None:
    leader = wait_until(lambda: shared_store.get()["status"].get("leader"), what="a leader", timeout_seconds=60)
    assert condition_of(shared_store.get(), "LeaderElected")["status"] == "True"
    pods = shared_store.await_pods(3)
    assert leader["name"] in {pod.name for pod in pods}
    with shared_store.clients(pods) as clients:
        created = [
            client.request("PUT", "/v1/kv/lock", body=b"x", headers={"If-None-Match": "*"}) for client in clients
        ]
        assert sorted(reply.status for reply in created) == [204, 412, 412]
        (written,) = [reply for reply in created if reply.status == 204]
        version = written.headers["etag"]
        assert {reply.headers["etag"] for reply in created} == {version}
        for client in clients:
            assert client.get(b"lock", consistency="linearizable").headers["etag"] == version
        swapped = clients[0].request("PUT", "/v1/kv/lock", body=b"y", headers={"If-Match": version})
        assert swapped.status == 204
        assert clients[1].request("PUT", "/v1/kv/lock", body=b"z", headers={"If-Match": version}).status == 412


def test_a_hundred_thousand_keys_that_another_program_wrote_are_listed_by_pages(
    shared_store: Store, environment: Environment
) -> None:
    producer = Producer(
        {
            "bootstrap.servers": environment.kafka,
            "allow.auto.create.topics": False,
            "enable.idempotence": True,
            "linger.ms": 5,
        }
    )
    for number in range(LISTED):
        producer.produce(shared_store.topic, key=b"key-%06d" % number, value=b"%d" % number)
        producer.poll(0)
    assert producer.flush(60) == 0
    with shared_store.clients(shared_store.await_pods(3)) as clients:
        # No consistency level waits for a foreign record.
        wait_until(
            lambda: all(client.get(b"key-%06d" % (LISTED - 1)).status == 200 for client in clients),
            what="all replicas have the last key",
            timeout_seconds=60,
        )
        for client in clients:
            items = client.items(prefix=b"key-")
            assert [item["key"] for item in items] == [f"key-{number:06d}" for number in range(LISTED)]
            assert all(int(item["value"]) == number for number, item in enumerate(items))

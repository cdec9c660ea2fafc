"""A store loses its log: Kafka is killed under load, or the topic is replaced."""

import json

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.cluster.breakage import Fault
from tests.support.cluster.kubectl import ADMIN_PORT, Cluster, condition_of
from tests.support.cluster.load import Load
from tests.support.cluster.store import Store
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until


def is_detached(admin: ReplicaClient) -> bool:
    return bool(admin.request("GET", "/status").json()["map"]["detached"])


def brokers_of(kafka: AdminClient) -> list[int]:
    return sorted(kafka.list_topics(timeout=10).brokers)


@pytest.mark.faults
@pytest.mark.timeout(600)
def test_a_kafka_crash_under_load_loses_no_acknowledged_write_and_fails_no_read(
    store: Store, kafka: AdminClient, fault: Fault
) -> None:
    brokers = brokers_of(kafka)
    pods = store.await_pods(3)
    with Load(store.through_service(), clients=4, pause_seconds=0.02) as load, store.clients(pods) as clients:
        token = clients[0].put(b"steady", b"value").token
        assert [client.get(b"steady", token=token).body for client in clients] == [b"value"] * 3
        wait_until(lambda: load.requests > 200 or load.violations, what="the load runs", timeout_seconds=30)
        for broker in brokers:
            fault("broker-kill", str(broker))
        wait_until(lambda: clients[0].put(b"probe", b"").status == 503, what="writes are refused", timeout_seconds=60)
        refusal = clients[0].put(b"probe", b"")
        assert refusal.status == 503
        assert refusal.headers["retry-after"] == "1"
        # The leader notices the outage first. After two leases without an acknowledgement, there is no leader.
        assert refusal.json()["type"].rpartition("/")[2] in ("log-unavailable", "no-leader")
        for client in clients:
            assert client.get(b"steady").body == b"value", "reads go on"
        for broker in brokers:
            fault("broker-start", str(broker))
        before = load.requests
        wait_until(lambda: load.requests > before + 200 or load.violations, what="writes go on", timeout_seconds=120)
    assert load.violations == []
    assert load.retried["503"] > 0, "the outage was not noticed"
    after = store.await_pods(3)
    assert [(pod.uid, pod.restarts) for pod in after] == [(pod.uid, 0) for pod in pods], "a replica was restarted"
    store.await_ready()
    with store.clients(after) as clients:
        for client in clients:
            for record in load.records:
                for key, value in record.acknowledged.items():
                    assert client.get(key, consistency="linearizable").body == value


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_replaced_topic_is_not_served_until_a_user_accepts_the_loss(
    store: Store, cluster: Cluster, kafka: AdminClient
) -> None:
    pods = store.await_pods(3)
    with store.clients(pods) as clients:
        token = clients[0].put(b"mine", b"value").token
        assert [client.get(b"mine", token=token).body for client in clients] == [b"value"] * 3

        kafka.delete_topics([store.topic], operation_timeout=10)[store.topic].result(timeout=20)
        wait_until(
            lambda: store.topic not in kafka.list_topics(timeout=10).topics,
            what="the topic is gone",
            timeout_seconds=30,
        )
        fit = {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"}
        replaced = NewTopic(store.topic, 1, 1, config=fit)
        kafka.create_topics([replaced])[store.topic].result(timeout=20)

        with store.clients(pods, port=ADMIN_PORT) as admins:
            wait_until(lambda: all(map(is_detached, admins)), what="the maps are detached", timeout_seconds=60)
        for client in clients:
            assert client.get(b"mine", consistency="eventual").body == b"value"
            assert client.put(b"mine", b"lost").status == 503

    def stalled() -> bool:
        return condition_of(store.get(), "Stalled").get("reason") == "TopicReplaced"

    wait_until(stalled, what="the store is Stalled", timeout_seconds=60)
    assert condition_of(store.get(), "Ready")["status"] == "False"
    assert [pod.restarts for pod in store.pods()] == [0] * 3, "waiting is no reason to restart"
    assert condition_of(store.get(), "LastCopy")["status"] == "True"

    former = store.get()["status"]["topic"]["id"]
    allow = json.dumps({"spec": {"topic": {"allowDataLoss": True}}})
    cluster.kubectl("patch", "slkv", store.name, "--type=merge", "--patch", allow, namespace=store.namespace)
    accept = f"sharedlog.dev/accept-topic-loss={former}"
    cluster.kubectl("annotate", "slkv", store.name, accept, namespace=store.namespace)
    wait_until(
        lambda: store.get()["status"]["topic"]["id"] != former, what="the new topic is bound", timeout_seconds=60
    )
    store.await_ready()
    with store.clients(store.await_pods(3)) as clients:
        token = clients[0].put(b"new", b"value").token
        assert [client.get(b"new", token=token).body for client in clients] == [b"value"] * 3
        assert [client.get(b"mine", token=token).status for client in clients] == [404] * 3

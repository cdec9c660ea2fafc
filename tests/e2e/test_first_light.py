"""A new store serves, and keeps its data when pods are deleted, scaled or restarted."""

from collections.abc import Callable, Sequence

import pytest
from confluent_kafka import TopicCollection
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

from sharedlogkv_replica.log.kafka.topic_settings import format_topic_id
from sharedlogkv_replica.replication.start.peer_start import SMALL_LOG_OFFSETS
from tests.e2e.filling import write_keys
from tests.support.cluster.kubectl import Pod, condition_of
from tests.support.cluster.load import FRESH, Load
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until


def assert_started_from_peers(store: Store, pods: Sequence[Pod]) -> None:
    """Assert that the resource's status names a donor for each of the pods."""

    def read_starts() -> list[dict[str, object]]:
        starts = {each["pod"]: each for each in store.get()["status"].get("starts", ()) if each["phase"] == "Done"}
        assert {pod.name for pod in pods} <= starts.keys(), starts
        return [starts[pod.name] for pod in pods]

    starts = wait_until(read_starts, what="the starts are reported", timeout_seconds=30)
    assert all(start["source"] == "Peer" and start["donor"] for start in starts), starts


def test_a_resource_becomes_a_topic_and_a_deployment_and_serves(shared_store: Store, kafka: AdminClient) -> None:
    resource = shared_store.await_ready()

    described = kafka.describe_topics(TopicCollection([shared_store.topic]))[shared_store.topic].result(timeout=10)
    assert len(described.partitions) == 1
    topic_id = format_topic_id(described.topic_id)
    bound = resource["status"]["topic"]
    assert (bound["name"], bound["id"], bound["origin"]) == (shared_store.topic, topic_id, "Created")
    asked = ConfigResource(ResourceType.TOPIC, shared_store.topic)
    settings = kafka.describe_configs([asked])[asked].result(timeout=10)
    assert settings["cleanup.policy"].value == "compact"
    assert settings["message.timestamp.type"].value == "LogAppendTime"

    for kind in ("deployment", "service", "poddisruptionbudget"):
        owners = shared_store.cluster.get(kind, shared_store.name, namespace=shared_store.namespace)["metadata"][
            "ownerReferences"
        ]
        assert [owner["uid"] for owner in owners] == [resource["metadata"]["uid"]]
    assert condition_of(resource, "TopicReady")["status"] == "True"
    assert resource["status"]["readyReplicas"] == 3
    assert shared_store.warnings() == []

    with shared_store.clients(shared_store.await_pods(3)) as (first, second, _):
        written = first.put(b"greeting", b"hello")
        assert written.status == 204
        assert written.token.startswith(f"{resource['status']['topic']['id']}:")
        assert second.get(b"greeting", token=written.token).body == b"hello"


def test_all_pods_deleted_at_once_come_back_with_the_data(shared_store: Store) -> None:
    before = shared_store.await_pods(3)
    with shared_store.clients(before[:1]) as (client,):
        tokens = [client.put(b"key-%d" % number, b"value-%d" % number).token for number in range(500)]
    shared_store.cluster.kubectl(
        "delete", "pods", *(pod.name for pod in before), "--wait=false", namespace=shared_store.namespace
    )

    after = shared_store.await_pods(3)
    assert not {pod.uid for pod in after} & {pod.uid for pod in before}
    with shared_store.clients(after) as clients:
        for client in clients:
            assert client.get(b"key-499", token=tokens[-1]).body == b"value-499"
            assert len(client.items(prefix=b"key-")) == 500


def test_kubectl_scale_removes_replicas_and_adds_replicas_that_start_from_a_peer(shared_store: Store) -> None:
    before, earlier_warnings = shared_store.await_pods(3), shared_store.warnings()
    write_keys(shared_store, SMALL_LOG_OFFSETS)
    with shared_store.clients(before[:1]) as (client,):
        token = client.put(b"key", b"value").token
    for replicas in (1, 3):
        shared_store.cluster.kubectl(
            "scale", "slkv", shared_store.name, f"--replicas={replicas}", namespace=shared_store.namespace
        )
        pods = shared_store.await_pods(replicas)
        assert shared_store.await_ready()["status"]["replicas"] == replicas
        with shared_store.clients(pods) as clients:
            assert [client.get(b"key", token=token).body for client in clients] == [b"value"] * replicas
    assert_started_from_peers(shared_store, [pod for pod in pods if pod.uid not in {each.uid for each in before}])
    assert shared_store.warnings() == earlier_warnings


@pytest.mark.timeout(600)
def test_a_rollout_under_load_replaces_the_leader_last_and_loses_no_request_write_or_history(
    shared_store: Store,
) -> None:
    before = {pod.name for pod in shared_store.await_pods(3)}
    leaders = [shared_store.await_ready()["status"]["leader"]["name"]]
    breaches: list[str] = []
    with shared_store.clients(shared_store.pods()[:1]) as (client,):
        past_revision = client.put(b"past", b"former").headers["etag"].strip('"')
        assert client.put(b"past", b"present").status == 204
    write_keys(shared_store, SMALL_LOG_OFFSETS)

    def is_through() -> bool:
        present = shared_store.pods()
        if (leader := shared_store.get()["status"].get("leader")) and leader["name"] != leaders[-1]:
            leaders.append(leader["name"])
        gone = before - {pod.name for pod in present if not pod.is_terminating}
        if leaders[0] in gone and gone != before:
            breaches.append(f"the leader went before others: {sorted(gone)}")
        ready = [pod.name for pod in present if pod.is_ready and not pod.is_terminating]
        if len(ready) < 3:
            breaches.append(f"only {ready} are ready")
        return not before & {pod.name for pod in present}

    shared_store.await_service()
    with Load(shared_store.through_service(), clients=4, pause_seconds=0.02) as load:
        wait_until(lambda: load.requests > 400 or load.violations, what="the load runs", timeout_seconds=30)
        shared_store.apply(replicas=3, podTemplate={"annotations": {"restarted": "yes"}})
        wait_until(is_through, what="every pod was replaced", timeout_seconds=180, every_seconds=0.25)
        assert shared_store.await_ready()["status"]["leader"]["name"] not in before
    assert breaches == []
    assert len(leaders) <= 2, leaders
    assert load.violations == []
    assert not shared_store.cluster.environment.testbed or FRESH not in load.retried, load.retried
    assert_started_from_peers(shared_store, shared_store.await_pods(3))
    with shared_store.clients(shared_store.await_pods(3)) as clients:
        for client in clients:
            assert client.request("GET", f"/v1/kv/past?revision={past_revision}").body == b"former"
            for record in load.records:
                for key, value in record.acknowledged.items():
                    assert client.get(key, consistency="linearizable").body == value


def test_a_recreated_store_serves_the_data_of_its_retained_topic(
    make_store: Callable[[str], Store], kafka: AdminClient
) -> None:
    store = make_store("settings")
    store.apply(replicas=1)
    topic_id = store.await_ready()["status"]["topic"]["id"]
    with store.clients(store.await_pods(1)) as (client,):
        token = client.put(b"kept", b"value").token
    store.delete()
    assert store.topic in kafka.list_topics(timeout=10).topics

    store.apply(replicas=1)
    assert store.await_ready()["status"]["topic"]["id"] == topic_id
    with store.clients(store.await_pods(1)) as (client,):
        assert client.get(b"kept", token=token).body == b"value"
    assert store.warnings() == []

"""A store changes its topic by an edit of its manifest, which Flux's engine applies, and keeps serving."""

import base64
import json
import secrets
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from sharedlogkv.api.topic_move import Step
from sharedlogkv_replica.core.records import Entry
from tests.e2e.conftest import RELEASE
from tests.e2e.move.clients import holding_locks, running_clients
from tests.e2e.move.flux import Flux, syncing
from tests.e2e.move.second_kafka import running_second_kafka
from tests.e2e.move.stores import (
    MOVE_SECONDS,
    await_problem,
    await_step,
    await_writes,
    check_keys,
    fill,
    missing_no_read,
    read_bound_topic,
)
from tests.e2e.rescue.plugin import Plugin
from tests.e2e.test_kafka_access import kafka_of, put_secrets
from tests.e2e.test_memory_growth import GROWING, write_mebibyte
from tests.e2e.test_upgrade_halt import HELM_OPTIONS, upgrade
from tests.support.cluster.backups import await_reason
from tests.support.cluster.breakage import Fault
from tests.support.cluster.kubectl import Pod, condition_of
from tests.support.cluster.store import Store
from tests.support.log.encrypted import build_key, find_name, forge_record
from tests.support.log.kafka import KafkaCluster
from tests.support.log.secured_kafka import LEADER_RIGHT, LEAST_RIGHTS, SecuredKafka
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.faults, pytest.mark.timeout(1200)]


@pytest.fixture
def store(make_store: Callable[[str], Store]) -> Store:
    """A store that is not applied yet."""
    return make_store("orders")


@pytest.fixture
def flux(store: Store, tmp_path: Path) -> Iterator[Flux]:
    with syncing(store, tmp_path) as flux:
        yield flux
        flux.await_syncs(1)


def kubectl(store: Store, line: str) -> str:
    return store.cluster.kubectl(*line.split(), namespace=store.namespace)


def commit_move(flux: Flux, *, topic: dict | None = None, **spec: object) -> str:
    """Name the topic `TOPIC-next` in the manifest. Return the id of the present topic."""
    leaving = read_bound_topic(flux.store)["id"]
    flux.commit(topic={"name": f"{flux.store.topic}-next", "moveFrom": leaving, **(topic or {})}, **spec)
    return leaving


def await_condition(store: Store, type_: str, *, holds: bool = True) -> None:
    def is_reached() -> bool:
        resource = store.get()
        assert (condition_of(resource, type_).get("status") == "True") == holds, resource["status"]
        return True

    wait_until(is_reached, what=f"{type_} is {holds}", timeout_seconds=MOVE_SECONDS, every_seconds=0.5)


def await_end(store: Store, pods: list[Pod]) -> None:
    def have_ended() -> bool:
        return {pod.uid for pod in pods}.isdisjoint(pod.uid for pod in store.pods())

    wait_until(have_ended, what="the old pods end", timeout_seconds=MOVE_SECONDS, every_seconds=0.5)


def test_a_store_in_use_moves_to_another_kafka_and_then_rescues_itself(store: Store, flux: Flux, tmp_path: Path):
    etcd, topic = {"enabled": True}, {"onLoss": "Rescue"}
    flux.commit(etcd=etcd, topic=topic)
    keys, first = fill(store, 100_000), read_bound_topic(store)
    with running_second_kafka(tmp_path) as second:
        user, new_kafka = second.secured.create_user("SCRAM-SHA-512"), KafkaCluster(second.secured.plain)
        second.secured.grant(user, store.topic)
        put_secrets(store.cluster, store.namespace, second.secured, user)
        key = base64.b64encode(secrets.token_bytes(32)).decode()
        store.cluster.apply_secret("topic-keys", {"first": key}, namespace=store.namespace)

        with missing_no_read(store), running_clients(store, tmp_path) as clients:
            with holding_locks(store, tmp_path):
                flux.commit(
                    etcd=etcd,
                    topic={**topic, "moveFrom": first["id"], "replicationFactor": 1, "minInSyncReplicas": 1},
                    kafka=kafka_of(user),
                    encryption={"secretName": "topic-keys", "key": "first"},
                )
                await_step(store, Step.DONE, leaving=first["id"])
                check_keys(store, keys)
                clients.await_writes()
            moved, spec = read_bound_topic(store), store.get()["spec"]
            assert moved["id"] == new_kafka.topic_id(store.topic) != first["id"]
            assert KafkaCluster(store.cluster.environment.kafka).topic_id(store.topic) == first["id"]
            log = b"".join(file.read_bytes() for file in second.data.glob(f"{store.topic}-0/*.log"))
            assert (len(log) > len(keys) * 100, b"fill/" in log, b"planted-value" in log) == (True, False, False)

            new_kafka.delete_topic(store.topic)
            await_step(store, Step.DONE, leaving=moved["id"])
            check_keys(store, keys)
            clients.await_writes()
            clients.check_history()
        assert read_bound_topic(store)["id"] == new_kafka.topic_id(store.topic) != moved["id"]
        assert store.get()["spec"] == spec
        assert not condition_of(store.get(), "ManifestOutdated")


@pytest.mark.parametrize("secret", [("leaked", "new"), ("new",)], ids="-".join)
def test_one_commit_retires_a_leaked_key(store: Store, flux: Flux, kafka_cluster, tmp_path: Path, secret) -> None:
    def commit(names: tuple[str, ...], **spec: object) -> None:
        entries = {name: build_key(name).hex() for name in names}
        store.cluster.apply_secret("topic-keys", entries, namespace=store.namespace)
        flux.commit(etcd={"enabled": True}, encryption={"secretName": "topic-keys", "key": names[-1]}, **spec)

    def count_records_of_price() -> int:
        return sum(entry.key == name for entry in kafka_cluster.read(topic))

    commit(("leaked",))
    keys, leaving, price = fill(store, 1000), read_bound_topic(store)["id"], b"100"
    with missing_no_read(store), running_clients(store, tmp_path) as clients:
        commit(secret, topic={"moveFrom": leaving})
        await_step(store, Step.DONE, leaving=leaving)
        check_keys(store, keys)
        topic, pods = read_bound_topic(store)["name"], store.await_pods(3)
        with store.clients(pods) as replicas:
            etag = replicas[0].put(b"price", price).headers["etag"]
            name = find_name(kafka_cluster.read(topic)[0], tmp_path, b"price")
            kafka_cluster.produce(topic, [forge_record("leaked", name, Entry(b"price", b"0", b"1"))])
            wait_until(lambda: count_records_of_price() == 3, what="the repeat", timeout_seconds=MOVE_SECONDS)
            replies = [replica.get(b"price", consistency="linearizable") for replica in replicas]
            assert {(reply.body, reply.headers["etag"]) for reply in replies} == {(price, etag)}
        await_reason(store, "TopicReady", "ForgedRecords")
        clients.await_writes()
        clients.check_history()
    assert [key["name"] for key in store.get()["status"]["encryption"]["neededKeys"]] == ["new"]
    assert store.pods() == pods


def test_flux_keeps_the_fields_of_the_plugin(store: Store, flux: Flux, tmp_path: Path) -> None:
    flux.commit()
    keys, plugin, name = fill(store, 100), Plugin(store, tmp_path), f"{store.topic}-next"
    plugin.run("suspend")
    flux.await_syncs()
    assert (store.get()["spec"]["suspend"], store.pods()) == (True, [])
    plugin.run("resume")

    leaving = read_bound_topic(store)["id"]
    with missing_no_read(store):
        kubectl(store, "create quota room-for-none --hard=pods=3")  # so that the move waits for some syncs
        assert "quota" in plugin.fail("rescue", "--yes", f"--topic={name}")
        flux.await_syncs()
        assert store.get()["spec"]["topic"]["moveFrom"] == leaving
        kubectl(store, "delete quota room-for-none")
        await_step(store, Step.DONE, leaving=leaving)
        plugin.run("rescue", "--yes", f"--topic={name}")
        flux.await_syncs()
        check_keys(store, keys)
    assert store.get()["spec"]["topic"]["name"] == read_bound_topic(store)["name"] == name
    await_condition(store, "ManifestOutdated")
    flux.commit(topic={"name": name, "moveFrom": leaving})
    await_condition(store, "ManifestOutdated", holds=False)


def test_a_revert_cancels_before_the_switch_and_only_raises_a_condition_after_it(store: Store, flux: Flux) -> None:
    flux.commit()
    keys, pods, first = fill(store, 100), store.pods(), read_bound_topic(store)
    with missing_no_read(store):
        kubectl(store, f"create quota room-for-none --hard=pods={len(pods)}")
        await_step(store, Step.PREPARING, leaving=commit_move(flux))
        await_problem(store, "quota")
        await_writes(store)
        flux.commit()
        await_step(store, Step.CANCELLED, leaving=first["id"])
        kubectl(store, "delete quota room-for-none")
        check_keys(store, keys)
        assert (store.pods(), read_bound_topic(store)["id"]) == (pods, first["id"])
        assert kubectl(store, "get deployments --output=name").split() == [f"deployment.apps/{store.name}"]

        moved = await_step(store, Step.DONE, leaving=commit_move(flux))
        check_keys(store, keys)
        pods = store.pods()
        flux.commit()
        await_condition(store, "ManifestOutdated")
        flux.await_syncs()
        check_keys(store, keys)
        assert (store.pods(), read_bound_topic(store)["id"]) == (pods, moved["topicId"])


@pytest.mark.parametrize("cascade", ["background", "foreground"])
def test_a_deleted_resource_comes_back_with_its_last_copy(store: Store, flux: Flux, kafka_cluster, cascade: str):
    flux.commit()
    keys, uid = fill(store, 2000), store.get()["metadata"]["uid"]
    kafka_cluster.delete_topic(store.topic)
    await_condition(store, "LastCopy")
    kubectl(store, f"delete slkv {store.name} --cascade={cascade}")
    flux.await_syncs()
    check_keys(store, keys)
    assert store.get()["metadata"]["uid"] != uid
    assert not condition_of(store.get(), "LastCopy")


def test_the_canary_of_a_halted_upgrade_moves_without_a_missed_read(store: Store, flux: Flux) -> None:
    flux.commit()
    keys, pods = fill(store, 100), store.pods()
    with missing_no_read(store):
        upgrade(store.cluster, "localhost/sharedlogkv-variant:typo")
        try:
            await_condition(store, "UpgradeHalted")
            leaving = commit_move(flux)
            await_end(store, pods)
            await_writes(store)  # The pods of the second Deployment have the image that works.
            assert read_bound_topic(store)["name"] == f"{store.topic}-next"
        finally:
            store.cluster.helm("rollback", RELEASE, *HELM_OPTIONS, seconds=320)
        await_step(store, Step.DONE, leaving=leaving)
        check_keys(store, keys)


def test_a_store_whose_grown_pod_is_refused_moves_without_a_missed_read(store: Store, flux: Flux) -> None:
    flux.commit(replicas=1, **GROWING)
    keys = fill(store, 100)
    limits = {"limits": [{"type": "Container", "max": {"memory": "400Mi"}}]}
    limit_range = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"}, "spec": limits}
    store.cluster.apply(limit_range, namespace=store.namespace)
    assert all(write_mebibyte(store, number) == {204} for number in range(95))
    await_reason(store, "MemoryLimited", "MemoryUnavailable")
    with missing_no_read(store):
        leaving = commit_move(flux, replicas=1, **GROWING)
        await_problem(store, "maximum memory usage")
        await_writes(store)
        kubectl(store, "delete limitrange small")
        await_step(store, Step.DONE, leaving=leaving)
        check_keys(store, keys)


def test_a_store_with_a_pod_on_a_dead_node_is_rescued_without_a_missed_read(
    store: Store, flux: Flux, kafka_cluster: KafkaCluster, fault: Fault
) -> None:
    flux.commit(replicas=2)
    keys, leaving = fill(store, 100), read_bound_topic(store)["id"]
    nodes = kubectl(store, "get pods --output=jsonpath={.items[*].spec.nodeName}").split()
    assert len(set(nodes)) == 2, "the scheduler has not spread the replicas"
    kafka_cluster.delete_topic(store.topic)
    await_condition(store, "LastCopy")
    fault("node-kill", nodes[0].removeprefix("node"))

    def has_one_endpoint() -> bool:
        slices = json.loads(kubectl(store, f"get endpointslices -l kubernetes.io/service-name={store.name} -o json"))
        return sum(each["conditions"]["ready"] for item in slices["items"] for each in item["endpoints"]) == 1

    wait_until(has_one_endpoint, what="the Service drops the dead pod", timeout_seconds=MOVE_SECONDS, every_seconds=1)
    flux.commit(replicas=2, topic={"moveFrom": leaving})
    await_problem(store, "allowDataLoss")
    with missing_no_read(store):
        flux.commit(replicas=2, topic={"moveFrom": leaving, "allowDataLoss": True})
        await_step(store, Step.DONE, leaving=leaving)
        store.await_ready()
        await_writes(store)
    fault("node-start", nodes[0].removeprefix("node"))
    check_keys(store, keys)


@pytest.mark.secured
def test_a_store_that_lacks_an_acl_moves_without_a_missed_read(store: Store, flux: Flux, secured_kafka: SecuredKafka):
    user, name = secured_kafka.create_user("SCRAM-SHA-512"), f"{store.topic}-next"
    secured_kafka.grant(user, store.topic)
    secured_kafka.grant(user, name, [right for right in LEAST_RIGHTS if right != LEADER_RIGHT])
    put_secrets(store.cluster, store.namespace, secured_kafka, user)
    flux.commit(kafka=kafka_of(user))
    keys = fill(store, 100)
    with missing_no_read(store):
        leaving = commit_move(flux, kafka=kafka_of(user))
        await_problem(store, "transactional")
        await_writes(store)
        secured_kafka.grant(user, name, [LEADER_RIGHT])
        await_step(store, Step.DONE, leaving=leaving)
        check_keys(store, keys)


def test_a_store_above_its_size_limit_moves_without_a_missed_read(store: Store, flux: Flux) -> None:
    flux.commit()
    keys, pods = fill(store, 20_000), store.pods()
    flux.commit(maxBytes="1Mi")
    await_end(store, pods)
    await_reason(store, "Available", "StoreFull")
    with missing_no_read(store):
        leaving = commit_move(flux, maxBytes="1Mi")
        await_problem(store, "maxBytes")
        flux.commit(topic={"name": f"{store.topic}-next", "moveFrom": leaving})
        await_step(store, Step.DONE, leaving=leaving)
        check_keys(store, keys)

"""`kubectl slkv rescue --in-place` brings all data into a new topic, after a loss and in a healthy store."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.e2e.conftest import OPERATOR_NAMESPACE, RELEASE
from tests.e2e.rescue.plugin import Plugin
from tests.e2e.rescue.workload import LEASES, Workload, check_rescued, create_store, read_applied
from tests.support.cluster.breakage import Fault
from tests.support.cluster.kubectl import Pod, condition_of
from tests.support.cluster.store import Store
from tests.support.log.kafka import KafkaCluster
from tests.support.log.kafka_broker import broker
from tests.support.waiting import wait_until
from tools.commands import CommandFailed
from tools.testbed.layout import CLIENT_IP, Instance, broker_name

pytestmark = [pytest.mark.slow, pytest.mark.faults, pytest.mark.timeout(900)]

KEYS = 100_000
RESCUE = ("rescue", "--in-place", "--yes")


@pytest.fixture
def store(make_store: Callable[[str], Store]) -> Store:
    """A store that is not applied yet."""
    return make_store("orders")


@pytest.fixture
def plugin(store: Store, tmp_path: Path) -> Plugin:
    return Plugin(store, tmp_path)


def kafka_of(store: Store) -> KafkaCluster:
    return KafkaCluster(store.cluster.environment.kafka)


def delete_topic(store: Store, _: Fault) -> None:
    kafka_of(store).delete_topic(store.topic)


def delete_beginning(store: Store, _: Fault) -> None:
    kafka_of(store).delete_records(store.topic, KEYS // 2)


def remove_middle_segment(store: Store, fault: Fault) -> None:
    """Remove a segment from each broker's disk. Only a replay can notice that, so a rollout starts from the log."""
    brokers = range(1, store.brokers + 1)
    for number in brokers:
        fault("broker-stop", str(number))
    for number in brokers:
        partition = Instance(os.environ["TESTBED_NAME"]).run / broker_name(number) / f"{store.topic}-0"
        _, *middle, _ = sorted(partition.glob("*.log"))
        for file in partition.glob(f"{middle[len(middle) // 2].stem}.*"):
            file.unlink()
        fault("broker-start", str(number))
    patch = json.dumps({"spec": {"startFrom": "Log"}})
    store.cluster.kubectl("patch", "slkv", store.name, "--type=merge", "--patch", patch, namespace=store.namespace)


def await_guard(store: Store) -> None:
    def is_guarded() -> bool:
        budget = store.cluster.get("poddisruptionbudget", store.name, namespace=store.namespace)["status"]
        return condition_of(store.get(), "LastCopy").get("status") == "True" and not budget["disruptionsAllowed"]

    wait_until(is_guarded, what="the operator guards the last copy", timeout_seconds=300, every_seconds=1)


def restart_operator(store: Store) -> None:
    for verb in ("restart", "status"):
        store.cluster.kubectl("rollout", verb, f"deployment/{RELEASE}", namespace=OPERATOR_NAMESPACE, seconds=180)


@contextmanager
def draining_in_vain(store: Store, pod: Pod) -> Iterator[None]:
    """Try to drain the pod's node. It stays cordoned during the block."""
    node = store.cluster.get("pod", pod.name, namespace=store.namespace)["spec"]["nodeName"]
    try:
        with pytest.raises(CommandFailed, match="disruption budget"):
            store.cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=10s")
        yield
    finally:
        store.cluster.kubectl("uncordon", node)


@pytest.mark.parametrize(
    ("lose", "step"),
    [(delete_topic, "waiting for the new pods"), (delete_beginning, "verified"), (remove_middle_segment, "restoring")],
)
def test_every_applied_write_survives_a_loss(store: Store, plugin: Plugin, fault: Fault, lose, step: str) -> None:
    create_store(store, keys=KEYS)
    pods, old_id = store.await_pods(3), kafka_of(store).topic_id(store.topic)
    with Workload(store) as workload:
        workload.await_writes()
        lose(store, fault)
        await_guard(store)
        with draining_in_vain(store, pods[0]):
            restart_operator(store)
            saved = plugin.run("backup", "memory.slkv.gz", "--consistency=eventual")
            assert (saved["complete"], saved["leases"], saved["users"]) == (True, LEASES, 1)
            applied = read_applied(store, pods)
            assert len(applied) > saved["keys"] > KEYS
            workload.check_reads()

            plugin.interrupt(*RESCUE, at=step)
            result = plugin.run(*RESCUE)
        workload.await_writes()
    check_rescued(store, applied, workload)
    if lose is delete_topic:
        assert result["topic"] == store.topic
    else:
        assert kafka_of(store).topic_id(store.topic) == old_id
    assert plugin.run(*RESCUE) == {"result": "NotNeeded"}


def test_a_healthy_store_changes_its_topic_and_loses_no_write_at_any_interruption(store: Store, plugin: Plugin) -> None:
    create_store(store, keys=KEYS)
    pods, move = store.await_pods(3), (*RESCUE, f"--topic={store.topic}-next")
    with Workload(store) as workload:
        workload.await_writes()
        applied = read_applied(store, pods)
        for step in ("waiting for the operator to hold", "stopping", "saving", "verified"):
            plugin.interrupt(*move, at=step)
        with draining_in_vain(store, pods[0]):
            workload.check_reads()
        plugin.interrupt(*move, at="waiting for the operator to create")
        restart_operator(store)
        plugin.interrupt(*RESCUE, at="restoring")
        assert "too late" in plugin.fail("rescue", "--cancel")
        assert "name it with --file" in plugin.fail(*RESCUE, "--file=other.slkv.gz")
        plugin.interrupt(*RESCUE, at="the data is restored")
        workload.await_writes()
        plugin.run(*move)
    check_rescued(store, applied, workload)
    assert store.get()["status"]["topic"]["name"] == f"{store.topic}-next"
    assert kafka_of(store).topic_id(store.topic)


def test_mistakes_a_cancellation_and_two_commands_at_once_lose_nothing(store: Store, plugin: Plugin) -> None:
    create_store(store, keys=10)
    pods, spec, topic = store.await_pods(3), store.get()["spec"], f"--topic={store.topic}-next"
    with Workload(store) as workload:
        assert "add --yes" in plugin.fail("rescue", topic)
        assert plugin.run("rescue", topic, "--dry-run")["result"] == "Planned"
        assert "unknown field" in plugin.fail(*RESCUE, topic, '--patch={"topic":{"copies":9}}')
        workload.await_writes()

        assert "keeps its pods" in plugin.fail(*RESCUE, topic, '--patch={"topic":{"replicationFactor":9}}')
        with store.clients(pods) as clients:
            assert [client.put(b"refused", b"").status for client in clients] == [503] * 3
        plugin.run("rescue", "--cancel")
        workload.await_writes()
        workload.check_reads()
        assert store.await_ready()["spec"] == spec
        applied = read_applied(store, pods)

        commands = [plugin.start(*RESCUE, topic) for _ in range(2)]
        notes = [command.communicate()[1] for command in commands]
        assert {command.returncode for command in commands} in ({0}, {0, 4}), notes
        workload.await_writes()
    check_rescued(store, applied, workload)


def test_a_store_moves_to_another_kafka_and_leaves_it_when_it_is_gone(store: Store, plugin: Plugin) -> None:
    create_store(store, keys=10)
    with Workload(store) as workload:
        with broker(host=CLIENT_IP) as other:
            one_copy = '--patch={"topic":{"replicationFactor":1,"minInSyncReplicas":1}}'
            assert plugin.run(*RESCUE, f"--bootstrap-servers={other}", one_copy)["topic"] == store.topic
            workload.await_writes()
            pods = store.await_pods(3)
        applied = read_applied(store, pods)
        with store.clients(pods) as clients:
            wait_until(
                lambda: all(each.request("GET", "/v1/status").json()["log"]["unavailableSeconds"] for each in clients),
                what="all replicas know of the outage",
                timeout_seconds=120,
                every_seconds=1,
            )
        assert "add --consistency eventual" in plugin.fail("backup", "memory.slkv.gz")
        assert plugin.run("backup", "memory.slkv.gz", "--consistency=eventual")["complete"]
        plugin.run(*RESCUE, f"--bootstrap-servers={store.cluster.environment.kafka}", f"--topic={store.topic}-next")
        workload.await_writes()
    check_rescued(store, applied, workload)

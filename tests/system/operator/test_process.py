"""The operator as a process: rights, watches, signals, crashes, and isolation between stores."""

import asyncio
import base64
import itertools
import signal
import sys
import time
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import NO_NODE, is_absent
from tests.support.cluster.local_pods import local_pods
from tests.support.log.secured_kafka import SecuredKafka, kafka_fields, secrets_of
from tests.support.operator.process import environment_of, running
from tests.system.operator.chart_rights import log_in_as_operator
from tools.environment import Environment

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

Manifest = dict[str, Any]

NOWHERE = "127.0.0.1:1"
IDLE_PASSES = 11
"""At one pass per second, this spans two rounds of the autoscaler."""


@pytest_asyncio.fixture
async def kubeconfig(cluster: Cluster, api: KubeApi, namespace: str, tmp_path: Path) -> Path:
    """Logs in as the chart's service account, which has the chart's rights in this namespace and no others."""
    values = {"watchNamespaces": f'["{namespace}"]', "rbac__aggregateRoles": "false"}
    return await log_in_as_operator(cluster, api, tmp_path, release_namespace=namespace, **values)


async def ready_topic(api: KubeApi, namespace: str, name: str = "store") -> Manifest | None:
    """The store, if its topic is ready and its Deployment is there."""
    body = await api.get("SharedLogKV", namespace, name)
    if condition(body, "TopicReady").get("status") != "True":
        return None
    return body if await api.get("Deployment", namespace, name) else None


def store(environment: Environment, namespace: str, topic: str, *, policy: str = "Retain", **spec: Any) -> Manifest:
    fields = {
        "name": topic,
        "replicationFactor": 1,
        "minInSyncReplicas": 1,
        "reclaimPolicy": policy,
        "allowDataLoss": True,
    }
    return build_store(namespace, servers=environment.kafka, **{"topic": fields, **spec})


async def scale(api: KubeApi, namespace: str, replicas: int) -> None:
    """Sets the store's replicas, and waits until the operator has observed the change.

    The operator copies the spec to an annotation before it updates `observedGeneration`. Without the wait, the
    test's next change could conflict with that write. The operator would then log a warning.
    """
    await api.patch("SharedLogKV", namespace, "store", {"spec": {"replicas": replicas}})

    async def is_observed() -> bool:
        body = await api.get("SharedLogKV", namespace, "store")
        return body is not None and body["status"]["observedGeneration"] == body["metadata"]["generation"]

    await until(is_observed, what="a status of the new generation")


async def test_the_namespaced_role_covers_the_life_cycle_of_a_store(
    environment: Environment, api: KubeApi, kubeconfig: Path, namespace: str, topic: str, admin: ConfluentAdmin
) -> None:
    async with running(kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")
        manifest = store(environment, namespace, topic, policy="Delete", replicas=2)
        await api.create("SharedLogKV", manifest)
        body = await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")
        assert body["metadata"]["finalizers"] == ["sharedlog.dev/topic"]
        assert list(body["metadata"]["annotations"]) == ["sharedlog.dev/saved-spec"]
        await scale(api, namespace, 1)

        async def budget_is_gone() -> bool:
            return await api.get("PodDisruptionBudget", namespace, "store") is None

        await until(budget_is_gone, what="the end of the disruption budget")
        # A second event of the same kind is counted: that needs rights of its own.
        sizes = itertools.cycle((2, 3))

        async def reconfigured(times: int) -> bool:
            # Kafka is not watched, so an edit must start a pass. The first pass may ask a broker that lacks the change.
            await scale(api, namespace, next(sizes))
            events = await api.list("Event", namespace)
            counts = [event["count"] for event in events if event["reason"] == "TopicReconfigured"]
            # A pass may see the old setting once more, because the broker shows a change after a moment.
            return len(counts) == 1 and counts[0] >= times

        await admin.alter_topic(topic, {"cleanup.policy": "compact,delete"})
        await until(lambda: reconfigured(1), what="the setting set back", every_seconds=0.5)
        await admin.alter_topic(topic, {"cleanup.policy": "compact,delete"})
        await until(lambda: reconfigured(2), what="a second count of the event", every_seconds=0.5)

        await api.delete("SharedLogKV", namespace, "store")

        async def is_gone() -> bool:
            return await api.get("SharedLogKV", namespace, "store") is None

        await until(is_gone, what="the end of the resource")
        assert await admin.describe_topic(topic) is not None, "no replica runs that could read the owner in the log"
        assert await operator.stop() == 0
    told = [line.get("reason", line) for line in operator.lines if line["level"] in ("WARNING", "ERROR")]
    assert told == ["TopicKept"]


async def test_the_role_of_an_earlier_release_is_enough_for_a_store_without_backups(
    environment: Environment, api: KubeApi, kubeconfig: Path, namespace: str, topic: str
) -> None:
    path = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/roles"
    for role in (await api.call("GET", path))["items"]:
        role["rules"] = [rule for rule in role["rules"] if rule["apiGroups"] != ["batch"]]
        await api.call("PUT", f"{path}/{role['metadata']['name']}", body=role)
    async with running(kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", store(environment, namespace, topic, networkPolicy={"clients": []}))
        await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")
        assert await operator.stop() == 0


@pytest.mark.slow
async def test_the_topic_of_a_running_store_is_deleted_with_it(
    environment: Environment,
    api: KubeApi,
    kubeconfig: Path,
    namespace: str,
    topic: str,
    admin: ConfluentAdmin,
    tmp_path: Path,
) -> None:
    async with (
        running(kubeconfig, namespaces=namespace, resync_seconds=1),
        local_pods(api, namespace, tmp_path),
    ):
        resource = store(environment, namespace, topic, policy="Delete", replicas=1, podTemplate=NO_NODE)
        await api.create("SharedLogKV", resource)

        async def has_owner() -> bool:
            body = await ready_topic(api, namespace)
            return body is not None and "storeId" in body["status"]["topic"]

        await until(has_owner, what="a replica that has read the owner", timeout_seconds=60)
        await api.delete("SharedLogKV", namespace, "store")
        await until(lambda: is_absent(admin, topic), what="the end of the topic")


@pytest.mark.secured
async def test_the_namespaced_role_covers_login_secrets(
    api: KubeApi, kubeconfig: Path, namespace: str, topic: str, cluster: Cluster, secured_kafka: SecuredKafka
) -> None:
    user = secured_kafka.create_user("SCRAM-SHA-512")
    secured_kafka.grant(user, topic)
    secrets = {"ca": {"ca.crt": secured_kafka.ca.read_text()}, "login": secrets_of(user)}
    for name, texts in secrets.items():
        manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": texts}
        await api.call("POST", f"/api/v1/namespaces/{namespace}/secrets", body=manifest)
    fields = {"name": topic, "replicationFactor": 1, "minInSyncReplicas": 1}
    kafka = {"bootstrapServers": user.servers, **kafka_fields(user)}
    async with running(kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", build_store(namespace, kafka=kafka, topic=fields))
        await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")
    assert [line for line in operator.lines if line["level"] in ("WARNING", "ERROR")] == []
    assert secrets_of(user)["password"] not in str(operator.lines)


async def test_changes_are_seen_at_once(
    environment: Environment, api: KubeApi, namespace: str, topic: str, cluster: Cluster
) -> None:
    async with running(environment.kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", store(environment, namespace, topic, replicas=1))
        await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")
        first = await api.get("Deployment", namespace, "store")
        assert first is not None
        await api.delete("Deployment", namespace, "store", propagationPolicy="Background")

        async def is_another() -> bool:
            found = await api.get("Deployment", namespace, "store")
            return found is not None and found["metadata"]["uid"] != first["metadata"]["uid"]

        await until(is_another, what="the Deployment made anew")
        cluster.kubectl("wait", "slkv/store", "--for=condition=TopicReady", "--timeout=20s", namespace=namespace)
        body = await api.get("SharedLogKV", namespace, "store")
        assert body is not None
        assert "finalizers" not in body["metadata"]
        assert list(body["metadata"]["annotations"]) == ["sharedlog.dev/saved-spec"]


@pytest.mark.slow
async def test_passes_and_the_autoscaler_make_no_request_for_an_idle_store(
    environment: Environment, api: KubeApi, kubeconfig: Path, namespace: str, topic: str, tmp_path: Path
) -> None:
    async with (
        running(kubeconfig, namespaces=namespace, resync_seconds=1) as operator,
        local_pods(api, namespace, tmp_path),
    ):
        autoscaling = {"mode": "BuiltIn", "minReplicas": 1, "maxReplicas": 1}
        await api.create(
            "SharedLogKV",
            store(environment, namespace, topic, replicas=1, autoscaling=autoscaling, podTemplate=NO_NODE),
        )

        async def is_ready() -> bool:
            return condition(await api.get("SharedLogKV", namespace, "store"), "Ready").get("status") == "True"

        await until(is_ready, what="a ready store", timeout_seconds=60)

        async def is_idle() -> bool:
            began = time.monotonic()
            passes = await operator.read_metric("reconcile_total")
            before = await operator.read_metric("kube_requests_total")

            async def has_run_passes() -> bool:
                return await operator.read_metric("reconcile_total") >= passes + IDLE_PASSES

            await until(has_run_passes, what="more passes", timeout_seconds=90, every_seconds=0.5)
            requests = await operator.read_metric("kube_requests_total") - before
            print(f"{requests} requests in {time.monotonic() - began:.0f} s")
            return requests == 0

        await until(is_idle, what="passes without a request", timeout_seconds=100)


async def test_a_child_that_lost_its_labels_is_repaired_although_another_namespace_refuses_access(
    environment: Environment, api: KubeApi, kubeconfig: Path, namespace: str, topic: str
) -> None:
    async def has_labels() -> bool:
        service = await api.get("Service", namespace, "store")
        return service is not None and "labels" in service["metadata"]

    async with running(kubeconfig, namespaces=f"{namespace}-deleted,{namespace}"):
        await api.create("SharedLogKV", store(environment, namespace, topic, suspend=True))
        await until(has_labels, what="a Service")
        await api.patch("Service", namespace, "store", {"metadata": {"labels": None}})
        await until(has_labels, what="the labels")


async def test_a_new_operator_continues_the_work_of_a_killed_one(
    environment: Environment, api: KubeApi, namespace: str, topic: str, admin: ConfluentAdmin
) -> None:
    async def has_topic() -> bool:
        return await admin.describe_topic(topic) is not None

    async with running(environment.kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", store(environment, namespace, topic))
        await until(has_topic, what="a topic", every_seconds=0.001)
        assert await operator.stop(signal.SIGKILL) == -signal.SIGKILL
    made = await admin.describe_topic(topic)
    assert made is not None
    async with running(environment.kubeconfig, namespaces=namespace):
        body = await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")
    assert body["status"]["topic"]["id"] == made.id
    assert condition(body, "Stalled")["status"] == "False"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
@pytest.mark.exclusive
async def test_it_ends_cleanly_in_seconds_even_while_kafka_does_not_answer(
    environment: Environment, api: KubeApi, namespace: str, number: signal.Signals
) -> None:
    await api.create("SharedLogKV", build_store(namespace, servers=NOWHERE))
    async with running(environment.kubeconfig, namespaces=namespace) as operator:
        await until(operator.is_ready, what="a ready operator")

        async def is_under_way() -> bool:
            return 'describe_topics"} 1.0' in (await operator.get("/metrics"))[1]

        await until(is_under_way, what="a request to Kafka")
        began = time.monotonic()
        assert await operator.stop(number) == 0
        assert time.monotonic() - began < 12
    assert [line["message"] for line in operator.lines][-1] == "stopped"


@pytest.mark.exclusive
async def test_a_dead_kafka_cluster_delays_no_store_on_another(
    environment: Environment, api: KubeApi, namespace: str, topic: str
) -> None:
    for index in range(8):
        await api.create("SharedLogKV", build_store(namespace, f"dead-{index}", servers=NOWHERE))
    async with running(environment.kubeconfig, namespaces=namespace, workers=2) as operator:
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", store(environment, namespace, topic))
        # One of the two workers is always free: well before a dead cluster's first deadline.
        await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment", timeout_seconds=10)

        async def are_all_told() -> bool:
            stores = await api.list("SharedLogKV", namespace)
            reasons = [condition(body, "Ready").get("reason") for body in stores]
            return reasons.count("KafkaUnavailable") == 8

        await until(are_all_told, what="the trouble told of each", timeout_seconds=60)

        async def are_all_in_the_metrics() -> bool:
            lines = (await operator.get("/metrics"))[1].splitlines()
            return sum('"TopicReady"' in line and '"KafkaUnavailable"' in line for line in lines) == 8

        await until(are_all_in_the_metrics, what="the conditions in the metrics")
        assert (await operator.get("/healthz"))[0] == 200


async def test_the_operator_logs_missing_rights_and_starts_when_it_gets_them(
    environment: Environment, api: KubeApi, kubeconfig: Path, namespace: str, topic: str
) -> None:
    bindings = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings"
    found = (await api.call("GET", bindings))["items"]
    (binding,) = [item for item in found if not item["metadata"]["name"].endswith("-lease")]
    name = binding["metadata"]["name"]
    await api.call("DELETE", f"{bindings}/{name}")
    async with running(kubeconfig, namespaces=namespace) as operator:

        async def has_complained() -> bool:
            return any("forbidden" in str(line.get("error")) for line in operator.lines)

        await until(has_complained, what="a word about the missing rights")
        assert (await operator.get("/healthz"))[0] == 200
        status, text = await operator.get("/readyz")
        assert (status, text) == (503, "not watching yet\n")
        metadata = {"name": name, "namespace": namespace}
        again = {"metadata": metadata, "roleRef": binding["roleRef"], "subjects": binding["subjects"]}
        await api.call("POST", bindings, body=again)
        await until(operator.is_ready, what="a ready operator")
        await api.create("SharedLogKV", store(environment, namespace, topic))
        await until(lambda: ready_topic(api, namespace), what="a topic and a Deployment")


async def test_invalid_settings_end_with_exit_status_2(tmp_path: Path) -> None:
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "sharedlogkv_operator", "--workers", "none"),
        env=environment_of(tmp_path / "absent", replica_image="", log_level="loud"),
        stderr=asyncio.subprocess.PIPE,
    )
    _, errors = await process.communicate()
    assert process.returncode == 2
    for word in ("SLKV_OPERATOR_REPLICA_IMAGE", "SLKV_OPERATOR_WORKERS", "SLKV_OPERATOR_LOG_LEVEL"):
        assert word in errors.decode()


async def test_missing_credentials_end_with_exit_status_2(tmp_path: Path) -> None:
    broken = tmp_path / "kubeconfig"
    broken.write_text(base64.b64encode(b"nonsense").decode())
    for path in (broken, tmp_path / "absent"):
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-m", "sharedlogkv_operator"),
            env=environment_of(path),
            stderr=asyncio.subprocess.PIPE,
        )
        _, errors = await process.communicate()
        assert process.returncode == 2, errors
        assert "no way to log in to Kubernetes" in errors.decode()

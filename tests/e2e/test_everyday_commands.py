"""`kubectl slkv restart`, `suspend`, `resume`, `promote` and `logs` on a cluster."""

import json
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from tests.e2e.conftest import OPERATOR_NAMESPACE, RELEASE
from tests.e2e.rescue.plugin import Plugin
from tests.e2e.test_faults import is_detached
from tests.support.cluster.kubectl import ADMIN_PORT, Cluster, condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

VERBS = ("restart", "suspend", "promote")


@pytest.fixture
def store(make_store: Callable[[str], Store]) -> Store:
    """A store that is not applied yet."""
    return make_store("orders")


@pytest.fixture
def plugin(store: Store, tmp_path: Path) -> Plugin:
    return Plugin(store, tmp_path)


def kubectl(store: Store, line: str, *words: str) -> str:
    return store.cluster.kubectl(*line.split(), *words, namespace=store.namespace)


def list_names(store: Store) -> set[str]:
    return {pod.name for pod in store.pods()}


def run_together(plugin: Plugin, *lines: str) -> list[int]:
    """Return the exit statuses."""
    processes = [plugin.start(*line.split()) for line in lines]
    for line, process in zip(lines, processes, strict=True):
        output, notes = process.communicate()
        print(f"$ {line}\n{notes}{output}")
        assert "Traceback" not in notes
    return [process.returncode for process in processes]


def read_log(plugin: Plugin, *options: str) -> list[dict[str, str]]:
    process = plugin.start("logs", *options)
    output, notes = process.communicate()
    assert process.returncode == 0, notes
    return [json.loads(line) for line in output.splitlines()]


def count_log_readers(store: Store) -> int:
    count = 0
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            count += f"--namespace={store.namespace}\0logs\0pod/".encode() in file.read_bytes()
    return count


@contextmanager
def stopped_operator(cluster: Cluster) -> Iterator[None]:
    count = cluster.get("deployment", RELEASE, namespace=OPERATOR_NAMESPACE)["spec"]["replicas"]
    cluster.kubectl("scale", f"deployment/{RELEASE}", "--replicas=0", namespace=OPERATOR_NAMESPACE)
    try:
        wait_until(
            lambda: not cluster.kubectl("get", "pods", "--output=name", namespace=OPERATOR_NAMESPACE).strip(),
            what="no operator runs",
            timeout_seconds=90,
        )
        yield
    finally:
        cluster.kubectl("scale", f"deployment/{RELEASE}", f"--replicas={count}", namespace=OPERATOR_NAMESPACE)


def test_each_command_works_twice_at_once_and_on_a_suspended_store(store: Store, plugin: Plugin) -> None:
    store.apply(replicas=1, autoscaling={"mode": "BuiltIn", "minReplicas": 3, "maxReplicas": 3})
    before, old = store.await_ready(), list_names(store)
    plugin.run("put", "kept", "value")
    assert run_together(plugin, "restart", "restart") == [0, 0]
    assert [(pod.is_ready, pod.name in old) for pod in store.pods()] == [(True, False)] * 3
    for field in ("generation", "annotations"):  # Argo CD sees no drift.
        assert store.get()["metadata"].get(field) == before["metadata"].get(field)

    former = plugin.run("resume")["leader"]
    one, other = list_names(store) - {plugin.run("promote")["leader"]}
    assert former in (one, other)
    statuses = run_together(plugin, f"promote {one}", f"promote {other[-5:]}")
    assert set(statuses) <= {0, 4}
    assert statuses[[one, other].index(store.get()["status"]["leader"]["name"])] == 0
    assert run_together(plugin, f"promote {one}", f"promote pod/{one}") == [0, 0]
    assert store.get()["status"]["leader"]["name"] == one

    assert run_together(plugin, "suspend", "suspend") == [0, 0]
    assert not store.pods()
    assert run_together(plugin, "suspend", "restart", "logs", "promote") == [0, 0, 0, 4]
    assert not store.pods()
    statuses = run_together(plugin, "resume", "suspend")
    assert set(statuses) <= {0, 4}
    assert statuses[store.get()["spec"]["suspend"]] == 0
    plugin.run("suspend")
    assert run_together(plugin, "resume", "resume") == [0, 0]
    assert plugin.run("get", "kept")["value"] == "value"


def test_a_service_account_is_told_each_missing_right(store: Store, plugin: Plugin, tmp_path: Path) -> None:
    store.apply(replicas=2)
    kubectl(store, "create serviceaccount limited")
    config = yaml.safe_load(kubectl(store, "config view --flatten --minify"))
    config["users"][0]["user"] = {"token": kubectl(store, "create token limited").strip()}
    (tmp_path / "limited").write_text(yaml.safe_dump(config))
    login = f"--kubeconfig={tmp_path / 'limited'}"
    store.await_ready()

    def grant(command: str, verb: str, resource: str) -> None:
        assert f'cannot {verb} resource "{resource}"' in plugin.fail(command, login)
        role, (kind, _, subresource) = f"{verb}-{resource.replace('/', '-')}", resource.partition("/")
        kubectl(store, f"create role {role} --verb={verb} --resource={resource}")
        kubectl(store, f"create rolebinding {role} --role={role} --serviceaccount={store.namespace}:limited")
        question = ["kubectl", login, "-n", store.namespace, "auth", "can-i", verb, kind, "--subresource", subresource]
        wait_until(lambda: subprocess.call(question) == 0, what="the right holds", timeout_seconds=30)

    grant("resume", "get", "sharedlogkvs")
    grant("promote", "list", "pods")
    grant("suspend", "get", "deployments")
    grant("logs", "get", "pods")
    assert run_together(plugin, *(f"{line} {login}" for line in (*VERBS, "logs", "logs -f"))) == [5] * 5
    grant("logs", "get", "pods/log")
    grant("suspend", "patch", "sharedlogkvs")
    grant("restart", "patch", "deployments")
    assert {line["pod"] for line in read_log(plugin, login)} == list_names(store)
    for command in ("promote", "restart", "suspend", "resume"):
        assert plugin.run(command, login)["changed"]


def test_logs_follow_new_and_restarted_pods_once_and_leave_no_kubectl(store: Store, plugin: Plugin) -> None:
    store.apply(replicas=2)
    store.await_ready()
    assert sorted(line["pod"] for line in read_log(plugin, "--tail=1")) == sorted(list_names(store))
    assert read_log(plugin, "--previous") == []
    expected, seen = read_log(plugin, "--since=1h"), []
    with plugin.start("logs", "-f") as following:
        try:
            wait_until(lambda: count_log_readers(store) == 2, what="both pods are read", timeout_seconds=60)
            pod = plugin.run("restart")["pods"][0]
            kubectl(store, f"exec {pod} -- python3 -c", "import os; os.kill(1, 15)")
            wait_until(
                lambda: any(each.restarts and each.is_ready for each in store.pods()),
                what="a container has restarted",
                timeout_seconds=120,
            )
            previous = read_log(plugin, "--previous")
            assert {line["pod"] for line in previous} == {pod}
            expected += previous + read_log(plugin)
            while any(line not in seen for line in expected):
                seen.append(json.loads(following.stdout.readline()))
        finally:
            following.terminate()
        output, notes = following.communicate()
    seen += map(json.loads, output.splitlines())
    assert [line for line in seen if seen.count(line) > 1] == []
    assert (following.returncode, count_log_readers(store)) == (-signal.SIGTERM, 0), notes
    print(notes)

    with plugin.start("logs", "-f") as following:
        following.stdout.readline()
        wait_until(lambda: count_log_readers(store) == 2, what="both pods are followed", timeout_seconds=60)
        following.stdout.close()
        assert following.stderr.read() == ""
    assert (following.returncode, count_log_readers(store)) == (-signal.SIGPIPE, 0)


def test_obstacles_are_named_and_an_interrupted_request_goes_on(store: Store, plugin: Plugin) -> None:
    assert "there is no store 'other'" in replace(plugin, store=replace(store, name="other")).fail("restart")
    store.apply(replicas=1, rollout={"progressDeadlineSeconds": 10})
    store.await_ready()
    assert "no ready follower" in plugin.fail("promote")
    kubectl(store, "annotate slkv orders sharedlog.dev/paused=true")
    assert all("is paused" in plugin.fail(verb) for verb in VERBS)
    kubectl(store, "annotate slkv orders sharedlog.dev/paused-")

    kubectl(store, "create quota full --hard=pods=1")
    assert "RolloutStalled" in plugin.fail("restart")
    with stopped_operator(store.cluster):
        plugin.interrupt("suspend", at="waiting for the operator")
        assert "check that the operator runs" in plugin.fail("suspend", "--wait=2s")
    assert not plugin.run("suspend")["changed"]
    assert not store.pods()


def test_no_command_ends_the_last_copy_even_without_an_operator(store: Store, plugin: Plugin, kafka) -> None:
    store.apply(replicas=1, rollout={"maxSurge": 0, "maxUnavailable": 1})
    store.await_ready()
    plugin.run("put", "kept", "value")
    pods = set(plugin.run("restart")["pods"])
    with stopped_operator(store.cluster):
        kafka.delete_topics([store.topic], operation_timeout=10)[store.topic].result(timeout=20)
        with store.clients(port=ADMIN_PORT) as (admin,):
            wait_until(lambda: is_detached(admin), what="the replica has noticed the loss", timeout_seconds=120)
        assert "last copy" in plugin.fail("restart")
        assert not plugin.run("suspend", "--wait=0")["done"]
    wait_until(lambda: condition_of(store.get(), "LastCopy"), what="the operator holds the pod", timeout_seconds=180)
    assert all("kubectl slkv rescue" in plugin.fail(verb) for verb in VERBS)
    assert plugin.run("resume", "--wait=0")["changed"]
    assert list_names(store) == pods
    assert plugin.run("get", "kept", "--consistency=eventual")["value"] == "value"

"""The operator as the chart installs it, with an active and a standby pod."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cluster.assigned_user import assigned_user
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.project import CHART

RELEASE = "sharedlogkv"
OPERATOR_NAMESPACE = "sharedlogkv-system"


def holder(cluster: Cluster) -> str:
    """Return the pod that holds the Lease, or an empty string."""
    lease = cluster.get("lease", RELEASE, namespace=OPERATOR_NAMESPACE)
    return str(lease["spec"].get("holderIdentity") or "").rpartition("-")[0]


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_an_upgrade_of_the_operator_rolls_no_data_pod_and_writes_no_child(store: Store, cluster: Cluster) -> None:
    def children() -> list[tuple[str, str]]:
        kinds = ("deployment", "service", "poddisruptionbudget")
        found = [cluster.get(kind, store.name, namespace=store.namespace) for kind in kinds]
        return [(item["metadata"]["uid"], item["metadata"]["resourceVersion"]) for item in found]

    pods = store.await_pods(3)
    before = children()
    former = wait_until(lambda: holder(cluster), what="an active operator", timeout_seconds=60)
    words = ("--namespace", OPERATOR_NAMESPACE, "--reuse-values", "--wait", "--timeout=3m")
    cluster.helm("upgrade", RELEASE, str(CHART), *words, "--set", "podAnnotations.upgraded=yes", seconds=200)
    wait_until(lambda: holder(cluster) not in ("", former), what="the next operator works", timeout_seconds=60)
    # The new operator has reconciled the existing store by the time a new store is Ready.
    other = Store(cluster, store.namespace, "other", store.brokers)
    other.apply(replicas=1)
    other.await_ready()
    assert children() == before
    assert [(pod.uid, pod.restarts) for pod in store.await_pods(3)] == [(pod.uid, 0) for pod in pods]


@pytest.mark.faults  # only the API server of a testbed can reach the webhook
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_operator_and_replicas_run_with_a_user_id_that_the_platform_assigns(
    make_store: Callable[[str], Store], cluster: Cluster, tmp_path: Path
) -> None:
    store = make_store("settings")
    with assigned_user(cluster, [store.namespace, OPERATOR_NAMESPACE], folder=tmp_path) as user_id:
        cluster.kubectl("delete", "pods", "--all", namespace=OPERATOR_NAMESPACE)
        store.apply(replicas=2)
        store.await_ready()
    pods = store.await_pods(2)
    for namespace, pod in [(OPERATOR_NAMESPACE, holder(cluster)), (store.namespace, pods[0].name)]:
        assert int(cluster.kubectl("exec", pod, "--", "id", "-u", namespace=namespace)) == user_id
    with store.clients(pods) as clients:  # the follower needs the mounted Secret to forward its write
        assert [client.put(b"key", b"value").status for client in clients] == [204, 204]

"""A control plane with running pods moves from etcd to a store and back, by the steps of docs/kubernetes.md."""

import base64
import json

import pytest

from tests.control_plane.churn import churning
from tests.control_plane.store_faults import StoreFaults
from tests.etcd.support.programs import ETCDCTL
from tests.support.replica.cli import build_environ
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed.images import PAUSE_IMAGE
from tools.testbed.storage import ENDPOINTS, ETCD, STORE

NAMESPACE = "moving"


def read_storage(kind):
    """Return value and lease of each key, except for the API server's address, which expires within seconds."""
    found = json.loads(run(str(ETCDCTL), f"--endpoints={ENDPOINTS[kind]}", "get", "", "--prefix", "--write-out=json"))
    keys = {base64.b64decode(each["key"]): (each.get("value"), each.get("lease")) for each in found["kvs"]}
    return {key: content for key, content in keys.items() if not key.startswith(b"/registry/masterleases/")}


def list_objects(cluster, kinds):
    return json.loads(cluster.kubectl("get", kinds, "--output=json", namespace=NAMESPACE))["items"]


def read_unchanging_objects(cluster):
    """Return objects that no controller writes, and separately their resource versions."""
    objects = list_objects(cluster, "configmaps,secrets,serviceaccounts,namespaces,clusterrolebindings")
    return objects, [int(each["metadata"].pop("resourceVersion")) for each in objects]


def scale(cluster, replicas):
    """Let controller manager, scheduler and kubelet add a pod. Return the ids of the running containers."""
    cluster.kubectl("scale", "deployment/app", f"--replicas={replicas}", namespace=NAMESPACE)

    def list_running():
        statuses = [
            each for pod in list_objects(cluster, "pods") for each in pod["status"].get("containerStatuses", [])
        ]
        running = {each["containerID"] for each in statuses if "running" in each["state"]}
        return running if len(running) == replicas else None

    return wait_until(list_running, what=f"{replicas} running pods", timeout_seconds=240, every_seconds=1)


def move(cluster, fault, command, source, target):
    fault("storage-new", target)
    objects, old_versions = read_unchanging_objects(cluster)
    fault("apiserver-stop")
    print(run("slkv", command, "--from", ENDPOINTS[source], "--to", ENDPOINTS[target], environ=build_environ()))
    assert read_storage(target) == read_storage(source)
    fault("proc-option", "kube-apiserver", f"etcd-servers={ENDPOINTS[target]}")
    fault("apiserver-start")
    moved_objects, new_versions = read_unchanging_objects(cluster)
    assert moved_objects == objects
    assert min(new_versions) > max(old_versions)


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_a_cluster_moves_to_a_store_outlasts_its_leader_and_moves_back(cluster, fault):
    cluster.kubectl("create", "namespace", NAMESPACE)
    cluster.kubectl("create", "deployment", "app", f"--image={PAUSE_IMAGE}", namespace=NAMESPACE)
    cluster.apply_secret("login", {"password": "swordfish"}, namespace=NAMESPACE)
    on_etcd = scale(cluster, 2)

    move(cluster, fault, "import-etcd", ETCD, STORE)
    fault("proc-kill", ETCD)
    with churning(cluster, writes_per_second=50) as churn:
        StoreFaults(fault, churn).kill_leader()
    on_store = scale(cluster, 3)

    move(cluster, fault, "export-etcd", STORE, ETCD)
    assert on_etcd < on_store < scale(cluster, 4)

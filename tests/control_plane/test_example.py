"""examples/control-plane as it is written, through the story of `make demo-kubernetes`."""

import json

import pytest
from confluent_kafka.admin import AdminClient

from demo.control_plane_story import EXAMPLE, KUBECONFIG, NAMESPACE, STORE, ControlPlaneStory
from demo.terminal import Terminal
from tests.etcd.support.cluster import Server, running_cluster
from tests.support.replica.cli import build_environ
from tests.support.waiting import wait_until
from tools import control_plane_images
from tools.commands import run
from tools.project import REPOSITORY


@pytest.fixture
def workplace(tmp_path, monkeypatch):
    """A current folder with the files that the story reads, so that its kubeconfig stays out of the repository."""
    for name in ("demo", "dist", "examples"):
        (tmp_path / name).symlink_to(REPOSITORY / name)
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.timeout(900)
def test_a_hosted_control_plane_outlasts_all_pods_of_its_store(environment, cluster, workplace):
    for tag in control_plane_images.PROGRAMS:
        run(environment.testbed, "load", tag)
    cluster.kubectl("create", "namespace", NAMESPACE)
    cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
    with Terminal({}) as terminal:
        ControlPlaneStory(terminal, environment).tell()

    check_a_renewal_keeps_the_keys(cluster)
    check_the_plugin_exports_the_store(workplace)
    check_a_removal_leaves_no_data_and_no_key(cluster)


def check_a_renewal_keeps_the_keys(cluster):
    before = cluster.get("secret", "tenant-apiserver", namespace=NAMESPACE)["data"]
    run(f"{EXAMPLE}/create-credentials", NAMESPACE)
    after = cluster.get("secret", "tenant-apiserver", namespace=NAMESPACE)["data"]
    assert {name for name in before if before[name] != after[name]} == {"tls.crt", "tls.key"}
    password = "--template={{.data.password | base64decode}}"
    assert cluster.kubectl(f"--kubeconfig={KUBECONFIG}", "get", "secret/login", password) == "swordfish"


def check_the_plugin_exports_the_store(workplace):
    with running_cluster(workplace / "etcd", Server.ETCD) as etcd:
        export = ("export-etcd", STORE, f"--namespace={NAMESPACE}", f"--to={etcd.url}", "--output=json")
        summary = json.loads(run("kubectl", "slkv", *export, environ=build_environ()))
        assert summary["keys"] > 100
        assert "/registry/secrets/default/login" in etcd.etcdctl("get", "", "--prefix", "--keys-only").split()


def check_a_removal_leaves_no_data_and_no_key(cluster):
    kafka, topic = AdminClient({"bootstrap.servers": cluster.environment.kafka}), f"{NAMESPACE}.{STORE}"
    assert topic in kafka.list_topics(timeout=30).topics
    assert f"Deleted the topic {topic}." in run(f"{EXAMPLE}/remove-tenant", NAMESPACE, timeout_seconds=300)
    wait_until(lambda: topic not in kafka.list_topics(timeout=30).topics, what="the topic is gone", timeout_seconds=60)
    left = ("get", "slkv,deployments,services,secrets", "--output=name")
    wait_until(lambda: not cluster.kubectl(*left, namespace=NAMESPACE), what="nothing is left", timeout_seconds=120)

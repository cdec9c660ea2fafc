"""A hosted control plane loses its namespace and its topic, and continues from a backup on another Kafka."""

import json

import pytest
import yaml
from confluent_kafka.admin import AdminClient

from demo.installation import Installation
from demo.terminal import Terminal
from tests.support.cluster.backups import back_up_now, describe_folder, give_credentials
from tests.support.cluster.store import Store
from tests.support.log.kafka_broker import broker
from tests.support.s3_server import s3_server
from tests.support.waiting import wait_until
from tools import control_plane_images
from tools.commands import CommandFailed, run
from tools.project import REPOSITORY
from tools.testbed.layout import CLIENT_IP

EXAMPLE = REPOSITORY / "examples/control-plane"
NAMESPACE = "sharedlogkv-disaster"
SPEC = yaml.safe_load((EXAMPLE / "store.yaml").read_text())["spec"] | {"replicas": 2}
OBJECTS = ("configmap/settings", "secret/login", "namespace/default")


@pytest.fixture
def s3():
    with s3_server(CLIENT_IP) as server:
        yield server


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_an_api_server_continues_on_a_store_that_one_manifest_has_restored(
    environment, cluster, s3, tmp_path, monkeypatch
):
    run(environment.testbed, "load", control_plane_images.API_SERVER)
    monkeypatch.chdir(REPOSITORY)
    with Terminal({}) as terminal:
        Installation(terminal, environment).install_operator()
    monkeypatch.chdir(tmp_path)  # create-credentials saves the kubeconfig here
    store, folder = Store(cluster, NAMESPACE, "tenant-store", brokers=1), describe_folder(s3, "tenant")
    spec = SPEC | {"backup": {"schedule": "@yearly", "destination": folder}}

    def tenant(*words):
        return cluster.kubectl(f"--kubeconfig={NAMESPACE}.kubeconfig", "--request-timeout=10s", *words)

    def read_objects():
        return json.loads(tenant("get", *OBJECTS, "--output=json"))["items"]

    def is_serving():
        try:
            return tenant("get", "--raw=/readyz") == "ok"
        except CommandFailed as error:
            raise AssertionError(error) from error

    def start(*saved_secrets, **fields):
        cluster.kubectl("create", "namespace", NAMESPACE)
        cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        for secret in saved_secrets:
            cluster.apply(secret, namespace=NAMESPACE)
        run(str(EXAMPLE / "create-credentials"), NAMESPACE)
        give_credentials(cluster, NAMESPACE, s3)
        # The API server starts together with the store, and so must never see an empty or incomplete one.
        store.apply(**spec | fields)
        cluster.kubectl("apply", "--filename", str(EXAMPLE / "api-server.yaml"), namespace=NAMESPACE)
        store.await_ready(timeout_seconds=300)
        wait_until(is_serving, what="the tenant's API server is ready", timeout_seconds=300, every_seconds=1)

    start()
    tenant("create", "configmap", "settings", "--from-literal=colour=red")
    tenant("create", "secret", "generic", "login", "--from-literal=password=swordfish")
    before, revision = read_objects(), back_up_now(store)["revision"]
    keys = cluster.get("secret", "tenant-keys", namespace=NAMESPACE) | {"metadata": {"name": "tenant-keys"}}

    cluster.kubectl("delete", "namespace", NAMESPACE, seconds=240)
    kafka = AdminClient({"bootstrap.servers": environment.kafka})
    kafka.delete_topics([store.topic])[store.topic].result(timeout=30)

    with broker(host=CLIENT_IP) as other_kafka:
        start(keys, kafka={"bootstrapServers": other_kafka}, bootstrap={"backup": folder})
        assert read_objects() == before, "the objects have their uids and resource versions"
        changed = tenant("patch", "configmap/settings", '--patch={"data": {"colour": "blue"}}', "--output=json")
        assert int(json.loads(changed)["metadata"]["resourceVersion"]) > revision
        # A list comes from the API server's cache, which follows a watch of the store.
        assert "blue" in tenant("get", "configmaps", "--output=json")
        cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")

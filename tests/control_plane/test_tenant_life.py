"""The life of a tenant of examples/control-plane: a new CA of its store, its end, its successor and its recovery."""

import shutil
from pathlib import Path

import pytest
import yaml

from demo.installation import Installation
from demo.terminal import Terminal
from tests.support.cluster.kubectl import condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools import control_plane_images
from tools.commands import CommandFailed, run
from tools.project import REPOSITORY

EXAMPLE = "examples/control-plane"
NAMESPACE = "acme"
COMMANDS = (REPOSITORY / "docs/kubernetes.md").read_text().partition("```sh\n")[2].partition("```")[0]
PASSWORD = ("get", "secret/login", "--template={{.data.password | base64decode}}")


class Tenant:
    """The tenant `acme`. The current folder has a copy of the example, and gets the kubeconfig."""

    def __init__(self, cluster):
        self.cluster, self.store = cluster, Store(cluster, NAMESPACE, "tenant-store", brokers=3)

    def host(self, *words):
        return self.cluster.kubectl(*words, namespace=NAMESPACE, seconds=600)

    def kubectl(self, *words, kubeconfig=f"{NAMESPACE}.kubeconfig"):
        return self.cluster.kubectl(f"--kubeconfig={kubeconfig}", *words, seconds=600)

    def create(self, *saved_secrets, **topic):
        """Run the commands of the manual, with these fields in `spec.topic` of store.yaml."""
        manifest = yaml.safe_load((REPOSITORY / EXAMPLE / "store.yaml").read_text())
        manifest["spec"]["topic"] |= topic
        Path(EXAMPLE, "store.yaml").write_text(yaml.safe_dump(manifest))
        create_namespace, _, further_commands = COMMANDS.partition("\n")
        run("sh", "-ec", create_namespace)
        for secret in saved_secrets:
            self.cluster.apply(secret, namespace=NAMESPACE)
        run("sh", "-ec", further_commands, timeout_seconds=900)
        self.await_service()

    def await_service(self):
        wait_until(lambda: self.kubectl("get", "--raw=/readyz"), what="the API server answers", timeout_seconds=120)

    def await_event(self, reason):
        selection = (f"--field-selector=reason={reason},type=Warning", "--output=jsonpath={.items[*].message}")
        return wait_until(
            lambda: self.host("get", "events", *selection), what=reason, timeout_seconds=120, every_seconds=2
        )

    def delete_namespace(self):
        self.host("delete", "namespace", NAMESPACE)


@pytest.mark.slow
@pytest.mark.timeout(2400)
def test_a_tenant_outlasts_a_new_ca_and_returns_only_on_purpose(environment, cluster, tmp_path, monkeypatch):
    for tag in control_plane_images.PROGRAMS:
        run(environment.testbed, "load", tag)
    monkeypatch.chdir(REPOSITORY)
    with Terminal({}) as terminal:
        Installation(terminal, environment).install_operator()
    shutil.copytree(EXAMPLE, tmp_path / EXAMPLE)
    monkeypatch.chdir(tmp_path)
    tenant = Tenant(cluster)
    tenant.create()
    tenant.kubectl("create", "secret", "generic", "login", "--from-literal=password=swordfish")
    former_kubeconfig = shutil.copy(f"{NAMESPACE}.kubeconfig", "former.kubeconfig")
    keys = cluster.get("secret", "tenant-keys", namespace=NAMESPACE) | {"metadata": {"name": "tenant-keys"}}

    check_the_controllers_work(tenant)
    check_a_new_ca_is_reported_and_a_restart_helps(tenant)
    check_a_used_store_gets_no_new_keys(tenant)
    tenant.delete_namespace()
    check_the_same_commands_do_not_get_the_former_topic(tenant)

    tenant.create(name=f"{NAMESPACE}.second")
    assert tenant.kubectl(*PASSWORD, "--ignore-not-found") == ""
    with pytest.raises(CommandFailed, match=r"must be logged in|provide credentials|unknown authority"):
        tenant.kubectl("get", "namespaces", kubeconfig=former_kubeconfig)
    tenant.delete_namespace()

    tenant.create(keys, adoptionPolicy="IfCompatible")
    assert tenant.kubectl(*PASSWORD, kubeconfig=former_kubeconfig) == "swordfish"
    with pytest.raises(CommandFailed, match=r"has kept the topic acme\.tenant-store.*adopted"):
        run(f"{EXAMPLE}/remove-tenant", NAMESPACE, timeout_seconds=600)
    assert cluster.exists("secret", "tenant-keys", namespace=NAMESPACE)


def check_the_controllers_work(tenant):
    tenant.kubectl("create", "namespace", "shop")
    tenant.kubectl("--namespace=shop", "create", "deployment", "web", "--image=nginx", "--replicas=2")
    tenant.kubectl("--namespace=shop", "wait", "--for=jsonpath={.status.replicas}=2", "deployment/web", "--timeout=5m")
    names = tenant.kubectl("--namespace=shop", "get", "serviceaccounts,replicasets,pods", "--output=name").split()
    assert [name.partition("/")[0] for name in names] == ["serviceaccount", "replicaset.apps", "pod", "pod"]
    tenant.kubectl("delete", "namespace", "shop", "--timeout=5m")
    assert "configmaps" in tenant.kubectl("get", "clusterrole/edit", "--output=jsonpath={.rules}")


def check_a_new_ca_is_reported_and_a_restart_helps(tenant):
    tenant.host("patch", "slkv/tenant-store", "--type=merge", '--patch={"spec": {"tls": {"caOverlapSeconds": 10}}}')
    tenant.host("delete", "secret", "tenant-store-operator")
    assert "restart" in tenant.await_event("CAAdded")
    assert "restart" in tenant.await_event("CAChanged")

    tenant.host("delete", "pods", "--selector=sharedlog.dev/store=tenant-store")
    tenant.host("rollout", "status", "deployment/tenant-store")
    tenant.host("wait", "--for=condition=Available=False", "deployment/tenant-apiserver", "--timeout=5m")
    tenant.host("rollout", "restart", "deployment/tenant-apiserver")
    tenant.host("rollout", "status", "deployment/tenant-apiserver")
    tenant.await_service()
    assert tenant.kubectl(*PASSWORD) == "swordfish"


def check_a_used_store_gets_no_new_keys(tenant):
    tenant.host("delete", "secret", "tenant-keys")
    with pytest.raises(CommandFailed, match="the Secret tenant-keys is missing"):
        run(f"{EXAMPLE}/create-credentials", NAMESPACE)
    assert not tenant.cluster.exists("secret", "tenant-keys", namespace=NAMESPACE)


def check_the_same_commands_do_not_get_the_former_topic(tenant):
    tenant.cluster.kubectl("create", "namespace", NAMESPACE)
    for _ in range(2):
        run(f"{EXAMPLE}/create-credentials", NAMESPACE)
    tenant.host("apply", "--filename", f"{EXAMPLE}/store.yaml")
    tenant.host("wait", "--for=condition=Stalled", "slkv/tenant-store", "--timeout=2m")
    assert condition_of(tenant.store.get(), "Ready")["reason"] == "TopicNotAdopted"
    assert tenant.store.pods() == []
    with pytest.raises(CommandFailed, match="no topic was deleted"):
        run(f"{EXAMPLE}/remove-tenant", NAMESPACE)
    assert tenant.cluster.exists("secret", "tenant-keys", namespace=NAMESPACE)
    tenant.delete_namespace()

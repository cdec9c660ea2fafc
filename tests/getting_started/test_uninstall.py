"""`helm uninstall` with `crds.keep=false` deletes no store, and leaves no CustomResourceDefinition in Terminating.

The test deletes the CustomResourceDefinition, so it needs the empty cluster that `make getting-started` starts.
"""

import os

import pytest
import yaml

from tests.support.cluster.kubectl import Cluster, image_settings
from tools.commands import CommandFailed
from tools.environment import DEFAULT_IMAGE, Environment
from tools.project import CHART, REPOSITORY

CRD = "sharedlogkvs.sharedlog.dev"
NAMESPACE = "uninstall"
RELEASE = ("sharedlogkv", "--namespace", NAMESPACE)


@pytest.mark.timeout(600)
def test_uninstall_is_refused_while_a_store_exists_and_then_removes_the_crd() -> None:
    assert "TESTBED" in os.environ, "run `make getting-started`, or run this test inside `tools/testbed/testbed sh`"
    image = os.environ.get("IMAGE") or DEFAULT_IMAGE
    cluster = Cluster(Environment(os.environ["KUBECONFIG"], kafka="", image=image))
    cluster.kubectl("create", "namespace", NAMESPACE)
    cluster.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
    values = f"crds.keep=false,replicas=1,watchNamespaces={{{NAMESPACE}}}"
    cluster.helm("install", *RELEASE, str(CHART), "--set", values, *image_settings(image), "--wait")
    # The operator does not serve the store's namespace, so only this test changes the finalizer.
    store = yaml.safe_load((REPOSITORY / "examples/first-store.yaml").read_text())
    store["metadata"] = {"name": "orders", "finalizers": ["sharedlog.dev/topic"]}
    cluster.apply(store, namespace="default")

    with pytest.raises(CommandFailed, match="these stores exist: default/orders"):
        cluster.helm("uninstall", *RELEASE)
    assert "deletionTimestamp" not in cluster.get("crd", CRD, namespace="default")["metadata"]
    assert "deletionTimestamp" not in cluster.get("slkv", "orders", namespace="default")["metadata"]
    assert cluster.exists("deployment", "sharedlogkv", namespace=NAMESPACE)

    cluster.helm("rollback", *RELEASE, "1")
    assert "STATUS: deployed" in cluster.helm("status", *RELEASE)

    cluster.kubectl("patch", "slkv/orders", "--type=merge", '--patch={"metadata":{"finalizers":null}}')
    cluster.kubectl("delete", "slkv/orders")
    cluster.helm("uninstall", *RELEASE, "--wait")
    assert not cluster.exists("crd", CRD, namespace="default")
    assert not cluster.exists("clusterrole", "sharedlogkv-check-stores", namespace="default")
    cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false")

"""`make demo CONTEXT=...` as an ordinary user, on an empty testbed whose node claims to be kind's.

Docker and kind are stand-ins: the long stage `demo` builds the uncompiled image, and the testbed loads it.
"""

import json
import os
import shutil
import signal

import pytest

from demo.image import IMAGE
from demo.installation import BROKER, CRD, NAMESPACE, OPERATOR_NAMESPACE
from tests.getting_started.broker_image import TAG
from tests.support.laptop import temporary_laptop
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed.images import PAUSE_IMAGE

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1500)]

CONTEXT = "CONTEXT=my laptop"
FREE_MILLICORES = 1050
"""kind's own pods request 950m, and a small virtual machine has two processors."""


def kubectl(words, stdin=None):
    return run("kubectl", *words.split(), stdin=stdin and json.dumps(stdin), timeout_seconds=300)


def list_objects():
    kinds = "namespaces,crds,clusterroles,clusterrolebindings,roles,rolebindings,deployments,statefulsets,leases"
    columns = "KIND:kind,NAME:metadata.name,UID:metadata.uid,GENERATION:metadata.generation,LABELS:metadata.labels"
    return sorted(map(str.split, kubectl(f"get {kinds} -A --output custom-columns={columns}").splitlines()))


def create_own_store():
    spec = {"kafka": {"bootstrapServers": BROKER}, "replicas": 1}
    store = {"apiVersion": "sharedlog.dev/v1alpha1", "kind": "SharedLogKV", "metadata": {"name": "mine"}, "spec": spec}
    kubectl("create --filename -", store)


def interrupt_demo(laptop, *words, at):
    with laptop.start_make("demo", CONTEXT, *words) as demo:
        shown = ""
        while at not in shown:
            line = demo.stdout.readline()
            assert line, shown
            shown += line
        os.killpg(demo.pid, signal.SIGTERM)
        assert "make demo-down CONTEXT='my laptop'" in demo.stdout.read()
    return shown


@pytest.fixture(scope="module")
def laptop():
    assert "TESTBED" in os.environ, "run `make test-long STAGES=demo`"
    for image in (TAG, IMAGE):
        run(os.environ["TESTBED"], "load", image, timeout_seconds=300)
    kubectl('patch node node1 --patch {"spec":{"providerID":"kind://docker/trial/node1"}}')
    taken = int(kubectl("get node node1 --output jsonpath={.status.capacity.cpu}")) * 1000 - FREE_MILLICORES
    containers = [{"name": "pause", "image": PAUSE_IMAGE, "resources": {"requests": {"cpu": f"{taken}m"}}}]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "system"}, "spec": {"containers": containers}}
    kubectl("apply --filename -", pod)
    config = json.loads(kubectl("config view --flatten --output json"))
    config["contexts"][0]["name"] = "my laptop"
    config["current-context"] = "production"  # does not exist, so each call without --context fails
    with temporary_laptop("nobody") as laptop:
        (laptop.folder / ".kube").mkdir()
        shutil.chown(laptop.folder / ".kube", "nobody")
        (laptop.folder / ".kube/config").write_text(json.dumps(config))
        shutil.copy(shutil.which("kubectl"), laptop.folder / "bin")
        laptop.add_stand_in("docker")
        laptop.add_stand_in("kind", '[ "$1" != get ] || kubectl config view --raw')
        yield laptop


@pytest.fixture(autouse=True)
def nothing_is_left(laptop):
    before = list_objects()
    yield
    assert list_objects() == before


def test_the_demo_scales_a_store_and_its_removal_spares_the_users_store(laptop):
    own_credentials = laptop.folder / "first-store.curlrc"
    own_credentials.write_text("mine")
    interrupt_demo(laptop, at="rollout status deployment/sharedlogkv")
    shown = laptop.make("demo", CONTEXT)
    assert "at the new one" in shown
    assert all("--context 'my laptop'" in line for line in shown.splitlines() if "kubectl " in line)

    create_own_store()
    assert "Kept for SharedLogKV default/mine" in laptop.make("demo-down", CONTEXT)
    assert kubectl("get slkv --all-namespaces --output jsonpath={.items[*].metadata.name}") == "mine"
    assert {"kafka", "sharedlogkv"} <= {
        name for kind, name, *_ in list_objects() if kind in ("StatefulSet", "Deployment")
    }

    kubectl("delete slkv mine")
    laptop.make("demo-down", CONTEXT)
    assert "deleted" not in laptop.make("demo-down", CONTEXT)
    assert list(laptop.folder.rglob("*.curlrc")) == [own_credentials]
    assert own_credentials.read_text() == "mine"


def test_the_users_crd_and_namespace_stay_and_a_dead_operator_does_not_block_the_removal(laptop):
    kubectl("create --filename crds")
    kubectl(f"create namespace {OPERATOR_NAMESPACE}")
    wait_until(lambda: '"Established"' in kubectl(f"get crd/{CRD} --output json"), what="the CRD", timeout_seconds=60)
    kubectl(f"wait --for=condition=Established crd/{CRD}")  # it fails at once while the CRD has no conditions
    before = list_objects()
    create_own_store()
    assert "would take over SharedLogKV default/mine" in laptop.make("demo", CONTEXT, fails=True)
    assert list_objects() == before
    kubectl("delete slkv mine")

    interrupt_demo(laptop, f"IMAGE={IMAGE}", at="wait --for=condition=Ready")
    kubectl(f"delete deployment sharedlogkv --namespace {OPERATOR_NAMESPACE} --cascade=foreground")
    finalizers = '{"metadata":{"finalizers":["sharedlog.dev/topic"]}}'
    kubectl(f"patch slkv first-store --namespace {NAMESPACE} --type merge --patch {finalizers}")
    laptop.make("demo-down", CONTEXT)
    assert list_objects() == before
    kubectl(f"delete crd/{CRD} namespace/{OPERATOR_NAMESPACE}")


def test_the_users_operator_is_used_unchanged(laptop):
    manifest = run("sed", f"s|{IMAGE.removesuffix('-demo')}|{IMAGE}|", "dist/install.yaml")
    run("kubectl", "create", "--filename", "-", stdin=manifest)
    change = f"set env deployment/sharedlogkv --namespace {OPERATOR_NAMESPACE} SLKV_OPERATOR_NAMESPACES=default"
    kubectl(change)
    assert "does not serve" in laptop.make("demo", CONTEXT, fails=True)
    kubectl(f"{change},{NAMESPACE}")
    kubectl(f"wait --for=create lease/sharedlogkv --namespace {OPERATOR_NAMESPACE} --timeout=4m")
    before = list_objects()
    assert "has an operator already" in interrupt_demo(laptop, at="wait --for=condition=Ready")
    laptop.make("demo-down", CONTEXT)
    assert list_objects() == before
    kubectl("delete --filename dist/install.yaml")


def test_a_namespace_of_the_same_name_is_neither_used_nor_deleted(laptop):
    kubectl(f"create namespace {NAMESPACE}")
    before = list_objects()
    assert "the demo has not made it" in laptop.make("demo", CONTEXT, fails=True)
    laptop.make("demo-down", CONTEXT)
    assert list_objects() == before
    kubectl(f"delete namespace {NAMESPACE}")

"""`helm upgrade` to a faulty image touches one of five stores, and `helm rollback` alone repairs it."""

import time

import pytest

from tests.e2e.conftest import OPERATOR_NAMESPACE, RELEASE
from tests.support.cluster.kubectl import condition_of
from tests.support.waiting import wait_until
from tools.commands import run
from tools.project import CHART

pytestmark = [pytest.mark.slow, pytest.mark.faults, pytest.mark.timeout(1800)]

HELM_OPTIONS = ("--namespace", OPERATOR_NAMESPACE, "--wait", "--timeout=5m")
BACKUP = {
    "schedule": "0 0 29 2 *",
    "destination": {"url": "s3://none/", "endpoint": "http://127.0.0.1:1", "secretRef": {"name": "s3"}},
}


def load_variant(environment, folder, tag, variable):
    """Give the nodes the tested image with one more environment variable, and return its name."""
    image = f"localhost/sharedlogkv-variant:{tag}"
    (folder / "Dockerfile").write_text(f"FROM {environment.image}\nENV {variable}\n")
    run(environment.testbed, "image", "--tag", image, str(folder), timeout_seconds=300)
    run(environment.testbed, "load", image, timeout_seconds=300)
    return image


def list_reached(store, image):
    """Return the stores of the namespace that have, or have had, a child with this image."""
    paths = [
        f"/apis/{group}/v1/namespaces/{store.namespace}/{kind}"
        for group, kind in (("apps", "replicasets"), ("batch", "cronjobs"))
    ]
    children = [child for path in paths for child in store.cluster.request("GET", path)["items"]]
    return {each["metadata"]["labels"]["sharedlog.dev/store"] for each in children if image in str(each["spec"])}


def await_all(stores, what, is_true):
    started = time.monotonic()
    wait_until(lambda: all(is_true(store.get()) for store in stores), what=what, timeout_seconds=600, every_seconds=1)
    print(f"{what}: {time.monotonic() - started:.0f} s")


def is_settled(resource):
    return condition_of(resource, "Ready").get("reason") == "Serving" and not condition_of(resource, "UpgradeHalted")


def upgrade(cluster, image):
    setting = f"--set=replicaImage={image}"
    cluster.helm("upgrade", RELEASE, str(CHART), "--reuse-values", setting, *HELM_OPTIONS, seconds=320)


def check_halt(stores, canary, image, cause):
    cluster, others = canary.cluster, [store for store in stores if store is not canary]
    pods = [store.await_pods(1) for store in others]
    upgrade(cluster, image)
    try:
        await_all(stores, f"halted by {cause}", lambda each: cause in str(condition_of(each, "UpgradeHalted")))
        print(condition_of(others[0].get(), "UpgradeHalted")["message"])
        cluster.kubectl("delete", "pods", "--all", namespace=OPERATOR_NAMESPACE, seconds=120)
        for store in others:  # Each store gets a pass of the new operator, with a new generation.
            store.apply(replicas=1, backup=BACKUP, service={"annotations": {"example.com/tried": image}})
            assert condition_of(store.await_ready(timeout_seconds=300), "UpgradeHalted")
        assert list_reached(canary, image) == {canary.name}
        assert condition_of(canary.get(), "Available")["status"] == "False"
    finally:
        cluster.helm("rollback", RELEASE, *HELM_OPTIONS, seconds=320)
    await_all(stores, "all Ready after the rollback", is_settled)
    assert [[pod.uid for pod in store.pods()] for store in others] == [[pod.uid for pod in each] for each in pods]


def test_a_faulty_image_touches_only_the_canary_and_a_good_image_reaches_all(make_store, cluster, tmp_path):
    crashing = load_variant(cluster.environment, tmp_path, "crash", "PYTHONHOME=/missing")
    good = load_variant(cluster.environment, tmp_path, "good", "VARIANT=good")
    stores = [make_store(name) for name in "abcde"]
    canary = stores[3]
    for store in stores:
        fragile = {"rollout": {"maxSurge": 0, "maxUnavailable": 1}} if store is canary else {}
        store.apply(replicas=1, backup=BACKUP, **fragile)
    cluster.kubectl("label", "slkv", canary.name, "sharedlog.dev/canary=true", namespace=canary.namespace)
    await_all(stores, "all Ready", is_settled)

    check_halt(stores, canary, "localhost/sharedlogkv-variant:typo", "ImagePull")
    check_halt(stores, canary, crashing, "exit status 1")

    upgrade(cluster, good)
    try:
        await_all(stores, "all upgraded", lambda each: is_settled(each) and len(list_reached(canary, good)) == 5)
    finally:
        cluster.kubectl("delete", "slkv", "--all", namespace=canary.namespace)
        cluster.helm("rollback", RELEASE, *HELM_OPTIONS, seconds=320)

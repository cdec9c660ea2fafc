"""The Helm release of the operator, and the rollouts that follow its changes."""

from tests.support.cluster.kubectl import parse_pod
from tests.support.waiting import wait_until

HELM_RELEASE = "sharedlogkv"
OPERATOR_NAMESPACE = "sharedlogkv-system"
NAMESPACE = "default"


def run_helm(cluster, action, *words):
    """Install, upgrade or roll back the operator, and wait until it runs."""
    cluster.helm(action, HELM_RELEASE, *words, "--namespace", OPERATOR_NAMESPACE, "--wait", "--timeout=3m", seconds=200)


def await_image(store, image, *, replicas):
    """Wait until the store has only ready pods of this image, and is Ready. Return the pods' manifests."""

    def rolled_out():
        path = f"/api/v1/namespaces/{NAMESPACE}/pods?labelSelector=app.kubernetes.io/instance={store.name}"
        pods = store.cluster.request("GET", path)["items"]
        found = [(pod["spec"]["containers"][0]["image"], parse_pod(pod).is_ready) for pod in pods]
        assert found == [(image, True)] * replicas
        return pods

    pods = wait_until(rolled_out, what=f"{replicas} replicas of {image}", timeout_seconds=180, every_seconds=0.25)
    store.await_ready()
    return pods

"""The Deployment of examples/recipes gives settings to an image without Python, and outlasts a bad value."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.support.cluster.kubectl import Pod, parse_pod
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.commands import run
from tools.project import REPOSITORY

WITHOUT_PYTHON = "localhost/debian:without-python"
DOCKERFILE = "ARG BASE_IMAGE\nFROM ${BASE_IMAGE}\nRUN rm -r /usr/bin/python3* /usr/lib/python3*\n"


@pytest.mark.slow
def test_a_rollout_applies_a_good_value_and_halts_at_a_bad_one(
    make_store: Callable[[str], Store], tmp_path: Path
) -> None:
    store = make_store("settings")
    cluster, namespace = store.cluster, store.namespace
    users = yaml.safe_load((REPOSITORY / "examples/access/users.yaml").read_text())
    store.apply(replicas=1, access=users["spec"]["access"])
    deployment = yaml.safe_load((REPOSITORY / "examples/recipes/deployment.yaml").read_text())
    template = deployment["spec"]["template"]["spec"]
    template["initContainers"][0]["image"] = cluster.environment.image
    if testbed := cluster.environment.testbed:  # a testbed can't pull Debian's image
        (tmp_path / "Dockerfile").write_text(DOCKERFILE)
        run(testbed, "image", "--tag", WITHOUT_PYTHON, str(tmp_path), timeout_seconds=200)
        run(testbed, "load", WITHOUT_PYTHON, timeout_seconds=200)
        template["containers"][0]["image"] = WITHOUT_PYTHON
    store.await_ready()

    def put(value: bytes) -> None:
        with store.clients() as (client,):
            assert client.put(b"shop/workers", value).status == 204

    def list_pods() -> set[Pod]:
        found = cluster.request("GET", f"/api/v1/namespaces/{namespace}/pods?labelSelector=app=shop")["items"]
        return {pod for pod in map(parse_pod, found) if not pod.is_terminating}

    def roll(*words: str) -> None:
        cluster.kubectl("rollout", *words, "deployment/shop", namespace=namespace, seconds=120)

    def run_in(pods: set[Pod], script: str) -> list[str]:
        return [cluster.kubectl("exec", pod.name, "--", "sh", "-ec", script, namespace=namespace) for pod in pods]

    put(b"4")
    cluster.apply(deployment, namespace=namespace)
    roll("status")
    old = list_pods()
    assert (
        run_in(old, "cat /tmp/ready; command -v python3 || printenv SLKV_TOKEN || :")
        == ["serving with 4 workers\n"] * 2
    )

    put(b"many")
    roll("restart")
    wait_until(lambda: any(pod.restarts for pod in list_pods() - old), what="a new pod crashes", timeout_seconds=90)
    assert [pod.is_ready for pod in list_pods() - old] == [False]
    assert old < list_pods()
    assert run_in(old, "cat /settings/workers") == ["4"] * 2

    put(b"8")
    roll("restart")
    roll("status")
    assert run_in(list_pods(), "cat /tmp/ready") == ["serving with 8 workers\n"] * 2

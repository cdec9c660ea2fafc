"""The operator runs replicas of the previous version, and upgrades them one store after the other."""

import shutil
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from sharedlogkv.api import names
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core.children.upgrade import read_start_time
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import NO_NODE, Manifest
from tests.support.cluster.local_pods import local_pods, read_admin_credentials
from tests.support.operator.process import running
from tests.support.replica.client import ReplicaClient
from tools.environment import Environment
from tools.project import REPOSITORY

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

PAUSE_SECONDS = 2


def build_older_replica(folder: Path) -> Path:
    """Copy the replica's package and rename a setting, so that the copy does not know SLKV_REPLICA_MAX_BYTES."""
    package = folder / "sharedlogkv_replica"
    shutil.copytree(REPOSITORY / "replica" / package.name, package, ignore=shutil.ignore_patterns("__pycache__"))
    for file in package.rglob("*.py"):
        text = file.read_text()
        old = "max_bytes" if file == package / "config.py" else "config.max_bytes"
        file.write_text(text.replace(old, f"{old}_v0"))
    return folder


async def test_older_replicas_serve_and_are_upgraded_store_by_store(
    environment: Environment, api: KubeApi, admin: ConfluentAdmin, namespace: str, tmp_path: Path
) -> None:
    async def all_serve(image: str) -> bool:
        images = [pod["spec"]["containers"][0]["image"] for pod in await api.list("Pod", namespace)]
        rollouts = [condition(item, "Progressing").get("reason") for item in await api.list("Deployment", namespace)]
        reasons = [condition(store, "Ready").get("reason") for store in await api.list("SharedLogKV", namespace)]
        return (images, rollouts, reasons) == ([image] * 2, ["NewReplicaSetAvailable"] * 2, ["Serving"] * 2)

    for name in "ab":
        spec: Manifest = {"replicas": 1, "maxBytes": 1 << 30, "podTemplate": NO_NODE}
        await api.create("SharedLogKV", build_store(namespace, name, servers=environment.kafka, **spec))
    settings = {"namespaces": namespace, "resync_seconds": 1, "upgrade_pause_seconds": PAUSE_SECONDS}
    async with local_pods(api, namespace, tmp_path, images={"older": build_older_replica(tmp_path / "older")}):
        async with running(environment.kubeconfig, replica_image="older", **settings):
            await until(lambda: all_serve("older"), what="older replicas serve", timeout_seconds=90, every_seconds=0.2)
        for pod in await api.list("Pod", namespace):
            assert "SLKV_REPLICA_MAX_BYTES" in (tmp_path / f"{pod['metadata']['name']}.log").read_text(), "a warning"
            login = await read_admin_credentials(api, namespace, pod["metadata"]["labels"][names.STORE_LABEL])
            with ReplicaClient(pod["status"]["podIP"], names.HTTP_PORT, login) as client:
                assert client.put(b"key", b"value").status == 204
        async with running(environment.kubeconfig, replica_image="newer", **settings):
            await until(lambda: all_serve("newer"), what="newer replicas serve", timeout_seconds=120, every_seconds=0.2)
        deployments = await api.list("Deployment", namespace)
    starts = [started for deployment in deployments if (started := read_start_time(deployment))]
    ends = [datetime.fromisoformat(condition(item, "Progressing")["lastUpdateTime"]) for item in deployments]
    assert max(starts) >= min(ends) + timedelta(seconds=PAUSE_SECONDS)
    for name in "ab":
        await admin.delete_topic(f"{namespace}.{name}")

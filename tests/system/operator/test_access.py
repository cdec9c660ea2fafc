"""A running operator with the chart's rights delivers credentials to real replicas."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from sharedlogkv.api import names
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import condition, until
from tests.support.cluster.live_store import Store, applied_mark
from tests.support.cluster.local_pods import local_pods, read_admin_credentials
from tests.support.credentials import Credentials
from tests.support.operator.process import running
from tests.support.replica.client import ReplicaClient
from tests.system.operator.chart_rights import log_in_as_operator

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

OLD_TOKEN, NEW_TOKEN = "o" * 32, "n" * 32
USER = {
    "name": "shop",
    "tokenSecretRefs": [{"name": "shop"}],
    "serviceAccounts": [{"name": "shop"}],
    "rules": [{"prefix": "", "actions": ["read"]}],
}


def ask(address: str, port: int, credentials: Credentials, path: str) -> int:
    with ReplicaClient(address, port, credentials) as client:
        return client.request("GET", path).status


async def test_changed_secrets_reach_a_replica_without_a_resync(cluster: Cluster, store: Store, tmp_path: Path) -> None:
    api, namespace = store.api, store.namespace
    root = f"/api/v1/namespaces/{namespace}"
    rights = {"watchNamespaces": f'["{namespace}"]', "clusterName": '"test"'}
    kubeconfig = await log_in_as_operator(cluster, api, tmp_path, release_namespace=namespace, **rights)
    await api.call("POST", f"{root}/secrets", body={"metadata": {"name": "shop"}, "stringData": {"token": OLD_TOKEN}})
    await api.call("POST", f"{root}/serviceaccounts", body={"metadata": {"name": "shop"}})
    account = await api.call(
        "POST", f"{root}/serviceaccounts/shop/token", body={"spec": {"audiences": ["sharedlogkv"]}}
    )
    await store.create(replicas=1, access={"users": [USER]})

    async def has_leader() -> bool:
        body = await store.read()
        return all(condition(body, type_).get("status") == "True" for type_ in ("Ready", "LeaderElected"))

    async with running(kubeconfig, namespaces=namespace, cluster_name="test"), local_pods(api, namespace, tmp_path):
        await until(has_leader, what="a leader", timeout_seconds=120)
        (pod,) = await api.list("Pod", namespace)
        admin = await read_admin_credentials(api, namespace, "store")
        monitor = parse_entries(await api.get("Secret", namespace, "store-operator"))["monitor-token"].decode()

        async def expect(status: int, token: str | None, port: int = names.HTTP_PORT, path: str = "/v1/kv/k") -> None:
            async def has_status() -> bool:
                return (
                    await asyncio.to_thread(ask, pod["status"]["podIP"], port, replace(admin, token=token), path)
                    == status
                )

            await until(has_status, what=f"status {status}")

        for token in (admin.token, OLD_TOKEN, account["status"]["token"]):
            await expect(404, token)
        await expect(401, None)
        await expect(403, monitor)
        await expect(200, monitor, names.ADMIN_PORT, "/metrics")

        await api.patch("Secret", namespace, "shop", {"stringData": {"token": NEW_TOKEN}})
        await expect(404, NEW_TOKEN)
        await expect(401, OLD_TOKEN)
        await api.delete("Secret", namespace, "store-admin")
        await expect(401, admin.token)
        await expect(404, (await read_admin_credentials(api, namespace, "store")).token)


async def test_a_damaged_secret_is_repaired_once_and_keeps_foreign_metadata(store: Store) -> None:
    await store.create()
    await store.reconcile()
    deployment = await applied_mark(store, "Deployment")
    damage = {"metadata": {"labels": {"theirs": "x"}}, "data": {"tls.key": None}}
    await store.api.patch("Secret", store.namespace, "store-replica", damage)
    await store.reconcile()
    repaired = await store.api.get("Secret", store.namespace, "store-replica")
    assert repaired is not None
    assert repaired["data"]["tls.key"]
    assert repaired["metadata"]["labels"]["theirs"] == "x"
    await store.reconcile()
    assert await store.api.get("Secret", store.namespace, "store-replica") == repaired
    assert await applied_mark(store, "Deployment") == deployment

"""`spec.etcd` on a real API server, where the field managers decide what a write removes."""

import pytest

pytestmark = pytest.mark.asyncio


async def test_a_store_that_was_created_with_the_port_loses_every_trace_of_it(store):
    async def list_traces():
        parts = {kind: (await store.read(kind))["spec"] for kind in ("Deployment", "Service", "NetworkPolicy")}
        parts["status"] = (await store.read())["status"]
        traces = {name for name, part in parts.items() if ":2379" in str(part) or " 2379" in str(part)}
        secret = await store.api.get("Secret", store.namespace, "store-admin")
        return traces | {name for name in secret["data"] if name.startswith("ETCDCTL_")}

    await store.create(etcd={"enabled": True})
    await store.reconcile()
    assert await list_traces() > {"Deployment", "Service", "NetworkPolicy", "status", "ETCDCTL_PASSWORD"}
    await store.change(etcd=None)
    await store.reconcile()
    assert await list_traces() == set()

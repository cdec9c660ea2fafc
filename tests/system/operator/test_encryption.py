"""The operator and real replicas agree on the keys of an encrypted topic."""

import base64
import secrets

import pytest

from tests.support.cluster.kubernetes import build_store, condition, until
from tests.support.cluster.live_store import NO_NODE
from tests.system.operator.crd_specs import try_create, with_user
from tests.system.operator.local_stores import START_SECONDS, LocalStores

pytestmark = pytest.mark.asyncio


@pytest.mark.parametrize("name", ["store-admin", "of-a-user"])
async def test_the_crd_refuses_keys_in_a_secret_of_the_operator(cluster, environment, name):
    store = build_store("default", encryption={"secretName": name, "key": "a"}, **with_user(secretName="of-a-user"))
    _, answer = await try_create(environment, store)
    assert "a Secret that the operator writes and deletes" in answer["message"]


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_a_value_outlives_a_new_key_a_lost_key_and_a_new_resource(environment, api, admin, namespace, tmp_path):
    stores = LocalStores(environment, api, namespace, tmp_path)
    keys = {name: base64.b64encode(secrets.token_bytes(32)).decode() for name in "ab"}
    spec = {"servers": environment.kafka, "replicas": 1, "podTemplate": NO_NODE}

    async def create_secret(name, entries):
        await api.create("Secret", {"metadata": {"namespace": namespace, "name": name}, "stringData": entries})

    async def use_key(secret, key):
        encryption = {"secretName": secret, "key": key}
        await api.patch("SharedLogKV", namespace, "store", {"spec": {"encryption": encryption}})
        await stores.await_condition("store", "Ready", "Serving")

    async def is_hold_over():
        return not condition(await stores.get("store"), "LastCopy")

    async def has_no_pods():
        return not await api.list("Pod", namespace)

    await api.create("SharedLogKV", build_store(namespace, encryption={"secretName": "keys", "key": "a"}, **spec))
    async with stores.run():
        await stores.await_condition("store", "Ready", "EncryptionKeyMissing")
        await create_secret("keys", {"a": keys["a"]})
        await stores.await_condition("store", "Ready", "Serving")
        with await stores.connect("store") as client:
            assert client.put(b"key", b"value").status == 204

        await api.delete("Secret", namespace, "keys")
        await stores.await_condition("store", "LastCopy", "EncryptionKeyMissing")
        await create_secret("keys", {"a": keys["a"]})
        await until(is_hold_over, what="the end of the hold", timeout_seconds=START_SECONDS)

        await api.patch("Secret", namespace, "keys", {"stringData": {"a": keys["b"]}})
        await stores.await_condition("store", "LastCopy", "EncryptionKeyMissing")
        await create_secret("other", keys)
        await use_key("other", "b")

        await api.delete("SharedLogKV", namespace, "store")
        await until(has_no_pods, what="the end of the pods", timeout_seconds=START_SECONDS)
        await api.create("SharedLogKV", build_store(namespace, **spec))
        await stores.await_condition("store", "Ready", "TopicEncrypted")
        await use_key("other", "b")
        assert len((await stores.get("store"))["status"]["encryption"]["neededKeys"]) == 2
        with await stores.connect("store") as client:
            assert client.get(b"key").body == b"value"
    await admin.delete_topic(f"{namespace}.store")

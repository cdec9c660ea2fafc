"""A healthy store moves to another topic, and the topic that it has left is never served again."""

import json
import os
from base64 import b64encode
from http import HTTPStatus

import pytest

from tests.integration.gitops.git_store import FIRST_VALUE, KEY, GitStore
from tests.support.background import in_background

pytestmark = pytest.mark.asyncio


async def test_a_commit_moves_a_store_under_load_and_the_spec_stays_as_in_git(store: GitStore) -> None:
    await store.create(replicas=2)
    acknowledged: list[str] = []

    async def write() -> None:
        while True:
            await store.put("value", key=(key := f"load/{len(acknowledged):05}"))
            acknowledged.append(key)
            await store.wait_for_passes(0)

    async with store.expect_no_missed_read(), in_background(write):
        store.commit(topic={"name": f"{store.topic}-2", "moveFrom": store.status["topic"]["id"]})
        generation = store.body["metadata"]["generation"]
        await store.wait_until(lambda: store.move.get("step") == "Done", "the end of the move")
        await store.wait_until_ready()
        await store.put("blue")
    assert store.status["topic"]["name"] == f"{store.topic}-2"
    assert store.body["metadata"]["generation"] == generation
    assert await store.get() == "blue"
    listed = await store.request("GET", "/v1/kv?prefix=load/&limit=1000&consistency=linearizable")
    assert acknowledged
    assert {item["key"] for item in json.loads(listed.text)["items"]} >= set(acknowledged[:1000])


async def test_a_resource_that_is_created_again_does_not_serve_the_topic_that_it_has_left(store: GitStore) -> None:
    await store.create()
    await store.rescue("--topic", f"{store.topic}-2")
    await store.put("blue")
    await store.delete()
    await store.wait_until(lambda: not store.pod_names, "the end of the pods")
    store.sync()
    await store.wait_for("Ready", reason="TopicLeft")
    assert f"{store.topic}-2" in str(store.status["conditions"])
    assert (await store.request("GET", f"/v1/kv/{KEY}?consistency=eventual")).status != HTTPStatus.OK
    store.commit(topic={"name": f"{store.topic}-2"})
    await store.delete()
    await store.wait_until(lambda: not store.pod_names, "the end of the pods")
    store.sync()
    assert await store.get() == "blue"


@pytest.mark.slow
async def test_the_manifest_that_has_turned_encryption_on_follows_its_move_when_it_is_created_again(
    store: GitStore,
) -> None:
    await store.create()
    secret = {"namespace": store.body["metadata"]["namespace"], "name": "keys"}
    store.world.kube.put_secret({"metadata": secret, "data": {"first": b64encode(b64encode(os.urandom(32))).decode()}})
    store.commit(encryption={"secretName": "keys", "key": "first"}, topic={"moveFrom": store.status["topic"]["id"]})
    await store.wait_until(lambda: store.move.get("step") == "Done", "the end of the move")
    await store.put("blue")
    await store.delete()
    await store.wait_until(lambda: not store.pod_names, "the end of the pods")
    store.sync()
    await store.wait_until_ready()
    assert (store.status["topic"]["name"], await store.get()) == (f"{store.topic}-rescued-1", "blue")


@pytest.mark.slow
async def test_a_store_takes_writes_after_a_move_to_a_topic_that_kafka_refuses(store: GitStore) -> None:
    await store.create()
    patch = json.dumps({"topic": {"replicationFactor": 5}})
    result = await store.try_rescue("--topic", f"{store.topic}-2", "--patch", patch)
    assert result.status != 0, result.text
    assert await store.get() == FIRST_VALUE
    await store.put("blue")
    assert store.status["topic"]["name"] == store.topic

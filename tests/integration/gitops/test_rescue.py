"""The pods of a store with a lost topic stay until their data is in a new topic."""

from http import HTTPStatus

import pytest

from sharedlogkv.api import names
from sharedlogkv_operator.core.errors import KubeRefused
from tests.integration.gitops.git_store import FIRST_VALUE, GitStore
from tests.support.operator.fakes import FakeKube, Manifest

pytestmark = pytest.mark.asyncio


async def expect_rescued(store: GitStore) -> None:
    assert await store.get() == FIRST_VALUE
    await store.put("blue")
    assert store.status["topic"]["name"] == store.topic


def forbid_eviction_bans(kube: FakeKube, monkeypatch: pytest.MonkeyPatch) -> list[Manifest]:
    """Refuse each PodDisruptionBudget that allows no eviction. Return the list that gets the refused budgets."""
    refused: list[Manifest] = []

    def guard(send):
        async def admit(manifest: Manifest) -> Manifest:
            if manifest["kind"] == "PodDisruptionBudget" and not manifest["spec"]["maxUnavailable"]:
                refused.append(manifest)
                raise KubeRefused("a policy demands that a budget allows an eviction")
            return await send(manifest)

        return admit

    for method in ("apply_child", "dry_run_child"):
        monkeypatch.setattr(kube, method, guard(getattr(kube, method)))
    return refused


async def test_on_loss_rescues_a_store_without_a_command(store: GitStore) -> None:
    await store.create(topic={"onLoss": "Rescue"})
    async with store.expect_no_missed_read():
        await store.delete_topic()
        await store.wait_until(lambda: store.move.get("step") == "Done", "the end of the rescue")
        await expect_rescued(store)


async def test_a_rescue_uses_the_topic_that_is_back_empty(store: GitStore) -> None:
    await store.create()
    await store.lose_topic(is_created_again=True)
    async with store.expect_no_missed_read():
        await store.rescue()
        await expect_rescued(store)


@pytest.mark.slow
async def test_a_rescue_works_although_a_policy_refuses_its_budget(
    store: GitStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    refused = forbid_eviction_bans(store.world.kube, monkeypatch)
    await store.create()
    await store.lose_topic()
    await store.rescue()
    await expect_rescued(store)
    assert refused


@pytest.mark.slow
async def test_a_cancellation_that_cannot_end_does_not_block_a_rescue(store: GitStore) -> None:
    await store.create()
    assert (await store.request("POST", "/writes/stop", port=names.ADMIN_PORT)).status == HTTPStatus.ACCEPTED
    await store.wait_for("Ready", reason="WritesStopped")
    await store.lose_topic()
    await store.run_plugin("rescue", "--cancel", "--timeout=5s", "--wait=1s")
    await store.rescue()
    await expect_rescued(store)


@pytest.mark.slow
async def test_a_sync_leaves_the_writes_to_a_rescued_leaderless_store(store: GitStore) -> None:
    await store.create(writeMode="Leaderless")
    await store.lose_topic()
    await store.rescue()
    store.sync(as_flux=True)
    await store.wait_for("ManifestOutdated", status="True")
    await store.wait_for_passes()
    await store.wait_until_ready()
    assert store.body["spec"]["writeMode"] == "Leaderless"
    await expect_rescued(store)


async def test_the_last_copy_outlasts_a_deletion_and_the_same_manifest_rescues_it(store: GitStore) -> None:
    await store.create()
    await store.lose_topic()
    pods = store.pod_names
    async with store.expect_no_missed_read():
        await store.delete()
        await store.wait_for_passes()
        assert store.pod_names == pods
        store.sync()
        await store.wait_until_ready()
        await expect_rescued(store)

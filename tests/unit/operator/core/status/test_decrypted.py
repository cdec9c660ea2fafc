"""The condition `Decrypted` without a move. `reconcile/test_move.py` has the moves."""

import pytest

from tests.unit.operator.core.topic.test_encryption import change, created, replace_pods, running

pytestmark = pytest.mark.asyncio


def is_decrypted(world):
    return any(condition["type"] == "Decrypted" for condition in world.status["conditions"])


async def test_a_plain_topic_after_an_accepted_loss_is_reported():
    world = await running(topic={"allowDataLoss": True})
    await change(world, encryption=None)
    assert not is_decrypted(world)
    world.kafka.topics.clear()
    world.annotate({"sharedlog.dev/accept-topic-loss": "id-1"})
    for _ in range(2):
        await world.reconcile()
        assert (world.status["topic"]["id"], is_decrypted(world)) == ("id-2", True)


async def test_a_store_that_was_never_encrypted_may_drop_the_field_without_a_warning():
    world = await created()
    await replace_pods(world, "TopicNotEncrypted", needed="")
    await change(world, encryption=None)
    await world.reconcile()
    assert ("encryption" in world.status, is_decrypted(world)) == (False, False)


async def test_a_restore_of_encrypted_data_is_reported_also_while_no_replica_answers():
    world = await created(encryption=None)
    await replace_pods(world, key=None, restore={"state": "Finished", "backupRevision": 7})
    assert not is_decrypted(world)
    await replace_pods(world, key=None, restore={"state": "Finished", "backupRevision": 7, "decrypted": True})
    assert (world.status["decrypted"], is_decrypted(world)) == (True, True)
    world.kube.pods.clear()
    await world.reconcile()
    assert is_decrypted(world)

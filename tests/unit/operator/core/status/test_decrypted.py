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

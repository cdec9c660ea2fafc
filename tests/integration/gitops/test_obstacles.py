"""A move whose new pods can't work, or whose old pod can't end, costs no read."""

import pytest

from tests.integration.gitops.git_store import FIRST_VALUE, GitStore
from tests.integration.gitops.kubelet import MISSING_IMAGE
from tests.support.log.kafka import KafkaCluster
from tests.support.log.service_proxy import Api, Service, play

pytestmark = pytest.mark.asyncio


def request_move(store: GitStore, **changes: object) -> None:
    store.commit(topic={"name": f"{store.topic}-2", "moveFrom": store.status["topic"]["id"]}, **changes)


async def expect_failed_move(store: GitStore, cause: str) -> None:
    """Wait until the status names the cause, and check that the old topic takes writes."""
    await store.wait_until(lambda: cause in store.move.get("problem", ""), f"the problem {cause}")
    await store.put("blue")
    assert store.status["topic"]["name"] == store.topic


async def expect_finished_move(store: GitStore, value: str) -> None:
    await store.wait_until(lambda: store.move.get("step") == "Done", "the end of the move")
    assert store.status["topic"]["name"] == f"{store.topic}-2"
    assert await store.get() == value


async def test_the_canary_of_a_halted_upgrade_keeps_serving(store: GitStore) -> None:
    await store.create()
    working_image = store.world.config.replica_image
    store.world.restart_operator(replica_image=MISSING_IMAGE)
    await store.wait_for("UpgradeHalted", status="True")
    async with store.expect_no_missed_read():
        request_move(store)
        await store.wait_until(lambda: store.status["topic"]["name"] == f"{store.topic}-2", "the new topic")
        await store.wait_for_passes()
        assert await store.get() == FIRST_VALUE
        await store.put("blue")
        store.world.restart_operator(replica_image=working_image)
        await expect_finished_move(store, "blue")


@pytest.mark.slow
async def test_a_move_waits_while_its_pods_are_refused(store: GitStore) -> None:
    await store.create()
    store.controller.find_refusal = lambda _: "maximum memory usage per Container is 128Mi"
    async with store.expect_no_missed_read():
        request_move(store)
        await expect_failed_move(store, "maximum memory usage")
        store.controller.find_refusal = lambda _: None
        await expect_finished_move(store, "blue")


async def test_a_rescue_does_not_wait_for_a_pod_on_a_dead_node(store: GitStore) -> None:
    await store.create(replicas=2)
    await store.lose_topic()
    await store.kubelet.fail_node(dead := store.world.kube.pods[0])
    async with store.expect_no_missed_read():
        await store.rescue("--allow-data-loss")
        assert await store.get() == FIRST_VALUE
        await store.put("blue")
    assert dead["metadata"]["name"] in store.pod_names


@pytest.mark.slow
async def test_a_store_keeps_its_writes_if_no_replica_can_lead_on_the_new_kafka(
    store: GitStore, kafka_cluster: KafkaCluster
) -> None:
    """The broker has no ACLs. A Kafka without InitProducerId refuses a leader at the same request."""
    await store.create()
    service = Service("no leader", brokers=1, versions={Api.INIT_PRODUCER_ID: None})
    with play(service, kafka_cluster.bootstrap_servers) as servers:
        async with store.expect_no_missed_read():
            request_move(store, kafka={"bootstrapServers": servers})
            await expect_failed_move(store, "InitProducerId")


@pytest.mark.slow
async def test_a_store_above_its_size_limit_keeps_serving(store: GitStore) -> None:
    await store.create()
    for number in range(5):
        await store.put("x" * 400_000, key=f"large/{number}")
    first_pods = store.pod_names
    store.commit(maxBytes=1 << 20)
    await store.wait_until(lambda: store.pod_names.isdisjoint(first_pods), "the rollout")
    async with store.expect_no_missed_read():
        await store.try_rescue("--topic", f"{store.topic}-2")
        assert await store.get() == FIRST_VALUE
        request_move(store, maxBytes=8 << 20)
        await expect_finished_move(store, FIRST_VALUE)

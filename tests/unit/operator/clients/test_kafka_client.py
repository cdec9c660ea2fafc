"""The operator's client of Kafka on a slow or broken network, in virtual time."""

import asyncio
from dataclasses import replace

import pytest
from confluent_kafka import KafkaError

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.admin.changes import ChangeSender
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.login import IdentityToken, Login, OAuthBearer
from sharedlogkv.kafka.tokens import TokenSource
from sharedlogkv.network.steps import Step
from sharedlogkv_operator.clients.kafka import REQUEST_SECONDS, ConfluentAdmin
from sharedlogkv_operator.core.errors import KafkaRefused, KafkaTimeout, KafkaUnavailable, TokenUnavailable
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin
from sharedlogkv_operator.core.topic.topic import NO_TOPIC_ID, CreateTopic
from sharedlogkv_operator.metrics import Metrics
from tests.support.log.routed_clusters import RoutedClusters
from tests.support.log.virtual_admin import OFFSET, AdminCluster
from tests.support.log.virtual_cluster import ADDRESSES, FIRST, SECOND, THIRD, now
from tests.support.virtual_time import run as run_virtual


@pytest.fixture
def cluster(monkeypatch):
    return AdminCluster(monkeypatch)


@pytest.fixture
def changes(monkeypatch):
    """The broker and the timeouts of each change."""

    async def send(_sender, _change, broker, _credentials, timeouts):
        sent.append((broker, timeouts))

    sent = []
    monkeypatch.setattr(ChangeSender, "send", send)
    return sent


def run(scenario, servers=SECOND, login=NO_LOGIN):
    async def main():
        admin = ConfluentAdmin(str(servers), metrics=Metrics(), login=login)
        try:
            return await scenario(admin)
        finally:
            await admin.close()

    return run_virtual(main())


def test_the_first_offset_arrives_through_a_slow_look_up_and_login(cluster):
    cluster.delays, cluster.round_trip_seconds = {Step.DNS: 5, Step.LOGIN: 2}, 0.15
    assert run(lambda admin: admin.read_end_offset("topic")) == OFFSET


def test_a_broker_that_freezes_gets_no_extra_time_for_new_connections(cluster):
    async def scenario(admin):
        await admin.count_brokers()
        cluster.is_frozen, cluster.lost_at, cluster.delays = True, now(), {Step.TLS: 3600}
        with pytest.raises(KafkaTimeout):
            await admin.count_brokers()
        assert now() - cluster.lost_at == pytest.approx(REQUEST_SECONDS)

    run(scenario, FIRST)


def test_a_change_goes_to_a_live_broker_with_time_for_the_measured_steps(cluster, changes):
    cluster.is_frozen, cluster.lost_at, cluster.delays = True, 0, {Step.DNS: 5, Step.LOGIN: 2}
    run(lambda admin: admin.delete_topic("topic"), f"{FIRST},{SECOND}")
    [(broker, timeouts)] = changes
    assert broker == SECOND
    assert 2 < timeouts.setup_seconds < 5
    assert timeouts.total_seconds > 2 * (5 + timeouts.setup_seconds + 2)


def test_no_change_is_sent_with_a_rejected_login(cluster, changes):
    cluster.faults = [(Step.LOGIN, LoginRefused("wrong password"))] * 10
    with pytest.raises(KafkaRefused, match="the login has failed: wrong password") as refusal:
        run(lambda admin: admin.delete_topic("topic"))
    assert (refusal.value.reason, changes) == (Reason.KAFKA_LOGIN_FAILED, [])


@pytest.mark.usefixtures("cluster")
def test_a_slow_token_service_is_awaited_until_it_has_failed(monkeypatch):
    async def scenario(admin):
        ready_at = now() + 12
        monkeypatch.setattr(TokenSource, "get", lambda *_, **__: asyncio.sleep(ready_at - now(), "token"))
        assert await admin.count_brokers() == 3
        ready_at += 3600
        for seconds in (15, 5):
            began = now()
            with pytest.raises(TokenUnavailable):
                await admin.count_brokers()
            assert now() - began == pytest.approx(seconds)

    run(scenario, login=StoreLogin(Login(None, OAuthBearer(IdentityToken(), ()))))


def test_a_broker_without_topic_ids_is_refused(cluster):
    cluster.topic_id = NO_TOPIC_ID
    with pytest.raises(KafkaRefused, match="has no topic ids") as refusal:
        run(lambda admin: admin.describe_topic("topic"))
    assert refusal.value.reason is Reason.KAFKA_UNSUPPORTED


class TestWrongBrokers:
    """Brokers that are behind, or belong to another cluster."""

    @pytest.fixture
    def world(self, monkeypatch):
        return RoutedClusters(monkeypatch)

    @pytest.mark.parametrize("fault", [{"topic_code": KafkaError.UNKNOWN_TOPIC_OR_PART}, {"topic_id": "new"}], ids=str)
    def test_a_bound_topic_is_lost_only_if_the_answers_last(self, world, fault):
        async def scenario(admin):
            vars(world.ours).update(fault)
            unbound = await admin.describe_topic("log")
            assert now() < 0.1
            asyncio.get_running_loop().call_later(3, vars(world.ours).update, {"topic_code": 0, "topic_id": "ours"})
            assert (await admin.describe_topic("log", "ours")).id == "ours"
            vars(world.ours).update(fault)
            assert await admin.describe_topic("log", "ours") == unbound
            assert await admin.read_end_offset("log") == (3 if unbound else None)

        run(scenario)

    def test_a_rebuilt_cluster_has_lost_the_topic_in_the_second_pass(self, world):
        async def scenario(admin):
            await admin.describe_topic("log", "ours")
            await asyncio.sleep(1)
            world.other.topic_code = KafkaError.UNKNOWN_TOPIC_OR_PART
            world.divert(ADDRESSES, world.other)
            with pytest.raises(KafkaUnavailable, match="not confirmed") as raised:
                await admin.describe_topic("log", "ours")
            assert raised.type is not KafkaTimeout
            await asyncio.sleep(30)
            assert await admin.describe_topic("log", "ours") is None

        run(scenario)

    def test_no_topic_is_created_through_another_cluster(self, world, changes):
        async def scenario(admin):
            await admin.describe_topic("log")
            world.divert([FIRST, SECOND], world.other)
            await admin.create_topic(CreateTopic("log", 1, {}))

        run(scenario)
        assert [broker for broker, _ in changes] == [THIRD]

    @pytest.mark.parametrize("address", ADDRESSES, ids=str)
    @pytest.mark.parametrize(
        "change", [lambda admin: admin.alter_topic("log", {}), lambda admin: admin.delete_topic("log", "ours")]
    )
    def test_no_topic_is_changed_while_any_address_leads_to_another_cluster(self, world, changes, change, address):
        async def scenario(admin):
            await admin.describe_topic("log", "ours")
            await asyncio.sleep(1)
            world.routes[address] = world.other, 0  # Open connections stay with the right broker.
            with pytest.raises(KafkaUnavailable, match="another cluster"):
                await change(admin)
            assert not changes
            world.repair()
            await change(admin)

        run(scenario)
        assert len(changes) == 1

    @pytest.mark.parametrize("fault", ["is_killed", "is_frozen"])
    def test_a_dead_broker_prevents_no_change(self, world, changes, fault):
        setattr(world.ours.brokers[2], fault, True)
        run(lambda admin: admin.delete_topic("log", "ours"))
        assert len(changes) == 1

    def test_a_topic_that_was_replaced_after_its_description_is_not_deleted(self, world, changes):
        async def scenario(admin):
            await admin.describe_topic("log", "ours")
            world.ours.topic_id = "new"
            await admin.describe_topic("log")  # by another store
            await admin.delete_topic("log", "ours")

        run(scenario)
        assert not changes

    def test_a_new_store_does_not_wait_for_a_steady_cluster_id(self, world, changes):
        async def scenario(admin):
            await admin.count_brokers()
            await admin.create_topic(CreateTopic("log", 1, {}))
            assert (len(changes), now() < 0.1) == (1, True)

        world.ours.edit = lambda metadata: replace(metadata, cluster_id=str(now()))
        run(scenario)

    def test_the_cluster_id_comes_from_the_description_of_a_topic(self, world):
        async def scenario(admin):
            assert await admin.read_cluster_id() is None
            await admin.describe_topic("log")
            assert await admin.read_cluster_id() == "ours"

        run(scenario)

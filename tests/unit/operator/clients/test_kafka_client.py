"""The operator's client of Kafka on a slow or broken network, in virtual time."""

import asyncio

import pytest

from sharedlogkv.kafka.admin.changes import ChangeSender
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.login import IdentityToken, Login, OAuthBearer
from sharedlogkv.kafka.tokens import TokenSource
from sharedlogkv.network.steps import Step
from sharedlogkv_operator.clients.kafka import REQUEST_SECONDS, ConfluentAdmin
from sharedlogkv_operator.core.errors import KafkaRefused, KafkaTimeout, TokenUnavailable
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin
from sharedlogkv_operator.core.reasons import Reason
from sharedlogkv_operator.metrics import Metrics
from tests.support.log.virtual_admin import OFFSET, AdminCluster
from tests.support.log.virtual_cluster import FIRST, SECOND, now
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


@pytest.mark.usefixtures("cluster")
def test_a_broker_without_topic_ids_is_refused():
    with pytest.raises(KafkaRefused, match="has no topic ids") as refusal:
        run(lambda admin: admin.describe_topic("topic"))
    assert refusal.value.reason is Reason.KAFKA_UNSUPPORTED

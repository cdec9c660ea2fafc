"""The check of the connections, in virtual time."""

import asyncio

import pytest

from sharedlogkv.kafka.admin.client import Admin
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.tokens import TokenSource
from sharedlogkv.network.steps import Step
from sharedlogkv_replica.kafka_check.connections import Connections
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity
from tests.support.log.virtual_admin import AdminCluster
from tests.support.log.virtual_cluster import FIRST, SECOND
from tests.support.virtual_time import run as run_virtual


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(asyncio, "to_thread", lambda function: asyncio.sleep(0, function()))
    return AdminCluster(monkeypatch)


def check(*bootstrap, within_seconds=16):
    async def main():
        admin = Admin(bootstrap, read_credentials=PLAINTEXT.read_credentials, client_id="test", timeout_seconds=15)
        try:
            async with asyncio.timeout(within_seconds):
                return str(await Connections(admin, bootstrap, PLAINTEXT, timeout_seconds=15).check())
        finally:
            await admin.close()

    return run_virtual(main())


def test_a_far_kafka_passes_and_a_slow_step_is_a_warning(cluster):
    cluster.round_trip_seconds = 0.15
    assert check(SECOND).startswith("ok")
    cluster.delays = {Step.DNS: 5}
    assert check(SECOND).startswith("warning")
    assert "connecting takes 5900 ms, of which the DNS look-up takes 5000 ms" in check(SECOND)


def test_a_silent_bootstrap_address_delays_nothing(cluster):
    cluster.is_frozen, cluster.lost_at, cluster.elected_at = True, 0, 0
    assert "2 brokers answer" in check(FIRST, SECOND, within_seconds=1)


def test_a_silent_broker_fails_the_check_after_its_timeout(cluster):
    cluster.is_frozen, cluster.lost_at = True, 0
    with pytest.raises(ConnectionError, match=r"first:9092: the TCP handshake gets no answer.*advertised\.listeners"):
        check(SECOND)


def test_a_lost_connection_is_tried_again_but_a_rejected_login_is_not(cluster):
    cluster.faults = [(Step.TLS, ConnectionResetError())]
    assert check(SECOND).startswith("ok")
    cluster.faults = [(Step.LOGIN, LoginRefused("wrong password"))]
    with pytest.raises(ConnectionError, match="wrong password"):
        check(SECOND)


@pytest.mark.usefixtures("cluster")
def test_a_silent_token_endpoint_is_not_blamed_on_the_broker(monkeypatch):
    monkeypatch.setattr(KafkaSecurity, "read_credentials", lambda _: asyncio.sleep(3600))
    monkeypatch.setattr(TokenSource, "problem", "there is no token")
    with pytest.raises(ConnectionError, match=r"^the token endpoint has not answered yet; check this service"):
        check(SECOND)

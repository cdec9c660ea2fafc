"""A replica's queries about its topic, in virtual time."""

import asyncio
import ssl
import threading

import pytest
from confluent_kafka import IsolationLevel, KafkaError

from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.login import Login
from sharedlogkv.kafka.tokens import TokenSource
from sharedlogkv.network.steps import Step
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.kafka.security import KafkaSecurity
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries
from sharedlogkv_replica.replication.replica import HANG_TIMEOUT_SECONDS
from tests.support.log.virtual_admin import OFFSET, AdminCluster
from tests.support.log.virtual_cluster import FIRST, SECOND, now
from tests.support.virtual_time import run as run_virtual


@pytest.fixture
def cluster(monkeypatch):
    return AdminCluster(monkeypatch)


def run(scenario):
    async def main():
        queries = TopicQueries(str(SECOND), "topic", security=KafkaSecurity(), timeout_seconds=5)
        try:
            return await scenario(queries)
        finally:
            await queries.close()

    return run_virtual(main())


def find_end(queries):
    return queries.find_end(IsolationLevel.READ_UNCOMMITTED)


@pytest.mark.parametrize(
    ("code", "lookups"),
    [
        (KafkaError.OFFSET_NOT_AVAILABLE, 1),
        (KafkaError.FENCED_LEADER_EPOCH, 3),
        (KafkaError.UNKNOWN_LEADER_EPOCH, 3),
        (KafkaError.NOT_LEADER_FOR_PARTITION, 3),
        (KafkaError.UNKNOWN_TOPIC_OR_PART, 3),
    ],
)
def test_the_end_is_awaited_while_the_leader_changes(cluster, code, lookups):
    cluster.offset_codes = [code, code]
    assert run(find_end) == OFFSET
    assert len(cluster.lookup_times) == lookups


@pytest.mark.parametrize("is_frozen", [False, True])
@pytest.mark.parametrize("seconds", [1.53, 4.43])
def test_the_successor_of_a_lost_leader_is_asked_at_once_in_its_epoch(cluster, is_frozen, seconds):
    async def scenario(queries):
        await find_end(queries)
        cluster.is_frozen, cluster.lost_at, cluster.elected_at = is_frozen, now(), now() + seconds
        await find_end(queries)
        assert now() < cluster.elected_at + 0.06

    run(scenario)
    assert (cluster.offset_requests[0], cluster.offset_requests[-1]) == ((FIRST, 0), (SECOND, 1))


def test_a_description_tells_all_users_of_a_new_leader_and_takes_one_round_trip(cluster):
    async def scenario(queries):
        await queries.describe()
        cluster.elected_at = now()
        await queries.describe_with_config()
        assert now() - cluster.elected_at == pytest.approx(0.15, abs=0.01)
        assert queries.partition.leader.address == SECOND

    cluster.round_trip_seconds = 0.15
    run(scenario)


@pytest.mark.parametrize("delays", [{Step.DNS: 5}, {Step.LOGIN: 7}, {Step.DNS: 5, Step.TLS: 2, Step.LOGIN: 2}])
def test_the_first_query_outlasts_slow_connections(cluster, delays):
    cluster.delays = delays
    assert run(find_end) == OFFSET


@pytest.mark.parametrize("step", [Step.DNS, Step.TCP, Step.TLS, Step.FIRST_REQUEST, Step.LOGIN])
def test_a_silent_step_is_named_in_time(cluster, step):
    async def scenario(queries):
        for limit_seconds in (HANG_TIMEOUT_SECONDS / 2 if step in (Step.DNS, Step.LOGIN) else 5.1, 5.1):
            began = now()
            with pytest.raises(LogUnavailable, match=f"{step.value} gets no answer"):
                await queries.describe()
            assert now() - began < limit_seconds
            await asyncio.sleep(60)

    cluster.delays = {step: 3600}
    run(scenario)


@pytest.mark.parametrize(
    ("step", "error", "expected"),
    [
        (Step.LOGIN, LoginRefused("Invalid username or password"), LogRefused),
        (Step.TLS, ssl.SSLCertVerificationError(1, "certificate verify failed"), LogRefused),
        (Step.FIRST_REQUEST, ConnectionError("tlsv13 alert certificate required"), LogRefused),
        (Step.TLS, ssl.SSLError(1, "tlsv1 alert user cancelled"), LogUnavailable),
        (Step.LOGIN, ConnectionError("the broker has closed the connection"), LogUnavailable),
        (Step.CREDENTIALS, OSError("the token endpoint: certificate verify failed"), LogUnavailable),
    ],
)
def test_only_a_rejection_is_a_refusal_and_the_next_query_connects_again(cluster, step, error, expected):
    async def scenario(queries):
        with pytest.raises(expected, match=error.args[-1]):
            await queries.describe()
        cluster.faults.clear()
        assert await find_end(queries) == OFFSET

    cluster.faults = [(step, error)] * (6 if expected is LogRefused else 30)  # more attempts would flood the broker
    run(scenario)


def test_a_denied_topic_has_no_offsets(cluster):
    cluster.has_rights = False
    with pytest.raises(LogRefused, match="ACL Describe on"):
        run(find_end)


def test_closing_ends_a_query(cluster):
    async def scenario(queries):
        query = asyncio.create_task(queries.describe())
        await asyncio.sleep(1)
        await queries.close()
        with pytest.raises(LogUnavailable, match="closed"):
            await asyncio.wait_for(query, 0.5)

    cluster.delays = {Step.TCP: 3600}
    run(scenario)


@pytest.mark.usefixtures("cluster")
def test_the_token_source_is_asked_each_second_until_the_log_is_closed(monkeypatch):
    async def read_credentials(_):
        return Credentials(token="token")

    async def scenario(queries):
        await find_end(queries)
        times.clear()
        await asyncio.sleep(10.5)
        await queries.close()
        await asyncio.sleep(10)

    times = []
    monkeypatch.setattr(KafkaSecurity, "read_credentials", read_credentials)
    monkeypatch.setattr(TokenSource, "peek", lambda _: times.append(now()))
    run(scenario)
    assert len(times) == 10


@pytest.mark.asyncio
async def test_credentials_are_never_read_in_the_event_loop(monkeypatch):
    def read(_):
        threads.append(threading.current_thread())
        return Login()

    threads = []
    monkeypatch.setattr(KafkaSecurity, "read", read)
    await KafkaSecurity(tls=True).read_credentials()
    assert [thread is threading.current_thread() for thread in threads] == [False]

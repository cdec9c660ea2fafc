"""The conditions follow what the clients of a real replica see."""

import asyncio
from contextlib import ExitStack

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.records import Entry
from tests.support.cluster.kubernetes import build_store, condition, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.log.kafka import KafkaCluster
from tests.support.log.secured_kafka import LEAST_RIGHTS, kafka_fields, secrets_of
from tests.system.operator.local_stores import START_SECONDS, LocalStores
from tests.system.operator.test_kafka_access import SCRAM, Site

pytestmark = [pytest.mark.asyncio, pytest.mark.slow, pytest.mark.timeout(600)]


@pytest_asyncio.fixture
async def stores(environment, api, namespace, tmp_path):
    stores = LocalStores(environment, api, namespace, tmp_path)
    async with stores.run():
        yield stores


async def create(stores, topic, **spec):
    settings = {"name": topic, "replicationFactor": 1, "minInSyncReplicas": 1}
    fields = {"servers": stores.environment.kafka, "topic": settings, "replicas": 1, "podTemplate": NO_NODE, **spec}
    await stores.api.create("SharedLogKV", build_store(stores.namespace, "store", **fields))
    await stores.await_condition("store", "Ready", "Serving")


async def put_until(stores, status, reason, *, key=b"key", size=1):
    """Write until the result of a write, `Ready` and `Available` agree."""

    async def agree():
        with await stores.connect("store") as client:
            reply = await asyncio.to_thread(client.put, key, bytes(size))
        body = await stores.get("store")
        ready, available = condition(body, "Ready"), condition(body, "Available")
        print(reply.status, available["reason"], available["message"])
        return {str(reply.status == 204), ready["status"], available["status"]} == {status} and available[
            "reason"
        ] == reason

    await until(agree, what=f"Available {status} with {reason}", timeout_seconds=START_SECONDS)


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
async def test_a_store_is_full_below_its_limit_until_a_key_is_deleted(stores, topic, mode):
    await create(stores, topic, writeMode=mode, maxBytes="1Mi")
    for key in (b"a", b"b", b"c"):
        await put_until(stores, "True", "Serving", key=key, size=300_000)
    await put_until(stores, "False", "StoreFull", size=300_000)
    with await stores.connect("store") as client:
        assert (await asyncio.to_thread(client.delete, b"a")).status == 204
    await stores.await_condition("store", "Ready", "Serving")


async def test_an_open_transaction_is_an_outage(stores, topic):
    await create(stores, topic, writeMode="Leader")
    kafka = KafkaCluster(stores.environment.kafka)
    producer = await asyncio.to_thread(kafka.begin_transaction, topic, [Entry(b"open", b"1")])
    await put_until(stores, "False", "ForeignTransaction")
    await asyncio.to_thread(kafka.end_transaction, producer, commit=False)
    await put_until(stores, "True", "Serving")


async def test_refused_connections_are_an_outage(stores, topic):
    limit = {"name": "SLKV_REPLICA_MAX_CONNECTIONS", "value": "2"}
    await create(stores, topic, podTemplate={**NO_NODE, "env": [limit]})
    with ExitStack() as stack:
        for _ in range(2):
            client = stack.enter_context(await stores.connect("store"))
            assert (await asyncio.to_thread(client.put, b"key", b"1")).status == 204
        await put_until(stores, "False", "Overloaded")
    await put_until(stores, "True", "Serving")


@pytest.mark.secured
@pytest.mark.parametrize(("mode", "reason"), [("Leader", "LeadershipRefused"), ("Leaderless", "WritesRefused")])
async def test_a_revoked_right_to_write_is_an_outage(stores, secured_kafka, reconciler, topic, mode, reason):
    site = Site(stores.api, reconciler, kafka=secured_kafka, namespace=stores.namespace, topic=topic)
    user = secured_kafka.create_user(SCRAM)
    secured_kafka.grant(user, topic, LEAST_RIGHTS)
    await site.put_secret("ca", {"ca.crt": secured_kafka.ca.read_text()})
    await site.put_secret("login", secrets_of(user))
    await create(stores, topic, writeMode=mode, kafka={"bootstrapServers": user.servers, **kafka_fields(user)})
    await put_until(stores, "True", "Serving")
    secured_kafka.revoke(user, topic, [("topic", "Write")])
    await put_until(stores, "False", reason)
    secured_kafka.grant(user, topic, [("topic", "Write")])
    await put_until(stores, "True", "Serving")

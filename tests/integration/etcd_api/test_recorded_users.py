"""Each change names its user in the log, whatever the protocol and the credentials are."""

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.records import START
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.certificates import issue
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, basic
from tests.support.replica.etcd import CLIENTS, connect, delete, put, serving_etcd
from tests.support.replica.http import serving
from tests.support.replica.tls_port import TlsPort
from tests.support.replica.websocket import WebSocketClient

pytestmark = pytest.mark.asyncio

ISSUER = Issuer()
POLICY = build_policy(
    build_user("admin", "admin"), build_user("ada", "read", "write"), serviceAccountIssuer=ISSUER.document
)


@pytest_asyncio.fixture
async def store():
    async with serving_etcd(policy=POLICY, etcd_user_management=True) as service:
        yield service


def list_users(store):
    """Return the user of each record of a key. No other record may name one."""
    batch = store.broker.fetch(START)
    named = [
        (is_user_key(key), origin.user) for (_, key, _, _), origin in zip(batch.records, batch.origins, strict=True)
    ]
    assert not any(user for is_of_key, user in named if not is_of_key)
    return [user for is_of_key, user in named if is_of_key]


async def test_each_write_over_http_names_its_user(store):
    client, ada = await store.connect(), {"authorization": bearer("ada")}
    lease = await client.grant(60, **ada)
    await client.ask("PUT", "/v1/kv/a", body=b"1", **ada)
    await client.ask("PUT", f"/v1/kv/b?lease={lease}", body=b"1", idempotency_key="1", **ada)
    await client.transact({"then": [{"put": "p/1", "value": ""}, {"put": "p/2", "value": ""}]}, **ada)
    await client.transact({"then": [{"delete": "p/", "prefix": True}]}, **ada)
    await client.ask("DELETE", "/v1/kv/a", **ada)
    await client.ask("DELETE", f"/v1/leases/{lease}", authorization=bearer("admin"))
    assert list_users(store) == [*["ada"] * 7, "admin"]


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_each_write_of_etcds_api_names_its_user(store, protocol):
    client = await connect(store, protocol, metadata={"authorization": token_of("ada")})
    lease = (await client.call("LeaseGrant", TTL=60)).ID
    await client.call("Put", key=b"a")
    await client.call("Put", key=b"b", lease=lease, prev_kv=True)
    await client.call("Txn", success=[put(b"c"), delete(b"a")])
    await client.call("DeleteRange", key=b"c", range_end=b"d")
    await client.call("Unlock", key=(await client.call("Lock", name=b"lock", lease=lease)).key)
    leader = (await client.call("Campaign", name=b"election", lease=lease)).leader
    await client.call("Proclaim", leader=leader, value=b"1")
    await client.call("Resign", leader=leader)
    await client.call("LeaseRevoke", ID=lease)
    assert list_users(store) == ["ada"] * 11


async def test_a_login_a_password_a_service_account_and_a_websocket_name_their_users(store):
    await add_tenant(await connect(store, metadata={"authorization": token_of("admin")}), "shop")
    client = await connect(store)
    await authenticate(client, "shop")
    await client.call("Put", key=b"shop/a")
    await store.ask("PUT", "/v1/kv/shop/a", body=b"", authorization=basic("shop"))
    await store.ask("PUT", "/v1/kv/a", body=b"", authorization=ISSUER.bearer("ada"))
    store.clients.append(socket := WebSocketClient(store.etcd, "/v3/kv/put", authorization=bearer("admin")))
    await socket.send(b'{"key":"YQ=="}')
    await socket.receive()
    assert list_users(store) == ["shop", "shop", "ada", "admin"]


async def test_a_certificate_names_its_user(tmp_path):
    async with serving_etcd(policy=POLICY, tls=(tls := TlsPort(tmp_path))) as store:
        await (await connect(store, certificate=issue(tls.ca, "ada"))).call("Put", key=b"a")
        assert list_users(store) == ["ada"]


@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
@pytest.mark.parametrize(
    ("settings", "user"), [({"policy": POLICY}, "ada"), ({"policy": POLICY, "record_users": False}, ""), ({}, "")]
)
async def test_the_store_and_not_the_client_decides_about_the_name(write_mode, settings, user):
    headers = {"authorization": bearer("ada"), "slkv_user": "admin", "slkv_time": "1"}
    async with serving(write_mode=write_mode, **settings) as store:
        await store.ask("PUT", "/v1/kv/a", body=b"", **headers)
        await store.ask("DELETE", "/v1/kv/a", **headers)
        assert list_users(store) == [user, user]

"""Access control on open connections: changes, leaks, limits, browsers and the audit log."""

import base64
import time
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import DenialReason
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.service.audit import LINES_PER_SECOND
from sharedlogkv_replica.service.guard import MAX_CACHED_CREDENTIALS
from tests.support.eventually import eventually
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of
from tests.support.replica.http import Client, Service, request, serving

pytestmark = pytest.mark.asyncio

KEY = "/v1/kv/shop/a"
PAGE = "https://app.example"
ISSUER = Issuer()
USERS = (
    build_user("shop", "read", "write", prefix="shop/"),
    build_user("blog", "read", "write", prefix="blog/"),
    build_user("feed", "write"),
    build_user("admin", "admin"),
)
SHOP, BLOG, FEED, ADMIN = (bearer(user["name"]) for user in USERS)
POLICY = build_policy(*USERS, corsOrigins=[PAGE], serviceAccountIssuer=ISSUER.document)


@pytest_asyncio.fixture
async def service() -> AsyncIterator[Service]:
    """A leader that has `KEY`, and no open connection."""
    async with serving(write_mode=WriteMode.LEADER, policy=POLICY) as running:
        assert (await running.ask("PUT", KEY, body=b"1", authorization=ADMIN)).status == 204
        await eventually(lambda: running.counters.open_connections == 0)
        yield running


async def connect_warm(service: Service, authorization: str = SHOP) -> Client:
    """Return a connection whose GETs take the fast path, and whose headers of GET and PUT are cached."""
    client, fast_gets = await service.connect(), service.counters.fast_gets
    for _ in range(2):
        assert (await client.ask("PUT", KEY, body=b"1", authorization=authorization)).status == 204
        assert (await client.ask("GET", KEY, authorization=authorization)).status == 200
    assert service.counters.fast_gets == fast_gets + 2
    return client


# --- open connections ---


@pytest.mark.parametrize(("method", "body"), [("GET", None), ("PUT", b"2")])
@pytest.mark.parametrize(("user", "status"), [("shop", 403), ("other", 401)])
async def test_a_new_policy_applies_to_the_next_request(
    service: Service, method: str, body: bytes | None, user: str, status: int
) -> None:
    client = await connect_warm(service)
    service.set_policy(build_policy(build_user(user, "admin", prefix="elsewhere/")))
    assert (await client.ask(method, KEY, body=body, authorization=SHOP)).status == status


async def test_closing_an_open_store_applies_to_the_next_request(service: Service) -> None:
    service.set_policy(build_policy(open=True))
    client = await connect_warm(service, "Bearer ignored")
    service.set_policy(POLICY)
    assert (await client.ask("GET", KEY, authorization="Bearer ignored")).status == 401


async def test_a_cached_header_opens_no_other_key(service: Service) -> None:
    await service.ask("PUT", "/v1/kv/blog/a", body=b"1", authorization=BLOG)
    client = await connect_warm(service)
    assert (await client.ask("GET", "/v1/kv/blog/a", authorization=SHOP)).status == 403
    assert (await client.ask("PUT", "/v1/kv/blog/a", body=b"2", authorization=SHOP)).status == 403


async def test_each_request_of_a_shared_connection_has_its_own_caller(service: Service) -> None:
    client = await connect_warm(service)
    for authorization, status in [(BLOG, 403), (SHOP, 200)] * 2:
        assert (await client.ask("GET", KEY, authorization=authorization)).status == status
    assert (await client.ask("GET", KEY)).status == 401


async def test_a_token_expires_on_an_open_connection(service: Service, replace_clocks) -> None:
    authorization, later = ISSUER.bearer("shop"), time.time() + 7200
    client = await connect_warm(service, authorization)
    replace_clocks(unix_seconds=lambda: later)
    service.server.state.clock.tick()
    assert (await client.ask("GET", KEY, authorization=authorization)).status == 401


async def test_a_read_that_has_waited_follows_the_new_rules() -> None:
    async with serving(policy=POLICY) as service:
        read, listing = await service.connect(), await service.connect()
        for client, target in ((read, KEY), (listing, "/v1/kv")):
            await client.send(request("GET", target, authorization=SHOP, slkv_token=service.next_token()))
        await service.await_read_waits(2)
        service.set_policy(build_policy(build_user("shop", "read", prefix="elsewhere/")))
        await service.put("shop/a", b"1")
        assert (await read.reply()).status == 403
        assert (await listing.reply()).json["items"] == []


async def test_a_write_is_refused_if_its_token_is_revoked_before_its_body_ends(service: Service) -> None:
    client = await service.connect()
    await client.send(request("PUT", KEY, body=b"12", authorization=SHOP)[:-1])
    await eventually(lambda: service.counters.held_body_bytes == 1)
    service.set_policy(build_policy())
    await client.send(b"2")
    assert (await client.reply()).status == 401


# --- leaks ---


@pytest.mark.parametrize("authorization", [BLOG, "Bearer wrong"])
async def test_a_refusal_reveals_nothing_about_the_store(service: Service, authorization: str) -> None:
    present, missing = [await service.ask("GET", key, authorization=authorization) for key in (KEY, KEY + "x")]
    assert present.body == missing.body
    assert not {"etag", "slkv-token", "slkv-lag-ms"} & dict(present.headers).keys()


@pytest.mark.parametrize("target", ["/nothing", "/v1/kv/%zz", "/v1/kv#", "/v1/kv?x", "http://test" + KEY])
async def test_missing_credentials_are_the_first_error_and_end_the_connection(service: Service, target: str) -> None:
    client = await service.connect()
    assert (await client.ask("GET", target)).problem == "unauthenticated"
    assert await client.ended() == b""


async def test_an_error_of_the_parser_has_no_revision(service: Service) -> None:
    reply = await service.ask("GET", KEY, host="repeated")
    assert (reply.status, reply.header("slkv-token"), reply.header("slkv-lag-ms")) == (400, None, None)


async def test_rules_apply_to_the_decoded_key(service: Service) -> None:
    assert (await service.ask("GET", "/v1/kv/%73hop%2Fa", authorization=SHOP)).status == 200
    assert (await service.ask("GET", "/v1/kv/blog/../shop/a", authorization=BLOG)).status == 404


@pytest.mark.parametrize("field", ["If-Match", "If-None-Match"])
async def test_a_condition_needs_the_permission_to_read(service: Service, field: str) -> None:
    assert (await service.ask("DELETE", KEY, body=None, authorization=FEED, **{field: "*"})).status == 403


async def test_each_user_has_its_own_idempotency_keys(service: Service) -> None:
    for authorization, replayed in ((SHOP, None), (FEED, None), (ISSUER.bearer("shop"), "true")):
        reply = await service.ask("PUT", KEY, body=b"2", authorization=authorization, idempotency_key="same")
        assert (reply.status, reply.header("idempotency-replayed")) == (204, replayed)


async def test_only_a_reader_of_all_keys_learns_the_size_of_a_full_store(service: Service) -> None:
    size = service.replica.store.max_bytes = service.replica.store.size_bytes
    for authorization in (SHOP, ADMIN):
        reply = await service.ask("PUT", KEY + "x", body=b"1", authorization=authorization)
        assert (reply.status, b"%d" % size in reply.body) == (507, authorization == ADMIN)


async def test_the_readiness_probe_gives_only_the_reason() -> None:
    async with serving(policy=POLICY, ready=False) as service:
        reply = await (await service.connect(port=service.admin.port)).ask("GET", "/readyz")
        assert reply.body.endswith(b": see /status\n")
        assert reply.header("connection") == "close"


# --- limits ---


@pytest.mark.parametrize("framing", [{"content_length": "9"}, {"transfer_encoding": "chunked"}])
async def test_a_write_is_refused_before_its_body(service: Service, framing: dict[str, str]) -> None:
    assert (await service.ask("PUT", KEY, body=None, **framing)).status == 401
    assert (await service.ask("PUT", KEY, body=None, authorization=BLOG, **framing)).status == 403


@pytest.mark.parametrize("is_open", [False, True])
async def test_the_connections_of_a_caller_share_its_rate(service: Service, is_open: bool) -> None:
    clients = [await connect_warm(service) for _ in range(4)]
    service.set_policy(build_policy(*USERS, limits={"requestsPerSecond": 3}, open=is_open))
    began = time.monotonic()
    replies = [await client.ask("GET", KEY, authorization=SHOP) for client in clients for _ in range(20)]
    assert 3 <= sum(reply.status == 200 for reply in replies) <= 3 + 3 * (time.monotonic() - began)
    assert {(reply.status, reply.header("retry-after")) for reply in replies} == {(200, None), (429, "1")}
    if not is_open:
        assert (await clients[0].ask("GET", KEY, authorization=ADMIN)).status == 200


async def test_a_write_that_is_checked_several_times_counts_once(service: Service) -> None:
    service.set_policy(build_policy(*USERS, limits={"requestsPerSecond": 1}))
    client = await service.connect()
    assert (await client.ask("PUT", KEY, body=b"2", authorization=SHOP, expect="100-continue")).status == 100
    assert (await client.reply()).status == 204


async def test_only_the_connections_above_the_limit_of_a_caller_are_closed(service: Service) -> None:
    first, second = await connect_warm(service), await connect_warm(service)
    service.set_policy(build_policy(*USERS, limits={"connections": 1}))
    for client in (second, await service.connect()):
        assert (await client.ask("GET", KEY, authorization=SHOP)).problem == "too-many-requests"
        assert await client.ended() == b""
        assert (await first.ask("GET", KEY, authorization=SHOP)).status == 200
        await client.close()
    assert (await service.ask("GET", KEY, authorization=ADMIN)).status == 200
    await first.close()
    await eventually(lambda: service.counters.open_connections == 0)
    assert (await service.ask("GET", KEY, authorization=SHOP)).status == 200


async def test_a_new_connection_replaces_the_oldest_one_without_credentials() -> None:
    async with serving(policy=POLICY, limits=Limits(connections=2)) as service:
        user = await service.connect()
        await user.ask("GET", "/v1/kv", authorization=SHOP)
        silent = await service.connect()
        await eventually(lambda: service.counters.open_connections == 2)
        for client in (await service.connect(), user):
            assert (await client.ask("GET", "/v1/kv", authorization=SHOP)).status == 200
        assert await silent.ended() == b""
        assert (await (await service.connect()).reply()).problem == "overloaded"


async def test_one_user_cannot_take_the_admin_port_from_the_probes(service: Service) -> None:
    service.admin.state.limits = Limits(connections=40)
    for _ in range(40):
        await (await service.connect(port=service.admin.port)).ask("GET", "/status", authorization=SHOP)
    assert (await (await service.connect(port=service.admin.port)).ask("GET", "/livez")).status == 200


async def test_a_connection_without_credentials_ends_soon() -> None:
    async with serving(policy=POLICY, limits=Limits(authentication_timeout_seconds=0.05)) as service:
        assert await (await service.connect()).ended() == b""


async def test_the_cache_of_credentials_is_bounded(service: Service) -> None:
    guard = service.server.state.handler.guard
    for number in range(MAX_CACHED_CREDENTIALS + 10):
        guard._authenticate(b"Basic " + base64.b64encode(f"{number}:{token_of('shop')}".encode()))
    assert len(guard._cache) == MAX_CACHED_CREDENTIALS


# --- browsers ---


async def test_a_listed_page_gets_a_preflight_without_credentials(service: Service) -> None:
    reply = await service.ask("OPTIONS", KEY, origin=PAGE, access_control_request_method="PUT")
    assert (reply.status, reply.header("access-control-allow-origin")) == (204, PAGE)
    assert reply.header("access-control-allow-methods") == "DELETE, GET, HEAD, PUT"
    assert "Authorization" in str(reply.header("access-control-allow-headers"))
    assert (reply.header("connection"), reply.header("slkv-token")) == ("close", None)


async def test_a_preflight_gets_no_memory_for_a_body(service: Service) -> None:
    reply = await service.ask("OPTIONS", KEY, body=b"1", origin=PAGE, access_control_request_method="PUT")
    assert reply.problem == "value-too-large"


async def test_a_listed_page_can_read_values_and_errors(service: Service) -> None:
    client = await connect_warm(service)
    for authorization, status in ((SHOP, 200), (SHOP, 200), (BLOG, 403), ("Bearer wrong", 401)):
        reply = await client.ask("GET", KEY, origin=PAGE, authorization=authorization)
        assert (reply.status, reply.header("access-control-allow-origin")) == (status, PAGE)
        assert "SLKV-Token" in str(reply.header("access-control-expose-headers"))


@pytest.mark.parametrize("origin", [PAGE + ".evil.example", "http://app.example", "null", ""])
async def test_another_page_is_refused_even_with_credentials(service: Service, origin: str) -> None:
    for method in ("GET", "OPTIONS"):
        reply = await service.ask(method, KEY, origin=origin, authorization=SHOP, access_control_request_method="GET")
        assert (reply.status, reply.header("access-control-allow-origin")) == (403, None)


async def test_no_page_may_send_an_admin_command(service: Service) -> None:
    admin = await service.connect(port=service.admin.port)
    assert (await admin.ask("POST", "/leader/transfer", origin=PAGE, authorization=ADMIN)).status == 403


# --- audit log ---


async def test_refusals_and_commands_are_logged_without_secrets(
    service: Service, caplog: pytest.LogCaptureFixture
) -> None:
    await service.ask("GET", KEY, authorization=SHOP)
    await service.ask("GET", "/v1/kv/s3cret?token=s3cret", authorization="Bearer s3cret")
    await service.ask("PUT", KEY, body=b"s3cret", authorization=BLOG)
    admin = await service.connect(port=service.admin.port)
    await admin.ask("POST", "/leader/transfer?token=s3cret", authorization=ADMIN)
    await admin.ask("POST", "/leader/transfer?to=r2", authorization=ADMIN)
    lines = [vars(record) for record in caplog.records if record.name == "audit"]
    assert [
        [line.get(name) for name in ("user", "method", "endpoint", "key", "reason", "query")] for line in lines
    ] == [
        ["", "GET", "/v1/kv/{key}", "", "invalid-credentials", None],
        ["blog", "PUT", "/v1/kv/{key}", "shop/a", "forbidden", None],
        ["admin", "POST", "/leader/transfer", None, None, "to=r2"],
    ]
    assert {line["client"] for line in lines} == {"127.0.0.1"}
    assert "s3cret" not in str(lines)


async def test_a_flood_of_refusals_is_counted_and_hides_no_other_reason(
    service: Service, caplog: pytest.LogCaptureFixture
) -> None:
    audit, began = service.server.state.handler.guard.audit, time.monotonic()
    for _ in range(100):
        await service.ask("GET", KEY)
    await service.ask("GET", KEY, authorization=BLOG)
    *flood, last = [vars(record) for record in caplog.records if record.name == "audit"]
    assert len(flood) <= LINES_PER_SECOND * (1 + time.monotonic() - began)
    assert len(flood) + audit.dropped_lines == audit.refusals[DenialReason.NO_CREDENTIALS] == 100
    assert last["user"] == "blog"

"""A key that the caller may not read is neither shown nor counted: in transactions, watches, the past and leases."""

import time
from typing import Any

import pytest
import pytest_asyncio

from tests.integration.http.watch_stream import changes_of, open_watch
from tests.support.replica.access import Issuer, bearer, build_policy, build_user
from tests.support.replica.http import Client, Service, request

pytestmark = pytest.mark.asyncio

ISSUER = Issuer()
PAGE = "https://app.example"
RULES = [
    {"prefix": "shop/", "actions": ["read", "write"]},
    {"prefix": "flags/", "actions": ["read"]},
    {"prefix": "inbox/", "actions": ["write"]},
]
OTHERS = (build_user("all-keys", "read", "write"), build_user("admin", "admin"))
SHOP, ALL_KEYS, ADMIN = bearer("shop"), bearer("all-keys"), bearer("admin")
KEYS = ["flags/a", "inbox/a", "shop", "shop/a", "shop0"]
READABLE = ["flags/a", "shop/a"]


def set_rules(service: Service, rules: list[dict[str, Any]] | None) -> None:
    """Give the user `shop` these rules. None removes the user."""
    shop = [] if rules is None else [build_user("shop", rules=rules)]
    service.set_policy(build_policy(*OTHERS, *shop, serviceAccountIssuer=ISSUER.document, corsOrigins=[PAGE]))


async def write_keys(client: Client, keys: list[str]) -> None:
    reply = await client.transact({"then": [{"put": key, "value": "1"} for key in keys]}, authorization=ADMIN)
    assert reply.status == 200


@pytest_asyncio.fixture(autouse=True)
async def _with_users_and_keys(leader: Service, client: Client) -> None:
    set_rules(leader, RULES)
    await write_keys(client, KEYS)


# --- transactions ---


async def test_one_forbidden_part_refuses_the_whole_transaction(client: Client) -> None:
    allowed = {"delete": "shop/a"}
    operations: list[dict[str, Any]] = [{"get": "inbox/a"}, {"get": "inbox/missing"}, {"getBase64": "c2hvcDA="}]
    operations += [{"put": "flags/a", "value": "2"}, {"delete": "flags/a"}, {"delete": "flags/", "prefix": True}]
    operations += [{name: prefix, "prefix": True} for name in ("get", "delete") for prefix in ("", "shop0")]
    operations += [{"get": "shop", "prefix": True}]
    forbidden = [{branch: [allowed, operation]} for branch in ("then", "else") for operation in operations]
    forbidden += [{"if": [{"key": key, "exists": True}], "else": [allowed]} for key in ("inbox/a", "inbox/missing")]
    for transaction in forbidden:
        reply = await client.transact(transaction, authorization=SHOP)
        assert (reply.problem, reply.header("slkv-token")) == ("forbidden", None), transaction
    assert list(await client.values(authorization=ADMIN)) == KEYS


async def test_a_deletion_counts_only_for_a_reader(client: Client) -> None:
    operations = [
        {"delete": "inbox/missing"},
        {"delete": "inbox/", "prefix": True},
        {"delete": "shop/", "prefix": True},
    ]
    reply = await client.transact({"if": [{"key": "flags/a", "value": "1"}], "then": operations}, authorization=SHOP)
    assert reply.json["results"] == [{}, {}, {"deleted": 1}]


async def test_a_refused_transaction_is_in_the_audit_log(client: Client, caplog: pytest.LogCaptureFixture) -> None:
    await client.transact({"then": [{"put": "flags/a", "value": "s3cret"}]}, authorization=SHOP)
    (line,) = [vars(record) for record in caplog.records if record.name == "audit"]
    assert (line["user"], line["endpoint"], line["reason"]) == ("shop", "/v1/txn", "forbidden")
    assert "s3cret" not in str(line)


# --- watches and the past ---


async def test_watches_of_one_range_show_each_caller_its_own_keys(leader: Service, client: Client) -> None:
    admin, shop = [await open_watch(await leader.connect(), "from=1", authorization=user) for user in (ADMIN, SHOP)]
    await write_keys(client, ["inbox/a"])
    await write_keys(client, KEYS)
    assert len(changes_of(await admin.transactions(until=4))) == 11
    lines = await shop.transactions(until=4)
    assert changes_of(lines) == [(revision, key, "1") for revision in (2, 4) for key in READABLE]
    for key in ("inbox/a", "inbox/missing"):
        assert (await client.ask("GET", f"/v1/watch?key={key}", authorization=SHOP)).problem == "forbidden"


async def test_the_past_has_only_readable_keys(client: Client) -> None:
    cursor = (await client.ask("GET", "/v1/kv?limit=1", authorization=ADMIN)).json["cursor"]
    await client.transact({"then": [{"delete": "", "prefix": True}]}, authorization=ADMIN)
    for query, keys in (("revision=2&limit=2", READABLE), (f"cursor={cursor}&limit=1", READABLE[1:])):
        page = (await client.ask("GET", f"/v1/kv?{query}", authorization=SHOP)).json
        assert ([item["key"] for item in page["items"]], page.get("cursor")) == (keys, None)
    assert (await client.ask("GET", "/v1/kv/inbox/a?revision=2", authorization=SHOP)).problem == "forbidden"


async def test_pages_and_watches_name_the_readable_part_of_their_range(leader: Service, client: Client) -> None:
    async def read_filter(query: str) -> str | None:
        return (await client.ask("GET", f"/v1/kv?{query}", authorization=SHOP)).header("slkv-filter")

    cursor = (await client.ask("GET", "/v1/kv?limit=1", authorization=SHOP)).json["cursor"]
    watch = await open_watch(await leader.connect(), authorization=SHOP)
    all_keys, shop = await read_filter(""), await read_filter("prefix=shop")
    assert all_keys == await read_filter(f"cursor={cursor}") == watch.head.header("slkv-filter")
    assert await read_filter("prefix=shop/") is None
    set_rules(leader, RULES[:1])
    assert await read_filter("") not in (all_keys, None)
    assert await read_filter("prefix=shop") == shop


@pytest.mark.parametrize(
    ("query", "rules", "slug"),
    [
        ("key=shop/a", RULES[1:], "forbidden"),
        ("", RULES[1:], "forbidden"),
        ("", [{"prefix": "", "actions": ["read"]}], "forbidden"),
        ("", None, "unauthenticated"),
    ],
    ids=["key revoked", "range narrowed", "range widened", "user removed"],
)
async def test_new_rules_end_a_watch_before_its_next_event(
    leader: Service, client: Client, query: str, rules: list[dict[str, Any]] | None, slug: str
) -> None:
    watch = await open_watch(await leader.connect(), query, authorization=SHOP)
    set_rules(leader, rules)
    await write_keys(client, KEYS)
    assert await watch.rest() == ([], slug)


async def test_new_rules_end_a_quiet_watch_and_spare_other_ranges(leader: Service, client: Client) -> None:
    shop, flags = [
        await open_watch(await leader.connect(), f"prefix={prefix}&progress=1s", authorization=SHOP)
        for prefix in ("shop/", "flags/")
    ]
    set_rules(leader, RULES[1:])
    assert await shop.rest() == ([], "forbidden")
    await write_keys(client, KEYS)
    assert changes_of(await flags.transactions(until=3)) == [(3, "flags/a", "1")]


async def test_closing_an_open_store_ends_its_watches(leader: Service, client: Client) -> None:
    leader.set_policy(build_policy(open=True))
    watch = await open_watch(await leader.connect())
    set_rules(leader, RULES)
    await write_keys(client, KEYS)
    assert await watch.rest() == ([], "unauthenticated")


async def begin_poll(service: Service, authorization: str) -> Client:
    """Return a connection on which the server has read a long poll."""
    client = await service.connect()
    poll = request("GET", "/v1/kv/shop/a?wait=5m", if_none_match='"2"', authorization=authorization)
    await client.send(request("GET", "/v1/kv/shop/a", authorization=authorization) + poll)
    assert (await client.reply()).status == 200
    return client


async def test_new_rules_end_long_polls_at_once(leader: Service) -> None:
    poll, allowed = await begin_poll(leader, SHOP), await begin_poll(leader, ADMIN)
    set_rules(leader, RULES[1:])
    assert (await allowed.reply()).status == 304
    reply = await poll.reply()
    assert (reply.problem, reply.header("etag"), reply.header("slkv-token")) == ("forbidden", None, None)


async def test_a_token_expires_during_a_watch_and_a_long_poll(leader: Service, client: Client, replace_clocks) -> None:
    authorization, later = ISSUER.bearer("shop"), time.time() + 7200
    watch = await open_watch(await leader.connect(), authorization=authorization)
    poll = await begin_poll(leader, authorization)
    replace_clocks(unix_seconds=lambda: later)
    leader.server.state.clock.tick()
    await write_keys(client, KEYS)
    assert await watch.rest() == ([], "unauthenticated")
    assert (await poll.reply()).problem == "unauthenticated"


async def test_the_events_of_a_watch_do_not_count_as_requests(leader: Service, client: Client) -> None:
    leader.set_policy(build_policy(*OTHERS, build_user("shop", "read", limits={"requestsPerSecond": 1})))
    watch = await open_watch(await leader.connect(), authorization=SHOP)
    for revision in range(3, 8):
        await write_keys(client, ["a"])
        assert len(await watch.transactions(until=revision)) == 1


async def test_a_listed_page_can_watch_and_resume(leader: Service) -> None:
    watch = await open_watch(await leader.connect(), origin=PAGE, authorization=SHOP)
    assert watch.head.header("access-control-allow-origin") == PAGE
    assert "SLKV-Lease" in str(watch.head.header("access-control-expose-headers"))
    preflight = await leader.ask("OPTIONS", "/v1/watch", origin=PAGE, access_control_request_method="GET")
    assert "Last-Event-ID" in str(preflight.header("access-control-allow-headers"))


# --- leases ---


async def test_the_lease_of_another_user_looks_like_an_unknown_one(client: Client) -> None:
    lease, unknown = await client.grant(60, authorization=SHOP), "694d2f0c8a1b3e57"
    for method, target in (
        ("GET", "/v1/leases/{}"),
        ("POST", "/v1/leases/{}/keepalive"),
        ("PUT", "/v1/kv/b?lease={}"),
        ("DELETE", "/v1/leases/{}"),
    ):
        hidden, missing = [
            await client.ask(method, target.format(each), authorization=ALL_KEYS) for each in (lease, unknown)
        ]
        assert hidden.problem == "lease-not-found"
        assert hidden.body.replace(lease.encode(), unknown.encode()) == missing.body
        assert (await client.ask(method, target.format(lease), authorization=ADMIN)).status in (200, 204)


async def test_a_list_of_leases_does_not_count_those_of_other_users(client: Client) -> None:
    own = await client.grant(60, authorization=SHOP)
    for _ in range(10):
        await client.grant(60, authorization=ALL_KEYS)
    page = await client.ask("GET", "/v1/leases?limit=1", authorization=SHOP)
    assert page.json == {"leases": [{"id": own, "ttl": 60}]}
    assert len((await client.ask("GET", "/v1/leases", authorization=ADMIN)).json["leases"]) == 11


async def test_a_lease_lists_only_readable_keys(client: Client) -> None:
    lease = await client.grant(60, authorization=SHOP)
    for key in ("inbox/b", "shop/b"):
        assert (await client.ask("PUT", f"/v1/kv/{key}?lease={lease}", body=b"1", authorization=SHOP)).status == 204
    assert (await client.ask("GET", f"/v1/leases/{lease}", authorization=SHOP)).json["keys"] == [{"key": "shop/b"}]


async def test_equal_idempotency_keys_of_two_users_grant_two_leases(client: Client) -> None:
    leases = {await client.grant(60, authorization=user, idempotency_key="same") for user in (SHOP, ALL_KEYS)}
    assert len(leases) == 2

"""`POST /v1/txn` at a leader: conditions, operations, bad input, limits and repetitions."""

import asyncio
from typing import Any

import orjson
import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.log.memory import Fault
from tests.support.replica.http import Client, Service, request, serving

pytestmark = pytest.mark.asyncio

MARKER = {"put": "marker", "value": "written"}
LEASE = "694d2f0c8a1b3e57"


def puts(*keys: str, value: str = "1") -> list[dict[str, str]]:
    return [{"put": key, "value": value} for key in keys]


async def fill(client: Client, keys: list[str], *, value: str = "1") -> None:
    for first in range(0, len(keys), 128):
        assert (await client.transact({"then": puts(*keys[first : first + 128], value=value)})).status == 200


async def assert_refused(client: Client, transaction: dict[str, Any], slug: str) -> None:
    """Check that the transaction gets this problem, and takes no revision."""
    before = (await client.transact({})).json["revision"]
    assert (await client.transact(transaction)).problem == slug
    after = await client.transact({"then": [{"get": "marker"}]})
    assert after.json == {"succeeded": True, "revision": before, "results": [{"items": []}]}


async def test_operations_run_in_order_at_one_revision(client: Client) -> None:
    await fill(client, ["old/1", "old/2", "old0"])
    everything = {"get": "", "prefix": True}
    operations = [{"get": "a"}, *puts("a"), {"delete": "old/", "prefix": True}, {"delete": "missing"}, everything]
    reply = await client.transact({"if": [{"key": "a", "exists": False}], "then": operations})
    items = [{"key": "a", "value": "1", "version": 3}, {"key": "old0", "value": "1", "version": 2}]
    results = [{"items": []}, {"version": 3}, {"deleted": 2}, {"deleted": 0}, {"items": items}]
    assert reply.json == {"succeeded": True, "revision": 3, "results": results}
    assert (reply.revision, reply.header("content-type")) == (3, "application/json")
    assert await client.values() == {"a": "1", "old0": "1"}


async def test_each_fact_of_a_condition_must_hold(client: Client) -> None:
    await client.transact({"then": puts("a") + puts("empty", value="")})
    holding: list[dict[str, Any]] = [
        {"key": "a", "version": 2, "exists": True, "value": "1"},
        {"keyBase64": "YQ==", "valueBase64": "MQ=="},
        {"key": "empty", "value": ""},
        {"key": "missing", "exists": False},
    ]
    failing: list[dict[str, Any]] = [
        {"key": "a", "version": 1},
        {"key": "a", "version": 3},
        {"key": "a", "exists": False},
        {"key": "a", "version": 2, "value": "2"},
        {"key": "a", "value": ""},
        {"key": "a", "lease": LEASE},
        {"key": "empty", "exists": False},
        {"key": "missing", "value": ""},
        {"key": "missing", "exists": True},
        {"key": "missing", "exists": False, "version": 2},
    ]
    assert (await client.transact({"if": holding})).json["succeeded"]
    for condition in failing:
        await assert_refused(client, {"if": [*holding, condition], "then": [MARKER]}, "precondition-failed")


async def test_a_failed_condition_runs_only_the_else_branch(client: Client) -> None:
    transaction = {"if": [{"key": "a", "exists": True}], "then": [MARKER]}
    empty = await client.transact({**transaction, "else": []})
    assert empty.json == {"succeeded": False, "revision": 1, "results": []}
    written = await client.transact({**transaction, "else": puts("a")})
    assert written.json == {"succeeded": False, "revision": 2, "results": [{"version": 2}]}
    assert await client.values() == {"a": "1"}


async def test_a_request_that_changes_no_key_takes_no_revision(client: Client) -> None:
    await fill(client, ["a"])
    deleted = await client.ask("DELETE", "/v1/kv/missing")
    assert (deleted.status, deleted.header("etag"), deleted.revision) == (204, '"2"', 2)
    assert (await client.transact({"then": [{"delete": "b", "prefix": True}]})).json["revision"] == 2
    assert (await client.ask("PUT", "/v1/kv/missing", body=b"1", if_match='"0"')).status == 412
    assert (await client.ask("PUT", "/v1/kv/a", body=b"1")).header("etag") == '"3"'


async def test_bytes_that_are_no_text_travel_in_base64(client: Client) -> None:
    operations = [{"putBase64": "//8=", "valueBase64": "/wA="}, {"getBase64": "/w==", "prefix": True}]
    reply = await client.transact({"then": operations})
    assert reply.json["results"][1] == {"items": [{"keyBase64": "//8=", "valueBase64": "/wA=", "version": 2}]}
    assert (await client.ask("GET", "/v1/kv/%FF%FF?consistency=linearizable")).body == b"\xff\0"
    assert (await client.transact({"then": [{"deleteBase64": "//8="}]})).json["results"] == [{"deleted": 1}]


async def test_the_empty_prefix_does_not_reach_the_records_of_the_store(client: Client) -> None:
    lease = await client.grant(60)
    await fill(client, ["a"])
    reply = await client.transact({"then": [{"delete": "", "prefix": True}, {"get": "", "prefix": True}]})
    assert reply.json["results"] == [{"deleted": 1}, {"items": []}]
    assert (await client.ask("GET", f"/v1/leases/{lease}")).status == 200


async def test_concurrent_increments_are_serialized(leader: Service, client: Client) -> None:
    await client.transact({"then": puts("a", "b", value="0")})

    async def increment(own: Client) -> int:
        seen = "0"
        while True:
            then = puts("a", "b", value=str(int(seen) + 1))
            reply = await own.transact({"if": [{"key": "a", "value": seen}], "then": then, "else": [{"get": "b"}]})
            if reply.json["succeeded"]:
                return reply.revision
            seen = reply.json["results"][0]["items"][0]["value"]

    revisions = await asyncio.gather(*[increment(await leader.connect()) for _ in range(20)])
    assert sorted(revisions) == list(range(3, 23))
    assert await client.values() == {"a": "20", "b": "20"}


async def test_pipelined_writes_and_transactions_keep_their_order(client: Client) -> None:
    swap = orjson.dumps({"if": [{"key": "a", "value": "1"}], "then": puts("a", value="2")})
    first, last = request("PUT", "/v1/kv/a", body=b"1"), request("PUT", "/v1/kv/a", body=b"3")
    await client.send(first + request("POST", "/v1/txn", body=swap) + last)
    replies = [await client.reply() for _ in range(3)]
    assert [(reply.status, reply.revision) for reply in replies] == [(204, 2), (200, 3), (204, 4)]


# --- bad input ---


async def test_the_later_of_two_versions_is_the_condition(client: Client) -> None:
    version = int((await client.ask("PUT", "/v1/kv/a", body=b"1")).header("etag").strip('"'))
    body = b'{"if":[{"key":"a","version":%d,"version":%d}],"then":[{"delete":"a"}]}'
    assert (await client.ask("POST", "/v1/txn", body=body % (version, version + 1))).status == 412
    assert (await client.ask("POST", "/v1/txn", body=body % (version + 1, version))).status == 200


async def test_a_body_that_is_no_transaction_is_refused(client: Client) -> None:
    bodies = [b"", b"{", b"[]", b"null", b"1", b"{}{}", b"\xff", b"[" * 100_000, b'{"then":' + b"[" * 100_000]
    bodies += [b'{"when":[]}', b'{"if":{}}', b'{"then":null}', b'{"else":null}', b'{"else":"a"}', b'{"then":[[]]}']
    bodies += [b'{"then":[{"get":"\\ud800"}]}', b'{"then":[{"get":"\xff"}]}', b'{"\xff":1}']
    bodies += [b'{"if":[{"key":"a","exists":true}],"if":[]}', b'{"then":[{"delete":"a\\\\","\\u0064elete":"\\""}]}']
    bodies += [b'{"then":[{"get":"a"}],"then":[{"get":"b"}]}']
    bodies += [b'{"then":[%b],"then":[{"get":"a"}]}' % b",".join([b'{"get":"a"}'] * 5000)]
    for body in bodies:
        assert (await client.ask("POST", "/v1/txn", body=body)).problem == "bad-request", body[:40]
    assert (await client.ask("POST", "/v1/txn?ttl=5", body=b"{}")).problem == "bad-request"
    assert (await client.ask("GET", "/v1/txn")).header("allow") == "POST"
    for field in ("If-Match", "If-None-Match", "If-Unmodified-Since"):
        assert (await client.ask("POST", "/v1/txn", body=b"{}", **{field: "*"})).problem == "conditions-unsupported"


async def test_an_invalid_condition_is_refused(client: Client) -> None:
    facts: list[dict[str, Any]] = [{}, {"exists": 1}, {"exists": None}, {"value": 1}, {"valueBase64": "*"}]
    facts += [{"version": version} for version in (0, -1, 1.5, "1", True, 2**64 - 1)]
    facts += [{"lease": lease} for lease in ("", "1", "g" * 16, "0x" + "1" * 14, "-" + "1" * 15, LEASE + "0", 1)]
    facts += [{"exists": True, name: value} for name, value in (("prefix", True), ("keyBase64", "YQ=="))]
    facts += [{"value": "a", "valueBase64": "YQ=="}]
    for condition in [{"exists": True}, *({"key": "a", **fact} for fact in facts)]:
        assert (await client.transact({"if": [condition], "else": [MARKER]})).status == 400, condition
    assert await client.values() == {}


@pytest.mark.parametrize("branch", ["then", "else"])
async def test_an_invalid_operation_is_refused_even_if_it_would_not_run(client: Client, branch: str) -> None:
    extras: list[dict[str, Any]] = [{"ttl": ttl} for ttl in (0, 1, -5, 2.5, "60", True, 31_536_001)]
    extras += [{"prefix": True}, {"get": "b"}, {"ttl": 5, "lease": LEASE}, {"lease": "x"}, {"value": None}, {"x": 1}]
    operations: list[dict[str, Any]] = [{"put": "a", "value": "1", **extra} for extra in extras]
    operations += [{}, {"put": "a"}, {"value": "1"}, {"get": 1}, {"get": "a", "delete": "a"}, {"get": "a", "ttl": 5}]
    operations += [{"delete": "a", "value": "1"}, {"delete": "a", "prefix": "yes"}, {"getBase64": "Y"}]
    operations += [{"get": ""}, {"delete": ""}, {"delete": "\0S"}, {"getBase64": "AFM="}, *puts("", "\0S", "k" * 4097)]
    for operation in operations:
        reply = await client.transact({"then": [MARKER], branch: [MARKER, operation]})
        assert reply.status in (400, 414), operation
    assert await client.values() == {}


async def test_a_branch_may_not_write_a_key_twice(client: Client) -> None:
    below = {"delete": "a/", "prefix": True}
    for operations in (
        puts("a", "a"),
        [*puts("a"), {"putBase64": "YQ==", "value": "2"}],
        [*puts("a"), {"delete": "a"}],
        [{"delete": "a"}, *puts("a")],
        [below, *puts("a/1")],
        [*puts("a/"), below],
    ):
        await assert_refused(client, {"then": [MARKER, *operations]}, "bad-request")
    assert (await client.transact({"then": [below, *puts("a", "a0")], "else": puts("a")})).status == 200


async def test_overlapping_deletions_count_each_key_once(client: Client) -> None:
    await fill(client, ["a/1", "a/b/1"])
    reply = await client.transact({"then": [{"delete": "a/b/", "prefix": True}, {"delete": "a/", "prefix": True}]})
    assert reply.json["results"] == [{"deleted": 1}, {"deleted": 1}]


@pytest.mark.parametrize("mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
async def test_transactions_and_leases_need_a_leader(mode: WriteMode) -> None:
    async with serving(write_mode=mode) as service:
        for method, target in (
            ("POST", "/v1/txn"),
            ("PUT", "/v1/kv/a?ttl=60"),
            ("PUT", f"/v1/kv/a?lease={LEASE}"),
            ("POST", "/v1/leases?ttl=60"),
            ("POST", f"/v1/leases/{LEASE}/keepalive"),
            ("DELETE", f"/v1/leases/{LEASE}"),
            ("GET", f"/v1/leases/{LEASE}"),
        ):
            reply = await service.ask(method, target, body=b"{}" if target == "/v1/txn" else None)
            assert reply.problem == "conditions-unsupported"
        assert len(service.replica.store) == 0


# --- limits ---


async def test_each_list_takes_128_entries(client: Client) -> None:
    conditions = [{"key": f"k{number}", "exists": False} for number in range(129)]
    operations = puts(*(f"k{number}" for number in range(129)))
    largest = {"if": conditions[:128], "then": operations[:128], "else": operations[:128]}
    for name, entries in (("if", conditions), ("then", operations), ("else", operations)):
        await assert_refused(client, {**largest, name: entries}, "transaction-too-large")
    assert (await client.transact(largest)).json["results"] == [{"version": 2}] * 128


async def test_a_long_list_is_refused_before_its_entries_are_checked(client: Client) -> None:
    await assert_refused(client, {"then": [{}] * 129}, "transaction-too-large")


async def test_a_large_body_is_refused_before_it_is_sent(client: Client) -> None:
    reply = await client.ask("POST", "/v1/txn", content_length=str(2**20 + 1), expect="100-continue")
    assert reply.problem == "value-too-large"


async def test_a_transaction_reads_at_most_a_thousand_keys(client: Client) -> None:
    await fill(client, [f"k/{number}" for number in range(1000)])
    read = {"get": "k/", "prefix": True}
    assert len((await client.transact({"then": [read]})).json["results"][0]["items"]) == 1000
    await assert_refused(client, {"then": [MARKER, read, {"get": "k/1"}]}, "transaction-too-large")


async def test_a_transaction_reads_at_most_two_mebibytes(client: Client) -> None:
    await fill(client, ["large"], value="x" * 800_000)
    assert (await client.transact({"then": [{"get": "large"}] * 2})).status == 200
    await assert_refused(client, {"then": [MARKER, *[{"get": "large"}] * 3]}, "transaction-too-large")


async def test_a_deletion_that_exceeds_one_batch_deletes_nothing(client: Client) -> None:
    await fill(client, [f"k/{number:04000}" for number in range(600)])
    await assert_refused(client, {"then": [MARKER, {"delete": "k/", "prefix": True}]}, "transaction-too-large")
    smaller = await client.transact({"then": [{"delete": "k/" + "0" * 3998, "prefix": True}]})
    assert smaller.json["results"] == [{"deleted": 100}]


async def test_a_full_store_refuses_all_of_a_transaction_that_grows_it(leader: Service, client: Client) -> None:
    await fill(client, ["old-key"], value="old-value")
    await client.values()
    leader.replica.store.max_bytes = leader.replica.store.size_bytes
    await assert_refused(client, {"then": [{"delete": "old-key"}, MARKER, *puts("b")]}, "store-full")
    assert (await client.transact({"then": [MARKER, {"delete": "old-key"}]})).status == 200


async def test_an_unknown_lease_refuses_all_of_a_transaction(client: Client) -> None:
    await assert_refused(client, {"then": [MARKER, {"put": "a", "value": "1", "lease": LEASE}]}, "lease-not-found")


# --- repetitions ---


@pytest.mark.parametrize(
    ("transaction", "status"),
    [
        ({"if": [{"key": "a", "exists": False}], "then": [*puts("b"), {"get": "b"}]}, 200),
        ({"if": [{"key": "a", "exists": True}], "then": [MARKER], "else": puts("b")}, 200),
        ({"if": [{"key": "a", "exists": True}], "then": [MARKER]}, 412),
        ({"then": [{"delete": "a"}]}, 200),
    ],
    ids=["then", "else", "failed", "no change"],
)
async def test_a_repetition_gets_the_first_outcome(client: Client, transaction: dict[str, Any], status: int) -> None:
    first = await client.transact(transaction, idempotency_key="once")
    await fill(client, ["a", "b"], value="later")
    again = await client.transact(transaction, idempotency_key="once")
    assert (first.status, first.header("idempotency-replayed")) == (status, None)
    assert (again.status, again.header("idempotency-replayed")) == (status, "true")
    if status == 200:
        assert again.json == {**first.json, "results": []}
    assert await client.values() == {"a": "later", "b": "later"}


async def test_a_repeated_412_has_no_version(client: Client) -> None:
    await fill(client, ["a"])
    headers = {"if_none_match": "*", "idempotency_key": "once"}
    assert (await client.ask("PUT", "/v1/kv/a", body=b"2", **headers)).header("etag") == '"2"'
    await client.ask("DELETE", "/v1/kv/a")
    again = await client.ask("PUT", "/v1/kv/a", body=b"2", **headers)
    assert (again.status, again.header("idempotency-replayed"), again.header("etag")) == (412, "true", None)


async def test_an_idempotency_key_names_the_whole_transaction(client: Client) -> None:
    transaction = {"then": puts("ab", value="c")}
    await client.transact(transaction, idempotency_key="once")
    others: list[dict[str, Any]] = [
        {"then": puts("a", value="bc")},
        {"else": puts("ab", value="c")},
        {"then": [{"put": "ab", "value": "c", "ttl": 60}]},
        {**transaction, "if": [{"key": "x", "exists": False}]},
        {**transaction, "else": [{"get": "x"}]},
    ]
    for other in others:
        assert (await client.transact(other, idempotency_key="once")).problem == "idempotency-key-reused", other


async def test_a_refusal_is_not_remembered(leader: Service, client: Client) -> None:
    limit, leader.replica.store.max_bytes = leader.replica.store.max_bytes, 1
    assert (await client.transact({"then": [MARKER]}, idempotency_key="once")).problem == "store-full"
    leader.replica.store.max_bytes = limit
    reply = await client.transact({"then": [MARKER]}, idempotency_key="once")
    assert (reply.status, reply.header("idempotency-replayed")) == (200, None)


async def test_a_transaction_that_the_log_refuses_is_never_shown(leader: Service, client: Client) -> None:
    leader.broker.fault = Fault.WRITE_REFUSED
    assert (await client.transact({"then": [MARKER, {"get": "marker"}]})).status == 503
    assert (await client.ask("GET", "/v1/kv")).json == {"revision": 1, "items": []}

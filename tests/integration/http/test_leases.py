"""Leases at a leader: grant, keepalive, revocation and expiry."""

import asyncio
from unittest.mock import ANY

import pytest

from sharedlogkv_replica.aio import clock
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.support.replica.http import Client, Service

pytestmark = pytest.mark.asyncio

UNKNOWN = "694d2f0c8a1b3e57"
TTL_SECONDS = 2


async def keys_of(client: Client, lease: str) -> list[str] | None:
    """Return the keys of a lease; None if it has ended."""
    reply = await client.ask("GET", f"/v1/leases/{lease}")
    return None if reply.status == 404 else [item["key"] for item in reply.json["keys"]]


async def test_a_lease_without_keys_takes_no_revision(client: Client) -> None:
    granted = await client.ask("POST", "/v1/leases?ttl=60")
    lease, path = granted.header("slkv-lease"), str(granted.header("location"))
    assert (granted.status, granted.json, path) == (201, {"id": lease, "ttl": 60}, f"/v1/leases/{lease}")
    assert (await client.ask("POST", f"{path}/keepalive")).json == granted.json
    state = (await client.ask("GET", path)).json
    assert 30 < state.pop("remainingSeconds") <= 60
    assert state == {**granted.json, "keys": []}
    assert (await client.ask("DELETE", path)).status == 204
    assert (await client.ask("PUT", "/v1/kv/a", body=b"1")).revision == 2


async def test_reads_name_the_lease_of_a_key(client: Client) -> None:
    lease = (await client.ask("PUT", "/v1/kv/a?ttl=60", body=b"1")).header("slkv-lease")
    assert lease is not None
    for query in ("?consistency=linearizable", "", "", "?revision=2"):  # a repeated plain GET may take the fast path
        reply = await client.ask("GET", f"/v1/kv/a{query}")
        assert (reply.header("slkv-lease"), reply.header("etag")) == (lease, '"2"')
    item = {"key": "a", "value": "1", "version": 2, "lease": lease}
    assert (await client.ask("GET", "/v1/kv")).json["items"] == [{**item, "time": ANY}]
    read = await client.transact({"if": [{"key": "a", "lease": lease}], "then": [{"get": "a"}]})
    assert read.json["results"] == [{"items": [item]}]


async def test_a_revocation_deletes_only_the_keys_that_the_lease_has_now(leader: Service, client: Client) -> None:
    lease, other = await client.grant(60), await client.grant(60)
    keys = ("a", "b", "deleted", "detached", "moved")
    await client.transact({"then": [{"put": key, "value": "1", "lease": lease} for key in keys]})
    await client.ask("DELETE", "/v1/kv/deleted")
    await client.ask("PUT", "/v1/kv/detached", body=b"2")
    await client.ask("PUT", f"/v1/kv/moved?lease={other}", body=b"2")
    assert await keys_of(client, lease) == ["a", "b"]
    watch = await open_watch(await leader.connect(), "from=5")
    assert (await client.ask("DELETE", f"/v1/leases/{lease}")).revision == 6
    assert sorted(changes_of(await watch.transactions(until=6))) == [(6, "a", None), (6, "b", None)]
    assert await client.values() == {"detached": "2", "moved": "2"}


async def test_only_the_lease_of_a_ttl_ends_with_its_last_key(client: Client) -> None:
    implicit = str((await client.ask("PUT", "/v1/kv/a?ttl=60", body=b"1")).header("slkv-lease"))
    explicit = await client.grant(60)
    for key, lease in (("a", implicit), ("b", implicit), ("c", explicit)):
        assert (await client.ask("PUT", f"/v1/kv/{key}?lease={lease}", body=b"2")).header("slkv-lease") == lease
    await client.transact({"then": [{"delete": "a"}, {"delete": "c"}]})
    assert (await keys_of(client, implicit), await keys_of(client, explicit)) == (["b"], [])
    await client.transact({"then": [{"delete": "b"}, {"put": "d", "value": "1", "lease": implicit}]})
    assert await keys_of(client, implicit) == ["d"]
    await client.ask("PUT", "/v1/kv/d", body=b"3")
    assert await keys_of(client, implicit) is None


async def test_renewed_and_failed_puts_leave_no_lease_behind(client: Client) -> None:
    leases = [(await client.ask("PUT", "/v1/kv/a?ttl=60", body=b"1")).header("slkv-lease") for _ in range(3)]
    assert (await client.ask("PUT", "/v1/kv/a?ttl=60", body=b"1", if_none_match="*")).status == 412
    assert (await client.ask("GET", "/v1/leases")).json == {"leases": [{"id": leases[-1], "ttl": 60}]}


async def test_each_ttl_of_a_transaction_is_kept(client: Client) -> None:
    reply = await client.transact({"then": [{"put": f"k{ttl}", "value": "1", "ttl": ttl} for ttl in (60, 90)]})
    states = [(await client.ask("GET", f"/v1/leases/{result['lease']}")).json for result in reply.json["results"]]
    assert [(state["ttl"], state["keys"]) for state in states] == [(60, [{"key": "k60"}]), (90, [{"key": "k90"}])]


@pytest.mark.idle_time
async def test_keys_expire_together_one_ttl_after_the_last_keepalive(leader: Service, client: Client) -> None:
    watch = await open_watch(await leader.connect(), "from=2")
    lease = await client.grant(TTL_SECONDS)
    written = await client.transact({"then": [{"put": key, "value": "1", "lease": lease} for key in "ab"]})
    assert written.status == 200
    confirmed_at = began_at = clock.monotonic()
    while confirmed_at < began_at + 0.5:
        await asyncio.sleep(0.05)
        confirmed_at = clock.monotonic()
        assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive")).status == 200
    assert sorted(changes_of(await watch.transactions(until=3))) == [(3, "a", None), (3, "b", None)]
    assert clock.monotonic() >= confirmed_at + TTL_SECONDS
    assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive")).problem == "lease-not-found"


async def test_no_key_outlives_a_concurrent_revocation(leader: Service, client: Client) -> None:
    lease = await client.grant(60)
    requests = [("PUT", f"/v1/kv/k{number}?lease={lease}") for number in range(20)]
    requests.insert(10, ("DELETE", f"/v1/leases/{lease}"))
    clients = [await leader.connect() for _ in requests]
    replies = await asyncio.gather(*(own.ask(*each) for own, each in zip(clients, requests, strict=True)))
    assert {reply.status for reply in replies} <= {204, 404}
    assert await client.values() == {}


async def test_an_unknown_or_revoked_lease_is_not_found(client: Client) -> None:
    revoked = await client.grant(60)
    await client.ask("DELETE", f"/v1/leases/{revoked}")
    for lease in (UNKNOWN, "f" * 16, "0" * 16, revoked):
        path = f"/v1/leases/{lease}"
        for each in (
            ("GET", path),
            ("DELETE", path),
            ("POST", f"{path}/keepalive"),
            ("PUT", f"/v1/kv/a?lease={lease}"),
        ):
            assert (await client.ask(*each)).problem == "lease-not-found", each
    assert await client.values() == {}


async def test_invalid_parameters_are_refused(client: Client) -> None:
    lease = await client.grant(31_536_000)
    ttls = [f"ttl={ttl}" for ttl in ("", "0", "1", "-2", "2.5", "2500ms", "31536001", "9" * 5000, "5&ttl=5")]
    requests = [("POST", f"/v1/leases?{query}") for query in (*ttls, "", f"ttl=5&lease={lease}")]
    requests += [("PUT", f"/v1/kv/a?{query}") for query in (*ttls, "lease=", "lease=zz", f"ttl=5&lease={lease}")]
    requests += [("DELETE", "/v1/kv/a?ttl=5"), ("GET", "/v1/leases?limit=0"), ("GET", "/v1/leases?cursor=%ff")]
    requests += [("POST", f"/v1/leases/{lease}/keepalive?ttl=5"), ("DELETE", f"/v1/leases/{lease}?force=true")]
    for each in requests:
        assert (await client.ask(*each)).problem == "bad-request", each
    for rest in ("", "zz", "%ff", f"{lease}0", f"{lease}/", f"{lease}/keepalive", f"{lease}/x"):
        assert (await client.ask("DELETE", f"/v1/leases/{rest}")).status in (400, 404, 405), rest
    assert (await client.ask("DELETE", f"/v1/leases/{lease}", if_match='"7"')).problem == "conditions-unsupported"
    assert (await client.ask("GET", "/v1/leases")).json == {"leases": [{"id": lease, "ttl": 31_536_000}]}


async def test_repetitions_name_the_same_lease(client: Client) -> None:
    for method, target in (("POST", "/v1/leases?ttl=60"), ("PUT", "/v1/kv/a?ttl=60")):
        first, again = [await client.ask(method, target, idempotency_key=method) for _ in range(2)]
        lease = first.header("slkv-lease")
        assert (again.status, again.body, again.header("slkv-lease")) == (first.status, first.body, lease)
        assert again.header("idempotency-replayed") == "true"
        assert (await client.ask(method, target + "0", idempotency_key=method)).problem == "idempotency-key-reused"
        for _ in range(2):
            assert (await client.ask("DELETE", f"/v1/leases/{lease}", idempotency_key=f"end-{method}")).status == 204
        await client.ask(method, target, idempotency_key=method)
        assert (await client.ask("GET", "/v1/leases")).json == {"leases": []}


async def test_leases_are_listed_by_pages(client: Client) -> None:
    leases = [await client.grant(60) for _ in range(5)]
    pages = [(await client.ask("GET", "/v1/leases?limit=2")).json]
    while "cursor" in pages[-1]:
        pages.append((await client.ask("GET", f"/v1/leases?limit=2&cursor={pages[-1]['cursor']}")).json)
    assert [len(page["leases"]) for page in pages] == [2, 2, 1]
    assert sorted(lease["id"] for page in pages for lease in page["leases"]) == sorted(leases)


async def test_a_lease_takes_only_as_many_keys_as_one_revision_can_delete(client: Client) -> None:
    lease = await client.grant(60)
    keys = [f"{number:04000}" for number in range(130)]
    assert (
        await client.transact({"then": [{"put": key, "value": "", "lease": lease} for key in keys[:120]]})
    ).status == 200
    refused = await client.transact({"then": [{"put": key, "value": "", "lease": lease} for key in keys[120:]]})
    assert refused.problem == "transaction-too-large"
    for _ in range(10):  # a key that is written again counts once
        assert (await client.ask("PUT", f"/v1/kv/{keys[0]}?lease={lease}", body=b"1")).status == 204
    assert (await client.ask("DELETE", f"/v1/leases/{lease}")).revision == 13
    assert await client.values() == {}


async def test_a_full_store_keeps_and_revokes_leases_but_grants_none(leader: Service, client: Client) -> None:
    lease = (await client.ask("PUT", "/v1/kv/a?ttl=60", body=b"1")).header("slkv-lease")
    leader.replica.store.max_bytes = 1
    assert (await client.ask("POST", "/v1/leases?ttl=60")).problem == "store-full"
    assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive")).status == 200
    assert (await client.ask("DELETE", f"/v1/leases/{lease}")).status == 204

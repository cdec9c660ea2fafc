"""Reads, writes, lists and transactions of the Python client, also with lost answers."""

import asyncio
import itertools
import json
import time
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.client import (
    Compare,
    ConditionFailed,
    Delete,
    Forbidden,
    Get,
    Item,
    LogChanged,
    OutcomeUnknown,
    Put,
    Refused,
    ResultsLost,
    Store,
    Unauthenticated,
    Unavailable,
    Unsupported,
)
from tests.integration.client.client_stores import UNHEDGED_SECONDS, proxied, refusing_url, url_of
from tests.support.certificates import create_authority, issue, mount_secret
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.http import Service, serving
from tests.support.replica.process import running

pytestmark = pytest.mark.asyncio

ODD_KEYS = (b".", b"..", b"a/../b", b"a//b", b"/", b"%", b"%2F", b"%zz", b"a b+c", b"?x=1&y#z", "é".encode(), b"\xff\n")


async def test_any_key_and_value_survive_the_path_the_query_and_json(store: Store) -> None:
    for raw in ODD_KEYS:
        key = raw.decode(errors="surrogateescape")
        item = Item(key, raw, (await store.put(raw, raw)).revision)
        assert await store.get(key) == item
        assert (await store.list(key)).items == (item,)
        assert (await store.list(start=raw, end=raw + b"\0")).items == (item,)
        result = await store.transaction(if_=[Compare(key, value=raw)], then=[Get(key), Put(key, b"\xfe")])
        assert result.results[0].items == (item,)
        await store.delete(key, if_version=result.revision)
        assert await store.get(raw) is None


async def test_a_write_with_another_version_fails(store: Store) -> None:
    first = await store.put("conditional", "1", if_version=0)
    second = await store.put("conditional", "", if_version=first.revision)
    for version in (0, first.revision):
        with pytest.raises(ConditionFailed):
            await store.put("conditional", "3", if_version=version)
        with pytest.raises(ConditionFailed):
            await store.delete("conditional", if_version=version)
        with pytest.raises(ConditionFailed):
            await store.transaction(if_=[Compare("conditional", version=version)], then=[Delete("conditional")])
    assert await store.get("conditional", consistency="linearizable") == Item("conditional", b"", second.revision)


async def test_a_list_of_several_pages_shows_one_revision_while_keys_change(store: Store) -> None:
    await asyncio.gather(*(store.put(f"pages/{n:04}", "") for n in range(1200)))
    before = await store.list("pages/")

    async def write_both_ends() -> None:
        while True:
            await store.transaction(then=[Put("pages/0000", "new"), Put("pages/1199", "new")])

    await store.transaction(then=[Put("pages/0000", "new"), Put("pages/1199", "new")])
    writer = asyncio.create_task(write_both_ends())
    snapshots = [await store.list("pages/") for _ in range(5)]
    writer.cancel()
    for snapshot in snapshots:
        assert len(snapshot) == 1200
        assert snapshot.items[0].version == snapshot.items[-1].version == snapshot.revision
    assert await store.list("pages/", revision=before.revision) == before
    assert [len(await store.list("pages/", limit=limit)) for limit in (2, 1001)] == [2, 1001]


async def test_a_write_whose_answers_are_lost_is_carried_out_once(replica: Service, store: Store) -> None:
    before = await store.put("lost/before", "")
    async with proxied(replica) as (proxy, url), Store(url) as distant:
        proxy.answers_to_cut = 2
        written = await distant.put("lost/put", "1")
        proxy.answers_to_cut = 1
        created = await distant.put("lost/created", "1", if_version=0)
    assert (written.revision, created.revision, proxy.lost_answers) == (before.revision + 1, before.revision + 2, 3)


async def test_a_transaction_whose_answer_is_lost_has_results_only_if_it_did_not_write(replica: Service) -> None:
    async with proxied(replica) as (proxy, url), Store(url, timeout_seconds=UNHEDGED_SECONDS) as store:
        results = []
        for _ in range(2):
            proxy.answers_to_cut = 1
            results.append(
                await store.transaction(if_=[Compare("once", version=0)], then=[Put("once", "1")], else_=[Get("once")])
            )
    written, failed = results
    assert (written.succeeded, failed.succeeded) == (True, False)
    with pytest.raises(ResultsLost):
        _ = written.results
    assert failed.results[0].items == (Item("once", b"1", written.revision),)


async def test_a_write_stays_unknown_if_its_retries_reach_no_replica(replica: Service, monkeypatch) -> None:
    # The first pause is longer than the timeout, so each URL is tried once.
    monkeypatch.setattr("sharedlogkv.client.transport.backoff_seconds", lambda: itertools.repeat(60))
    with refusing_url() as refusing:
        async with Store(refusing, timeout_seconds=30) as store:
            with pytest.raises(Unavailable, match="no connection"):
                await store.put("unknown", "1")
        async with proxied(replica) as (proxy, url), Store([url, refusing], timeout_seconds=30) as store:
            proxy.answers_to_cut = 1000
            with pytest.raises(OutcomeUnknown):
                await store.put("unknown", "1")
            with pytest.raises(Unavailable):
                await store.get("unknown")


async def test_a_silent_connection_is_replaced(replica: Service) -> None:
    async with proxied(replica) as (proxy, url), Store(url, timeout_seconds=3) as store:
        first = await store.put("silent", "1")
        proxy.freeze()
        assert (await store.put("silent", "2")).revision == first.revision + 1


async def test_without_a_leader_a_write_is_never_sent_twice() -> None:
    async with serving() as replica, proxied(replica) as (proxy, url), Store(url) as store:
        first = await store.put("k", "1")
        proxy.answers_to_cut = 1
        with pytest.raises(OutcomeUnknown):
            await store.put("k", "2")
        assert await store.get("k") == Item("k", b"2", first.revision + 1)
        with pytest.raises(Unsupported):
            await store.put("k", "3", if_version=first.revision + 1)
        with pytest.raises(Unsupported):
            await store.put("k", "3", ttl_seconds=60)


async def test_a_read_never_answers_from_before_an_observed_token(replica: Service, store: Store) -> None:
    written = await store.put("observed", "1")
    assert store.token is not None
    future = store.token.replace(f":{written.revision}", f":{written.revision + 1000}")
    async with Store(url_of(replica), timeout_seconds=0.5) as other:
        other.observe(future)
        other.observe(store.token)
        with pytest.raises(Unavailable):
            await other.get("observed")
        assert other.token == future


async def test_the_token_of_another_log_is_reported_once(store: Store) -> None:
    store.observe("another-log:7")
    with pytest.raises(LogChanged):
        await store.get("missing")
    assert await store.get("missing") is None


async def test_a_retry_waits_for_retry_after() -> None:
    user = build_user("shop", "read", limits={"requestsPerSecond": 1})
    async with serving(policy=build_policy(user)) as replica:
        requests: list[float] = []

        def note_request() -> str:
            requests.append(time.monotonic())
            return token_of("shop")

        async with Store(url_of(replica), bearer_token=note_request) as store:
            calls = 0
            while len(requests) == calls:
                await store.get("k")
                calls += 1
    assert requests[calls] - requests[calls - 1] >= 1


async def test_the_503_of_a_proxy_leaves_a_write_unknown_also_if_the_retry_is_refused() -> None:
    statuses = [503, 403]

    async def answer(_: web.BaseRequest) -> web.Response:
        return web.Response(status=statuses.pop(0), text="upstream reset")

    async with RawTestServer(answer) as gateway, Store(str(gateway.make_url("/"))) as store:
        with pytest.raises(OutcomeUnknown, match="403"):
            await store.put("k", "1")


async def test_tokens_and_certificates_authenticate_over_tls(tmp_path: Path) -> None:
    authority = create_authority()
    mount_secret(tmp_path / "server", {**issue(authority).entries, "ca.crt": authority.pem})
    mount_secret(tmp_path / "client", issue(authority, "writer").entries)
    ca_file, token_file = tmp_path / "server/ca.crt", tmp_path / "token"
    users = [build_user("reader", "read"), build_user("writer", "write")]
    (tmp_path / "access.json").write_text(json.dumps({"users": users}))
    options = {
        "--access-file": tmp_path / "access.json",
        "--tls-certificate-file": tmp_path / "server/tls.crt",
        "--tls-key-file": tmp_path / "server/tls.key",
        "--tls-client-ca-file": ca_file,
    }
    with running(*(f"{name}={value}" for name, value in options.items())) as replica:
        url = f"https://localhost:{replica.http_port}"
        cert_file, key_file = tmp_path / "client/tls.crt", tmp_path / "client/tls.key"
        async with Store(url, ca_file=ca_file, cert_file=cert_file, key_file=key_file) as writer:
            written = await writer.put("k", "1")
        async with Store(url, ca_file=ca_file, bearer_token=token_file.read_text) as reader:
            token_file.write_text("expired\n")
            with pytest.raises(Unauthenticated):
                await reader.get("k")
            token_file.write_text(token_of("reader") + "\n")
            reader.observe(writer.token)
            assert await reader.get("k") == Item("k", b"1", written.revision)
            with pytest.raises(Forbidden):
                await reader.put("k", "2")
        async with Store(url) as distrustful:
            with pytest.raises(Refused, match="not trusted"):
                await distrustful.get("k")


async def test_the_success_of_another_server_is_not_taken_for_an_answer(replica: Service) -> None:
    async def answer(_: web.BaseRequest) -> web.Response:
        return web.Response(text="<h1>Maintenance</h1>", headers={"ETag": '"7"'})

    async with RawTestServer(answer) as page, Store([str(page.make_url("/")), url_of(replica)]) as store:
        assert await store.get("never/written") is None


async def test_a_token_file_that_is_missing_for_a_moment_is_read_again() -> None:
    reads: list[str] = []

    def read_token() -> str:
        reads.append("attempt")
        if len(reads) == 1:
            raise FileNotFoundError("token")
        return "secret"

    async def answer(_: web.BaseRequest) -> web.Response:
        return web.Response(body=b"value", headers={"ETag": '"7"', "SLKV-Token": "log:7"})

    async with (
        RawTestServer(answer) as server,
        Store(str(server.make_url("/")), bearer_token=read_token, timeout_seconds=UNHEDGED_SECONDS) as store,
    ):
        assert await store.get("key") == Item("key", b"value", 7)
    assert len(reads) == 2

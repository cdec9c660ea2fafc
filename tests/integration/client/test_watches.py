"""Watches and mirrors of the Python client."""

import asyncio
import itertools
import json
import time

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.client import Change, Delete, Event, Forbidden, HistoryGone, Item, LogChanged, Put, Store, Unavailable
from tests.integration.client.client_stores import UNHEDGED_SECONDS, leading, next_change, proxied, url_of
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.http import Service, serving

pytestmark = pytest.mark.asyncio


async def test_a_watch_delivers_whole_transactions_with_previous_items(store: Store) -> None:
    old = await store.put(b"whole/\xff", b"\xfe")
    token = store.token
    await store.put("elsewhere", "")
    result = await store.transaction(then=[Delete(b"whole/\xff"), Put("whole/new", "1")])
    events = (
        Event("whole/\udcff", None, Item("whole/\udcff", b"\xfe", old.revision)),
        Event("whole/new", Item("whole/new", b"1", result.revision)),
    )
    for after in (old.revision, token):
        async with store.watch("whole/", after=after, previous=True, progress=True) as watch:
            assert await next_change(watch) == Change(result.revision, events)
            assert await next_change(watch) == Change(result.revision, ())


async def test_a_watch_with_nothing_to_catch_up_reports_progress_at_once(store: Store) -> None:
    async with store.watch("quiet/", progress=True, progress_seconds=60) as watch:
        assert await next_change(watch) == Change(watch.revision, ())


async def test_a_line_of_several_megabytes_arrives(store: Store) -> None:
    value = b"\x01" * 900_000  # JSON needs six bytes for each
    async with store.watch(key="long") as watch:
        written = await store.put("long", value)
        assert (await next_change(watch)).events[0].item == Item("long", value, written.revision)


async def test_a_watch_resumes_after_a_broken_and_a_silent_connection(replica: Service, store: Store) -> None:
    async with (
        proxied(replica) as (proxy, url),
        Store(url) as distant,
        distant.watch("resumed/", progress_seconds=1) as watch,
    ):
        for fault in (proxy.cut, proxy.freeze):
            fault()
            written = [(await store.put("resumed/k", "")).revision for _ in range(3)]
            assert [(await next_change(watch)).revision for _ in written] == written


def serve_progress(token: str, revision: int, *, staleness_ms: int) -> RawTestServer:
    """Return a server whose watches have two progress lines, and then stay silent."""

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        response = web.StreamResponse(headers={"SLKV-Token": token})
        await response.prepare(request)
        line = {"revision": revision, "stalenessMs": staleness_ms}
        await response.write(f"{json.dumps(line | {'complete': True})}\n{json.dumps(line)}\n".encode())
        await asyncio.Event().wait()
        return response

    return RawTestServer(answer)


async def test_a_watch_leaves_a_stale_replica(replica: Service, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sharedlogkv.client.stream.STALE_REPLICA_SECONDS", 0.0)
    written = await store.put("left/k", "")
    assert store.token is not None
    async with (
        serve_progress(store.token, written.revision - 1, staleness_ms=60_000) as stale,
        Store([str(stale.make_url("/")), url_of(replica)], timeout_seconds=UNHEDGED_SECONDS) as distant,
        distant.watch("left/", progress_seconds=60) as watch,
    ):
        assert (await next_change(watch)).revision == written.revision


async def test_a_progress_line_that_has_waited_counts_from_when_it_was_due() -> None:
    async with (
        serve_progress("log:1", 1, staleness_ms=0) as server,
        Store(str(server.make_url("/"))) as store,
        store.watch(progress=True, progress_seconds=1) as watch,
    ):
        await next_change(watch)
        await eventually(lambda: watch.staleness_seconds > 1.5)
        await next_change(watch)
        assert watch.staleness_seconds > 0.39


async def test_a_watch_reports_no_progress_before_it_has_caught_up() -> None:
    async def answer(_: web.BaseRequest) -> web.Response:
        lines = [{"revision": 1, "complete": True}, {"revision": 2}, {"revision": 3, "stalenessMs": None}]
        return web.Response(text="".join(f"{json.dumps(line)}\n" for line in lines), headers={"SLKV-Token": "log:3"})

    async with (
        RawTestServer(answer) as server,
        Store(str(server.make_url("/"))) as store,
        store.watch(after=1, progress=True) as watch,
    ):
        assert await next_change(watch) == Change(3, ())


async def test_a_timeout_of_the_caller_loses_no_change(store: Store) -> None:
    async with store.watch("patient/") as watch:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(watch), 0.01)
        written = await store.put("patient/k", "")
        assert (await next_change(watch)).revision == written.revision


async def test_when_the_history_is_gone_a_watch_raises_and_a_mirror_loads_again() -> None:
    async with (
        leading(history_bytes=100_000) as replica,
        Store(url_of(replica)) as store,
        proxied(replica) as (proxy, url),
        Store(url) as distant,
    ):
        await store.put("gone/deleted", "1")
        async with distant.watch("gone/") as watch, distant.mirror("gone/") as mirror:
            assert mirror == {"deleted": b"1"}
            proxy.is_closing = True
            proxy.cut()
            await store.delete("gone/deleted")
            for _ in range(10):
                await store.put("gone/large", bytes(50_000))
            written = await store.put("gone/large", "small")
            proxy.is_closing = False
            with pytest.raises(HistoryGone) as raised:
                await next_change(watch)
            assert (raised.value.oldest_revision or 0) > watch.revision
            await asyncio.wait_for(mirror.wait(written.revision), 30)
            assert mirror == {"large": b"small"}
            assert mirror.error is None


async def test_on_another_log_a_watch_raises_and_a_mirror_loads_again(replica: Service, store: Store) -> None:
    await store.put("moved/old", "1")
    async with serving() as other:
        async with Store(url_of(other)) as other_store:
            await other_store.put("moved/new", "2")
        async with (
            proxied(replica) as (proxy, url),
            Store([url, url_of(other)], timeout_seconds=UNHEDGED_SECONDS) as distant,
            distant.watch("moved/") as watch,
            distant.mirror("moved/") as mirror,
        ):
            proxy.is_closing = True
            proxy.cut()
            await eventually(lambda: mirror == {"new": b"2"}, timeout_seconds=30)
            with pytest.raises(LogChanged):
                await next_change(watch)
            assert store.token is not None
            with pytest.raises(LogChanged):
                await mirror.wait(store.token)


async def test_a_mirror_never_shows_half_of_a_transaction(store: Store) -> None:
    async def write() -> None:
        for number in range(50):
            await store.transaction(then=[Put("pair/a", str(number)), Put("pair/b", str(number))])

    writer = asyncio.create_task(write())
    async with store.mirror("pair/") as pair, asyncio.timeout(30):
        while pair.get("a") != b"49":
            assert pair.get("a") == pair.get("b")
            await asyncio.sleep(0)
        await writer
        await store.delete("pair/a")
        await store.put("outside", "")
        assert store.token is not None
        await pair.wait(store.token)
        assert pair == {"b": b"49"}


async def test_the_staleness_of_a_mirror_covers_a_write_that_it_has_missed(replica: Service, store: Store) -> None:
    async with proxied(replica) as (proxy, url), Store(url) as distant, distant.mirror("stale/") as mirror:
        await eventually(lambda: mirror.staleness_seconds < 60)
        proxy.is_closing = True
        proxy.cut()
        await store.put("stale/k", "1")
        written_at = time.monotonic()
        while time.monotonic() < written_at + 1.5:
            assert time.monotonic() - written_at < mirror.staleness_seconds
            assert "k" not in mirror
            await asyncio.sleep(0.05)
        proxy.is_closing = False
        await eventually(lambda: mirror.staleness_seconds < time.monotonic() - written_at, timeout_seconds=30)
        assert mirror == {"k": b"1"}


async def test_a_mirror_follows_a_change_of_permissions_also_while_disconnected() -> None:
    writer = build_user("writer", "write")
    policy = build_policy(writer, build_user("reader", "read", prefix="a"))
    async with serving(policy=policy) as replica:
        async with Store(url_of(replica), bearer_token=token_of("writer")) as store:
            await store.put("a", "1")
            await store.put("b", "2")
        async with (
            Store(url_of(replica), bearer_token=token_of("reader")) as near,
            proxied(replica) as (proxy, url),
            Store(url, bearer_token=token_of("reader")) as distant,
        ):
            near.observe(store.token)
            distant.observe(store.token)
            async with near.mirror() as connected, distant.mirror() as disconnected, distant.watch() as watch:
                assert connected == disconnected == {"a": b"1"}
                proxy.is_closing = True
                proxy.cut()
                replica.set_policy(build_policy(writer, build_user("reader", "read", prefix="b")))
                await eventually(lambda: connected == {"b": b"2"}, timeout_seconds=30)
                proxy.is_closing = False
                await eventually(lambda: disconnected == {"b": b"2"}, timeout_seconds=30)
                with pytest.raises(Forbidden):
                    await next_change(watch)


async def test_answers_under_different_rules_are_not_combined() -> None:
    filters = map(str, itertools.count())

    async def answer(request: web.BaseRequest) -> web.Response:
        document = {"revision": 1, "complete": True, "items": []}
        if request.query["prefix"] == "paged/" and "cursor" not in request.query:
            document["cursor"] = "next"
        headers = {"SLKV-Token": "log:1", "SLKV-Filter": next(filters)}
        return web.Response(text=f"{json.dumps(document)}\n", headers=headers)

    async with RawTestServer(answer) as server, Store(str(server.make_url("/"))) as store:
        with pytest.raises(Unavailable, match="rules"):
            await store.list("paged/")
        with pytest.raises(Unavailable, match="rules"):
            async with store.mirror("small/"):
                pass

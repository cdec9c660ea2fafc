"""`GET /v1/watch` at one replica: lines, ranges, framing, lost history and slow clients."""

import asyncio
import socket
from unittest.mock import ANY

import orjson
import pytest

from sharedlogkv_replica.core.changes.feeds import SEARCH_NEW_BLOCKS
from sharedlogkv_replica.core.changes.history_index import BLOCK_EVENTS
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.transactions import Put, Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api import watch as watch_module
from sharedlogkv_replica.ports.limits import Limits
from tests.integration.http.watch_stream import WatchStream, changes_of, open_watch
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.http import Client, Service, request, serving, slug_of

pytestmark = pytest.mark.asyncio

LARGE = b"x" * 100_000
SSE = "text/event-stream"


async def read_status(service: Service) -> dict[str, int]:
    """Return the member `store` of `/status`."""
    admin = await service.connect(port=service.admin.port)
    store: dict[str, int] = (await admin.ask("GET", "/status")).json["store"]
    await admin.close()
    return store


async def read_event(watch: WatchStream) -> tuple[str, str | None, dict[str, object]]:
    """Return type, id and data of the next server-sent event."""
    text = await watch.read_until(b"\n\n")
    assert text is not None
    fields = dict(line.split(": ", 1) for line in text.decode().split("\n"))
    return fields.get("event", "message"), fields.get("id"), orjson.loads(fields["data"])


async def connect_slow(service: Service) -> Client:
    """Return a connection with a small receive buffer."""
    client = await service.connect()
    client.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
    return client


async def test_a_watch_from_now_gets_one_line_for_each_transaction(leader: Service, client: Client) -> None:
    await client.ask("PUT", "/v1/kv/a", body=b"old")
    watch = await open_watch(await leader.connect(), "previous=true&consistency=linearizable")
    assert (watch.first["revision"], watch.first["complete"], "stalenessMs" in watch.first) == (2, True, True)
    assert watch.head.header("content-type") == "application/x-ndjson"
    lease = await client.grant(60)
    put = {"putBase64": "/w==", "valueBase64": "/g==", "lease": lease}
    await client.transact({"then": [{"delete": "a"}, {"delete": "missing"}, put]})
    await client.ask("PUT", "/v1/kv/%FF", body=b"line\nbreak")
    key = {"type": "put", "keyBase64": "/w=="}
    first, second = await watch.transactions(until=4)
    assert first["events"] == [
        {"type": "delete", "key": "a", "previous": {"value": "old", "version": 2, "time": ANY}},
        {**key, "valueBase64": "/g==", "version": 3, "lease": lease, "previous": None},
    ]
    previous = {"valueBase64": "/g==", "version": 3, "lease": lease, "time": first["time"]}
    assert second["events"] == [{**key, "value": "line\nbreak", "version": 4, "previous": previous}]


async def test_each_watch_gets_its_own_range_live_and_from_the_history(leader: Service, client: Client) -> None:
    keys = ["a", "a/1", "a/2", "a0", "b"]
    ranges = {
        "": keys,
        "key=a": ["a"],
        "prefix=a/": ["a/1", "a/2"],
        "prefix=a/&previous=true": ["a/1", "a/2"],
        "start=a/2": keys[2:],
        "end=a/2": keys[:2],
        "prefix=a&start=a/2&end=a0": ["a/2"],
        "start=b&end=a": [],
        "prefix=%00": [],
    }
    live = {query: await open_watch(await leader.connect(), f"progress=1s&{query}".rstrip("&")) for query in ranges}
    await client.transact({"then": [{"put": key, "value": "1", "ttl": 60} for key in keys]})
    for query, expected in ranges.items():
        for watch in (live[query], await open_watch(await leader.connect(), f"from=1&{query}".rstrip("&"))):
            lines = await watch.transactions(until=2)
            assert changes_of(lines) == [(2, key, "1") for key in expected], query
            assert all(("previous" in event) == ("previous" in query) for line in lines for event in line["events"])


async def test_a_watch_begins_after_a_revision_a_token_or_the_oldest_revision(leader: Service, client: Client) -> None:
    tokens = [(await client.ask("PUT", "/v1/kv/a", body=b"1")).header("slkv-token") for _ in range(3)]
    for start, revisions in (("oldest", [2, 3, 4]), ("2", [3, 4]), (tokens[1], [4])):
        watch = await open_watch(await leader.connect(), f"from={start}")
        assert watch.first.keys() == {"revision", "complete"}
        assert [line["revision"] for line in await watch.transactions(until=4)] == revisions
        assert (await watch.line() or {}).keys() == {"revision", "stalenessMs"}


async def test_a_watch_from_the_future_skips_the_events_up_to_its_revision(leader: Service, client: Client) -> None:
    watch = await open_watch(await leader.connect(), "from=3")
    assert watch.first["revision"] == 3
    for value in (b"2", b"3", b"4"):
        await client.ask("PUT", "/v1/kv/a", body=value)
    assert changes_of(await watch.transactions(until=4)) == [(4, "a", "4")]


async def test_watches_that_begin_during_writes_miss_nothing(leader: Service, client: Client) -> None:
    async def write() -> None:
        for _ in range(100):
            await client.ask("PUT", "/v1/kv/a", body=b"1")

    writing = asyncio.create_task(write())
    watches = [await open_watch(await leader.connect(), query) for query in ("", "from=1", "key=a") * 3]
    await writing
    for watch in watches:
        revisions = [line["revision"] for line in await watch.transactions(until=101)]
        assert revisions == list(range(watch.first["revision"] + 1, 102))


async def test_a_watch_reports_its_revision_while_it_searches_the_history(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sharedlogkv_replica.http_api.watch_options.DEFAULT_PROGRESS_SECONDS", 1e-9)
    async with serving(write_mode=WriteMode.READ_ONLY) as service:
        service.broker.append([Entry(b"other", b"")] * 2 * SEARCH_NEW_BLOCKS * BLOCK_EVENTS)
        await service.put("a", b"1")
        watch = await open_watch(await service.connect(), "key=a&from=0")
        line = await watch.line() or {}
        assert line.keys() == {"revision"}
        assert watch.first["revision"] < line["revision"] < service.broker.end
        assert changes_of(await watch.transactions(until=service.broker.end)) == [(service.broker.end, "a", "1")]


@pytest.mark.idle_time
async def test_staleness_grows_while_the_log_is_unreachable() -> None:
    async with serving(write_mode=WriteMode.READ_ONLY, limits=Limits(idle_timeout_seconds=0.2)) as service:
        watch = await open_watch(await service.connect(), "progress=1s")
        loop = asyncio.get_running_loop()
        service.broker.fault, cut_at = Fault.UNREACHABLE, loop.time()
        await watch.line()
        asked_at, line = loop.time(), await watch.line()
        assert line is not None, "a watch is not an idle connection"
        assert line["stalenessMs"] >= (asked_at - cut_at) * 1000


async def test_invalid_parameters_are_refused(client: Client) -> None:
    queries = ["key=a&prefix=a", "key=a&start=a", "key=a&end=b", "key=", "key=%00S", "key=a&key=b", "prefix=%z"]
    queries += [f"from={text}" for text in ("", "-1", "1.5", "newest", "9" * 30, "log:", ":1", "%ff")]
    queries += [f"progress={text}" for text in ("", "61", "0s", "999ms", "61s", "2m", "-1s", "1h", "9" * 5000 + "s")]
    queries += ["previous=yes", "limit=1", "revision=1", "wait=1s", "consistency=strong"]
    for query in queries:
        assert (await client.ask("GET", f"/v1/watch?{query}")).status == 400, query
    assert (await client.ask("GET", "/v1/watch", accept=SSE, last_event_id="x")).status == 400
    assert (await client.ask("POST", "/v1/watch")).problem == "method-not-allowed"
    assert (await client.ask("GET", "/v1/watch?from=other:1")).problem == "token-of-another-log"
    assert (await client.ask("GET", "/v1/watch?from=1", slkv_token="other:1")).problem == "token-of-another-log"


async def test_a_watch_waits_for_its_token_before_it_begins() -> None:
    async with serving() as service:
        token = service.next_token()
        assert (await service.ask("GET", "/v1/watch?timeout_ms=1", slkv_token=token)).problem == "read-timeout"
        opening = asyncio.create_task(open_watch(await service.connect(), slkv_token=token))
        await service.await_read_waits(2)
        await service.put("a", b"1")
        assert (await opening).first["revision"] == service.broker.end


@pytest.mark.parametrize("mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
async def test_without_a_leader_each_record_is_a_transaction(mode: WriteMode) -> None:
    async with serving(write_mode=mode) as service:
        service.broker.append([Entry(b"a", b"1"), Entry(b"a", b"2"), Entry(b"missing", None)])
        end = service.broker.end
        watch = await open_watch(await service.connect(), "from=oldest")
        expected = [(end - 2, "a", "1"), (end - 1, "a", "2"), (end, "missing", None)]
        assert changes_of(await watch.transactions(until=end)) == expected


# --- framing ---


async def test_server_sent_events_resume_by_their_id(leader: Service, client: Client) -> None:
    for value in (b"2", b"3\n\nevent: problem\r"):
        await client.ask("PUT", "/v1/kv/a", body=value)
    browser = await leader.connect()
    watch = WatchStream(browser, await browser.ask("GET", "/v1/watch?from=1", accept=SSE, last_event_id="2"))
    assert watch.head.header("content-type") == SSE
    assert await read_event(watch) == ("progress", "2", {"revision": 2, "complete": True})
    event = {"type": "put", "key": "a", "value": "3\n\nevent: problem\r", "version": 3}
    assert await read_event(watch) == ("message", "3", {"revision": 3, "time": ANY, "events": [event]})
    assert (await read_event(watch))[:2] == ("progress", "3")


async def test_http_1_0_gets_lines_without_chunks_until_the_connection_ends(leader: Service, client: Client) -> None:
    await client.ask("PUT", "/v1/kv/a", body=b"1")
    await client.send(b"GET /v1/watch?from=1 HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    watch = WatchStream(client, await client.reply())
    assert (watch.head.header("transfer-encoding"), watch.head.header("connection")) == (None, "close")
    assert changes_of(await watch.transactions(until=2)) == [(2, "a", "1")]
    client.writer.write_eof()
    assert await watch.rest() == ([], None)


async def test_pipelined_requests_do_not_mix_with_the_lines(leader: Service, client: Client) -> None:
    put, get = request("PUT", "/v1/kv/a", body=b"1"), request("GET", "/v1/kv/a")
    await client.send(put + request("GET", "/v1/watch?from=1") + get)
    assert (await client.reply()).status == 204
    watch = WatchStream(client, await client.reply())
    await client.send(get + b"nonsense\r\n\r\n")
    await leader.ask("PUT", "/v1/kv/a", body=b"2")
    assert changes_of(await watch.transactions(until=3)) == [(2, "a", "1"), (3, "a", "2")]


@pytest.mark.idle_time
async def test_a_closed_or_reset_connection_leaves_no_watch_behind(leader: Service) -> None:
    closed, reset, kept = [await open_watch(await leader.connect(), "key=a") for _ in range(3)]
    assert (await read_status(leader))["watches"] == 3
    await closed.client.close()
    reset.client.cut()
    await eventually(lambda: leader.counters.open_connections == 1, timeout_seconds=4)  # before the next progress line
    assert (await read_status(leader))["watches"] == 1
    await leader.ask("PUT", "/v1/kv/a", body=b"1")
    assert changes_of(await kept.transactions(until=2)) == [(2, "a", "1")]


async def test_a_stopping_server_ends_watches_and_long_polls_at_once(leader: Service, client: Client) -> None:
    watch = await open_watch(await leader.connect())
    await client.send(request("GET", "/v1/kv/a?wait=5m", if_none_match='"0"'))
    await leader.ask("GET", "/v1/kv/a?consistency=linearizable")  # the server has read the long poll by then
    stop = asyncio.create_task(leader.server.stop(timeout_seconds=60))
    assert await watch.rest() == ([], None)
    poll = await client.reply()
    assert (poll.status, poll.header("connection")) == (304, "close")
    for each in (client, watch.client):
        assert await each.ended() == b""
        await each.close()
    await asyncio.wait_for(stop, 10)


# --- lost history ---


async def test_a_410_names_the_oldest_revision_that_works() -> None:
    async with serving(write_mode=WriteMode.LEADER, history_bytes=1 << 20) as service:
        client, value = await service.connect(), LARGE.decode()
        quiet = await open_watch(await service.connect(), "key=quiet")
        for _ in range(20):
            await client.transact({"then": [{"put": key, "value": value} for key in "ab"]})
        last = await client.ask("PUT", "/v1/kv/quiet", body=b"1")
        assert changes_of(await quiet.transactions(until=last.revision)) == [(last.revision, "quiet", "1")]
        status = await read_status(service)
        oldest = status["oldestRevision"]
        assert (oldest > 2, status["historyBytes"] <= 1 << 20) == (True, True)
        for target in ("/v1/watch?from=", "/v1/kv?revision=", "/v1/kv/a?revision="):
            gone = await client.ask("GET", f"{target}{oldest - 1}")
            assert (gone.problem, gone.json["oldestRevision"]) == ("history-gone", oldest)
        assert (await client.ask("GET", f"/v1/kv/a?revision={oldest}")).header("etag") == f'"{oldest}"'
        watch = await open_watch(await service.connect(), f"from={oldest}")
        changes = [change[:2] for change in changes_of(await watch.transactions(until=21))]
        assert changes == [(revision, key) for revision in range(oldest + 1, 22) for key in "ab"]


@pytest.mark.idle_time
async def test_a_slow_client_gets_no_queue_and_is_told_when_it_has_fallen_behind() -> None:
    async with serving(write_mode=WriteMode.LEADER, history_bytes=1 << 20) as service:
        slow, client = await open_watch(await connect_slow(service)), await service.connect()
        browser = await connect_slow(service)
        events = WatchStream(browser, await browser.ask("GET", "/v1/watch", accept=SSE))
        fast = await open_watch(await service.connect())
        for revision in range(2, 202):
            await client.ask("PUT", "/v1/kv/a", body=LARGE)
            assert len(await fast.transactions(until=revision)) == 1
        lines, error = await slow.rest()
        assert error == "history-gone"
        assert [line["revision"] for line in lines] == list(range(2, 2 + len(lines)))
        assert len(lines) < 80, "only the buffers of the sockets held lines"
        while (event := await read_event(events))[0] != "problem":
            pass
        assert isinstance(document := event[2]["error"], dict)
        assert (slug_of(document), event[1]) == ("history-gone", None)


@pytest.mark.idle_time
async def test_a_slow_client_catches_up_within_the_history(leader: Service, client: Client) -> None:
    slow = await open_watch(await connect_slow(leader))
    for _ in range(100):
        await client.ask("PUT", "/v1/kv/a", body=LARGE)
    assert [line["revision"] for line in await slow.transactions(until=101)] == list(range(2, 102))


@pytest.mark.idle_time
async def test_a_client_that_reads_nothing_is_disconnected() -> None:
    async with serving(limits=Limits(stall_timeout_seconds=0.2)) as service:
        await open_watch(await connect_slow(service))
        for _ in range(100):
            await service.put("a", LARGE)
        await eventually(lambda: service.counters.open_connections == 0)
        assert (await read_status(service))["watches"] == 0


async def test_a_watch_is_told_when_the_replica_loses_its_map() -> None:
    async with serving(write_mode=WriteMode.READ_ONLY) as service:
        await service.put("a", b"1")
        await service.put("a", b"2")
        watch = await open_watch(await service.connect())
        service.broker.lose_from(service.broker.end - 1)
        assert await watch.rest() in (([], "not-ready"), ([], "history-gone"))


async def test_with_a_short_compaction_lag_one_line_has_the_difference_across_a_gap() -> None:
    async with serving(write_mode=WriteMode.READ_ONLY, compaction_lag_seconds=0) as service:
        await service.put("a", b"1")
        watch = await open_watch(await service.connect(), "previous=true")
        assert not watch.first["complete"]
        service.broker.append([Entry(b"a", b"2"), Entry(b"b", b"3"), Entry(b"a", b"4")])
        service.broker.compact()
        (line,) = await watch.transactions(until=4)
        events = {event["key"]: (event["value"], event["previous"]) for event in line["events"]}
        assert events == {"a": ("4", {"value": "1", "version": 1, "time": ANY}), "b": ("3", None)}


async def test_a_new_replica_does_not_pass_off_a_compacted_log_as_history() -> None:
    async with serving(write_mode=WriteMode.READ_ONLY, compaction_lag_seconds=0, ready=False) as service:
        service.broker.append([Entry(b"a", b"1"), Entry(b"b", b"2"), Entry(b"b", b"3"), Entry(b"c", b"4")])
        service.broker.compact()
        assert (await service.ask("GET", "/v1/watch")).problem == "not-ready"
        service.broker.fault = None
        await eventually(lambda: service.replica.readiness.ready)
        for target in ("/v1/watch?from=1", "/v1/watch?from=2&previous=true", "/v1/kv/b?revision=2"):
            assert (await service.ask("GET", target)).problem == "history-gone", target


@pytest.mark.parametrize("accept", ["*/*", SSE])
async def test_a_long_line_has_all_its_small_and_large_events_in_order(accept: str) -> None:
    values = ["s" * 9000, "L" * 100_000, *["s" * 9000] * 20, "L" * 40_000, "L" * 40_000]
    async with serving(write_mode=WriteMode.LEADER) as service:
        client = await service.connect()
        await client.send(request("GET", "/v1/watch?progress=60s", accept=accept))
        watch, separator = WatchStream(client, await client.reply()), b"\n\n" if accept == SSE else b"\n"
        await watch.read_until(separator)
        puts = [{"put": f"k{number:02}", "value": value} for number, value in enumerate(values)]
        revision = (await (await service.connect()).transact({"then": puts})).revision
        while b'"events"' not in (text := await watch.read_until(separator)):
            pass
        assert text.startswith(b"id: %d\ndata: {" % revision if accept == SSE else b"{")
        line = orjson.loads(text[text.index(b"{") :])
        assert changes_of([line]) == [(revision, put["put"], put["value"]) for put in puts]


async def test_watches_of_different_ranges_share_a_large_event_and_complete_its_line_before_a_stop() -> None:
    value = "x" * 900_000
    async with serving(write_mode=WriteMode.LEADER) as service:
        clients = [await service.connect(read_limit_bytes=1 << 10) for _ in range(10)]
        watches = [await open_watch(client, f"end=z{number}") for number, client in enumerate(clients)]
        await (await service.connect()).transact({"then": [{"put": "a", "value": value}, {"put": "b", "value": ""}]})
        await eventually(lambda: service.rules.counters.watch_deliveries == len(watches))
        assert len(value) < service.server.state.transfers.budget.transfer_bytes < 2 * len(value)
        stop = asyncio.create_task(service.server.stop(timeout_seconds=60))
        for watch in watches:
            lines, error = await watch.rest()
            assert ([change[1:] for change in changes_of(lines)], error) == ([("a", value), ("b", "")], None)
            await watch.client.close()
        await stop


@pytest.mark.parametrize("is_shared", [False, True])
async def test_the_list_of_unsent_events_counts_as_memory_of_its_watches(
    is_shared: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with serving(write_mode=WriteMode.LEADER) as service:
        streams, keys = list[watch_module.WatchStream](), 10_000
        monkeypatch.setattr(watch_module.WatchStream, "start", lambda stream, _: streams.append(stream))  # no reads
        for number in range(4):
            client = await service.connect()
            await client.send(request("GET", f"/v1/watch?end=z{0 if is_shared else number}", body=None))
        await eventually(lambda: len(streams) == 4)
        await service.replica.write(Transaction(tuple(Put(b"%d" % number, b"") for number in range(keys))))
        for stream in streams:
            stream.read()
        lists = 1 if is_shared else len(streams)
        assert 8 * keys * lists <= sum(stream.held_bytes for stream in streams) <= 10 * keys * lists
        for stream in streams[1:]:
            stream.close()
        assert streams[0].held_bytes >= 8 * keys
        while streams[0].read():
            pass
        assert streams[0].held_bytes == 0

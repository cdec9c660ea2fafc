"""The time and the user of a change in lists, past reads, watches and the headers of one key."""

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.integration.http.watch_stream import open_watch
from tests.support.log.memory import MemoryBroker
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio

START_MS = 1_772_373_900_000
ADA = {"time": "2026-03-01T14:05:00.001Z", "user": "ada"}
ODD = {"time": "2026-03-01T14:05:00.020Z", "user": 'Zoë "z"\r\n'}
NOBODY = {"time": "2026-03-01T14:05:00.300Z"}


def entry(key, value, origin):
    """Return a record with the time and the user of one of the constants."""
    return Entry(key, value, None, origin.get("user", "").encode(), START_MS + int(origin["time"][-4:-1]))


def origin_of(document):
    return {name: document[name] for name in ("time", "user") if name in document}


@pytest_asyncio.fixture
async def service():
    """A store in which `ADA` has written a and b, `ODD` has replaced a, and `NOBODY` has deleted b."""
    broker = MemoryBroker()
    large = bytes(100_000)  # a watch sends such an event apart from the beginning of its line
    broker.append([entry(b"a", b"1", ADA), entry(b"b", large, ADA), entry(b"a", b"2", ODD), entry(b"b", None, NOBODY)])
    async with serving(broker=broker, write_mode=WriteMode.READ_ONLY) as started:
        yield started


@pytest.mark.parametrize(
    ("query", "expected"),
    [("", {"a": ODD}), ("revision=3", {"a": ODD, "b": ADA}), ("revision=2", {"a": ADA, "b": ADA})],
)
async def test_the_items_of_a_list_have_their_last_change_at_its_revision(service, query, expected):
    items = (await service.ask("GET", f"/v1/kv?{query}")).json["items"]
    assert {item["key"]: origin_of(item) for item in items} == expected


async def test_a_watch_has_the_origins_of_puts_deletions_and_previous_values(service):
    watch = await open_watch(await service.connect(), "from=0&previous=true")
    lines = await watch.transactions(until=4)
    assert [origin_of(line) for line in lines] == [ADA, ADA, ODD, NOBODY]
    assert [origin_of(line["events"][0]["previous"] or {}) for line in lines] == [{}, {}, ADA, ADA]


async def test_a_read_of_one_key_has_the_headers_only_on_request(service):
    async def read_headers(query):
        reply = await service.ask("GET", f"/v1/kv/a?{query}")
        assert reply.status == 200
        return reply.header("slkv-time"), reply.header("slkv-user")

    assert await read_headers("metadata=true") == (ODD["time"], "Zo%C3%AB%20%22z%22%0D%0A")
    assert await read_headers("metadata=true&revision=1&format=json") == (ADA["time"], "ada")
    assert await read_headers("") == await read_headers("metadata=false") == (None, None)
    assert (await service.ask("GET", "/v1/kv/a?metadata=1")).problem == "bad-request"


@pytest.mark.parametrize(
    ("other", "expected"), [(ODD, {"time": ODD["time"]}), ({**ODD, "user": "ada"}, {**ODD, "user": "ada"})]
)
async def test_a_line_that_merges_revisions_has_the_latest_time_and_only_a_shared_user(other, expected):
    async with serving(write_mode=WriteMode.READ_ONLY, compaction_lag_seconds=0) as service:
        await service.put("first", b"")
        watch = await open_watch(await service.connect())
        service.broker.append([entry(b"a", b"1", ADA), entry(b"b", b"2", other), entry(b"a", b"3", ADA)])
        service.broker.compact()
        (line,) = await watch.transactions(until=4)
        assert origin_of(line) == expected

"""No answer gives a foreign record a version that a later write can take."""

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.integration.http.watch_stream import open_watch
from tests.support.eventually import eventually
from tests.support.replica.http import Client, Service

pytestmark = pytest.mark.asyncio

VALUE = b"f" * 2000


async def add_foreign_record(leader: Service, value: bytes) -> int:
    """Append a record for the key `a` that the leader can't rewrite, and return its offset."""
    assert leader.replica.committer is not None
    leader.replica.committer.queue.batch_limit_bytes = len(VALUE)
    offset = leader.broker.append([Entry(b"a", value)])
    await eventually(lambda: leader.replica.position > offset)
    return offset


async def test_no_version_of_a_foreign_record_matches_after_later_writes(leader: Service, client: Client) -> None:
    first = (await client.ask("PUT", "/v1/kv/a", body=b"1")).revision
    watch = await open_watch(await leader.connect(), "key=a&previous=true")
    offset = await add_foreign_record(leader, VALUE)
    etag = (await client.ask("GET", "/v1/kv/a")).header("etag") or ""
    assert (await client.ask("GET", "/v1/kv")).json["items"][0]["version"] == 0
    assert (await client.transact({"then": [{"get": "a"}]})).json["results"][0]["items"][0]["version"] == 0
    assert (await client.ask("PUT", "/v1/kv/a", body=b"", if_none_match="*")).header("etag") == '"0"'
    for _ in range(offset + 1):  # the revisions pass the offset of the foreign record
        assert (await client.ask("PUT", "/v1/kv/a", body=b"2")).status == 204
        assert (await client.ask("GET", "/v1/kv/a", if_none_match=etag)).status == 200
        for tag in (etag, etag.removeprefix("W/"), '"0"'):
            assert (await client.ask("PUT", "/v1/kv/a", body=b"stale", if_match=tag)).status == 412
        assert (await client.transact({"if": [{"key": "a", "version": int(etag.strip('W/"'))}]})).status == 412
    assert (await client.ask("GET", f"/v1/kv/a?revision={first}")).header("etag") == etag
    assert (await client.ask("GET", f"/v1/kv?revision={first}")).json["items"][0]["version"] == 0
    (line, *_) = await watch.transactions(until=first + 1)
    assert line["events"][0]["previous"]["version"] == first


async def test_the_weak_tag_is_valid_until_the_value_changes(leader: Service, client: Client) -> None:
    await add_foreign_record(leader, VALUE)
    etag = (await client.ask("GET", "/v1/kv/a")).header("etag") or ""
    for tag in (etag, etag.removeprefix("W/")):
        assert (await client.ask("GET", "/v1/kv/a?wait=0", if_none_match=tag)).status == 304
    await add_foreign_record(leader, VALUE.upper())
    assert (await client.ask("GET", "/v1/kv/a?wait=30", if_none_match=etag)).body == VALUE.upper()

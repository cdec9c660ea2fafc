"""Keys that begin with a zero byte, as Kafka's serializers make them, are ordinary keys."""

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import Client, Service
from tests.support.replica.status import describe_replica

pytestmark = pytest.mark.asyncio


async def test_they_are_written_read_listed_watched_and_deleted(leader: Service, client: Client) -> None:
    watch = await open_watch(await leader.connect(), "prefix=%00")
    written = await client.ask("PUT", "/v1/kv/%00A%00%01", body=b"1")
    condition = {"key": "\0A\0\1", "version": written.revision}
    assert (await client.transact({"if": [condition], "then": [{"put": "\0\0", "value": "2"}]})).status == 200
    assert (await client.ask("GET", "/v1/kv/%00%00")).body == b"2"
    assert await client.values() == {"\0\0": "2", "\0A\0\1": "1"}
    deleted = await client.transact({"then": [{"delete": "\0A", "prefix": True}]})
    changes = changes_of(await watch.transactions(until=deleted.revision))
    assert [change[1:] for change in changes] == [("\0A\0\1", "1"), ("\0\0", "2"), ("\0A\0\1", None)]


async def test_access_rules_cover_them(leader: Service, client: Client) -> None:
    leader.set_policy(build_policy(build_user("rows", "read", "write", prefix="\0\0")))
    for key, status in (("%00%00%07", 204), ("%00%01", 403)):
        assert (await client.ask("PUT", f"/v1/kv/{key}", body=b"1", authorization=bearer("rows"))).status == status


async def test_those_of_another_program_get_a_revision_and_reserved_ones_a_warning(leader: Service) -> None:
    assert describe_replica(leader.replica)["warnings"] == []
    leader.broker.append([Entry(b"\0Zones", b"1"), Entry(bytes(8), b"2")])
    await eventually(lambda: leader.replica.store.get(bytes(8)))
    await leader.ask("PUT", "/v1/kv/key", body=b"")  # the rewrite goes first
    assert leader.replica.store.get_visible(bytes(8)) == (b"2", b"2")
    assert list(leader.replica.follower.warnings()) == ["RecordsLeftOut"]

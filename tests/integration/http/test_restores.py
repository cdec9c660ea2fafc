"""What the clients of a store see during a restore."""

import asyncio
import json

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.leadership.lease_expiry import CHECK_SECONDS
from sharedlogkv_replica.service.past import MAX_SCANS
from tests.support.eventually import eventually
from tests.support.replica import etcd
from tests.support.replica.http import request, serving

pytestmark = pytest.mark.asyncio

PATH = "/v1/restores/0123456789abcdef"
LEASE = {"id": "00000000000000aa", "ttl": 1, "user": "ada", "endsWhenEmpty": False}
ITEM = {"key": "a", "value": "saved", "version": 40, "created": 7, "writes": 3}


async def send(service, step, **members):
    return await service.ask("POST", f"{PATH}/{step}", body=json.dumps(members).encode())


async def begin(service):
    return (await send(service, "begin", backupRevision=50, checksum="0")).json["revision"]


async def test_both_apis_refuse_until_the_end_and_then_show_the_saved_numbers():
    async with serving(write_mode=WriteMode.LEADER, has_etcd_port=True) as service:
        client = await etcd.connect(service)
        poll = asyncio.create_task(service.ask("GET", "/v1/kv/a?wait=60s", if_none_match='"0"'))
        await eventually(lambda: len(service.replica.watches) == 1)
        revision = await begin(service)
        await send(service, "load", revision=revision, items=[ITEM])
        assert (await poll).problem == "not-ready"
        for target in ("/v1/kv/a", "/v1/kv", "/v1/keys", "/v1/watch", "/v1/backup", "/v1/past?at=1", "/v1/changes"):
            assert (await service.ask("GET", target)).problem == "not-ready"
        assert (await etcd.refused(client.call("Range", key=b"a")))[0] == 14

        assert (await send(service, "finish", revision=revision, keys=1)).json == {"done": True, "revision": revision}
        [found] = (await client.call("Range", key=b"a")).kvs
        assert (found.mod_revision, found.create_revision, found.version) == (40, 7, 3)
        assert "compacted" in (await etcd.refused(client.call("Range", key=b"a", revision=50)))[1]


async def test_the_time_of_a_lease_begins_when_the_restore_ends(leader):
    revision, leases = await begin(leader), leader.replica.store.leases
    await send(leader, "load", revision=revision, leases=[LEASE], items=[ITEM | {"lease": LEASE["id"]}])
    await asyncio.sleep(2 * CHECK_SECONDS)  # the timer would have started
    assert leases.timers.deadline(LEASE["id"]) is None
    await send(leader, "finish", revision=revision, keys=1)
    await eventually(lambda: not len(leader.replica.store))


@pytest.mark.parametrize(
    ("item", "problem"),
    [
        (ITEM | {"key": "\0T"}, "key-reserved"),
        (ITEM | {"keyBase64": "YQ=="}, "bad-request"),
        (ITEM | {"lease": "none"}, "bad-request"),
        (ITEM | {"created": 41}, "bad-request"),
        (ITEM | {"version": 51}, "bad-request"),
        ({"key": "a", "version": 1}, "bad-request"),
    ],
)
async def test_an_invalid_item_is_refused(leader, item, problem):
    assert (await send(leader, "load", revision=await begin(leader), items=[item])).problem == problem
    assert len(leader.replica.store) == 0


async def test_only_a_new_log_awaits_a_restore():
    async with serving(write_mode=WriteMode.LEADER, await_restore=True) as new:
        assert (await new.ask("GET", "/v1/kv/a")).problem == "not-ready"
    async with serving(write_mode=WriteMode.LEADER) as old:
        await old.ask("PUT", "/v1/kv/a", body=b"value")
        await old.ask("DELETE", "/v1/kv/a")
        old.replica.state.await_restore()
        assert (await old.ask("GET", "/v1/kv/a")).problem == "key-not-found"


async def test_reads_of_the_past_are_limited_and_end_with_their_clients(leader):
    for number in range(40):
        await leader.ask("PUT", f"/v1/kv/{number}", body=bytes(1 << 19))
    clients = [await leader.connect() for _ in range(3 * MAX_SCANS)]
    for client in clients:
        client.writer.write(request("GET", "/v1/past?at=41"))  # all arrive in one turn of the loop
    await eventually(lambda: leader.rules.past.scans.total >= MAX_SCANS)
    assert (await leader.ask("GET", "/v1/past?at=41")).problem == "overloaded"
    assert leader.rules.past.scans.total == MAX_SCANS
    for client in clients:
        client.cut()
    await eventually(lambda: leader.rules.past.scans.total == 0)

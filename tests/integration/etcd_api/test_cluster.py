"""The store as a cluster of one member: its status, its health, and calls that need a leader."""

import pytest

from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.etcd import connect, refused, serving_etcd
from tests.support.replica.tls_port import TlsPort

pytestmark = pytest.mark.asyncio

NO_LEADER = 14, "etcdserver: no leader"


async def test_the_only_member_leads_at_the_address_that_the_client_has_used(store, client):
    assert (await client.call("Status")).dbSize > 0
    await client.call("Put", key=b"a")
    (member,), status = (await client.call("MemberList")).members, await client.call("Status")
    assert member.ID == status.leader == status.header.member_id != status.header.cluster_id
    assert member.clientURLs == member.peerURLs == [f"http://127.0.0.1:{store.etcd.port}"]
    assert (status.version, status.header.revision, status.dbSize) == ("3.6.0", 2, store.replica.store.size_bytes)
    assert status.raftTerm == status.header.raft_term == store.replica.leader_view.term


async def test_each_store_has_its_own_ids(client):
    async with serving_etcd() as other:
        theirs, ours = (await (await connect(other)).call("Status")).header, (await client.call("Status")).header
    assert theirs.cluster_id != ours.cluster_id
    assert theirs.member_id != ours.member_id


async def test_the_hash_depends_on_the_keys_at_its_revision(client):
    await client.call("Put", key=b"a", value=bytes(1 << 20))
    await client.call("Put", key=b"b", value=bytes(1 << 20))
    before = await client.call("HashKV")
    await client.call("Put", key=b"a", value=b"changed")
    again = await client.call("HashKV", revision=before.hash_revision)
    assert again.hash == before.hash != (await client.call("HashKV")).hash
    assert (again.hash_revision, again.header.revision, again.compact_revision) == (3, 4, -1)


async def test_a_hash_is_never_zero_and_a_compaction_at_its_revision_changes_nothing(client):
    assert (await client.call("Hash")).hash == (await client.call("HashKV")).hash != 0
    for revision in (2, 3):
        await client.call("Put", key=b"a")
        before = await client.call("HashKV")
        await client.call("Compact", revision=revision)
        assert await client.call("HashKV", revision=revision) == before
    assert before.compact_revision == 2


async def test_no_alarm_is_listed_and_none_can_be_raised(client):
    assert not (await client.call("Alarm")).alarms
    assert (await refused(client.call("Alarm", action="ACTIVATE", alarm="NOSPACE")))[0] == 12


async def test_the_health_follows_the_readiness():
    async with serving_etcd(ready=False) as store:
        client = await connect(store)
        changes = await client.open("Health/Watch", pb.HealthCheckRequest())
        assert (await changes.receive()).status == pb.HealthCheckResponse.NOT_SERVING
        for method, fields in (("Range", {"key": b"a"}), ("Put", {"key": b"a"}), ("Status", {}), ("MemberList", {})):
            assert await refused(client.call(method, **fields)) == (14, "etcdserver: server stopped")
        store.broker.fault = None
        assert (await changes.receive()).status == pb.HealthCheckResponse.SERVING
        store.replica.begin_stop()
        assert (await client.call("Health/Check")).status == pb.HealthCheckResponse.NOT_SERVING
        assert await refused(client.call("Health/Check", service="other")) == (5, "unknown service")


@pytest.mark.parametrize("has_tls", [False, True])
async def test_a_new_connection_of_grpc_waits_for_the_end_of_the_replay(has_tls, tmp_path):
    async with serving_etcd(tls=TlsPort(tmp_path) if has_tls else None) as store:
        state = store.replica.state
        serving, state.readiness = state.readiness, Readiness(False, Reason.REPLAYING, "")
        client, gateway = await connect(store), await connect(store, "gateway")
        answer = await client.open("Put", pb.PutRequest(key=b"a", value=bytes(100_000)))
        for _ in range(3):
            assert await refused(gateway.call("Status")) == (14, "etcdserver: server stopped")
        assert answer.queue.empty()
        state.readiness = serving
        assert (await answer.receive()).header.revision == 2


@pytest.mark.idle_time
async def test_calls_that_need_a_leader_end_without_one_and_others_go_on():
    async with serving_etcd(lease_seconds=0.5) as store:
        client, strict = await connect(store), await connect(store, metadata={"hasleader": "true"})
        watch = await strict.open("Watch", pb.WatchRequest(create_request={"key": b"a"}))
        store.broker.fault = Fault.UNREACHABLE
        await eventually(lambda: not store.replica.has_leader())
        with pytest.raises(Exception, match=NO_LEADER[1]):  # noqa: PT012 # `created` may come first
            for _ in range(2):
                await watch.receive()
        assert await refused(strict.call("Range", key=b"a", serializable=True)) == NO_LEADER
        assert (await client.call("Range", key=b"a", serializable=True)).count == 0
        assert (await client.call("Status")).leader == 0

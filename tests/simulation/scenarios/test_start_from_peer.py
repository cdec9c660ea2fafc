"""New replicas start from their peers, and replay the log if that fails."""

import asyncio
import contextlib
import functools
import json
from dataclasses import replace
from unittest import mock

import msgspec
import pytest

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.core.storage.entry_hash import hash_entry
from sharedlogkv_replica.peers import handshake
from sharedlogkv_replica.replication.commit import digest_writer
from sharedlogkv_replica.replication.commit.digest_writer import DigestWriter
from sharedlogkv_replica.replication.start import donor, exchange, peer_start
from sharedlogkv_replica.replication.start.progress import Phase
from tests.chaos.replicas import ETCD_PORT
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.simulation.scenarios import scenario as scenarios
from tests.simulation.scenarios.scenario import find_roles
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.accounts import add_tenant, basic, enable_auth
from tests.support.replica.etcd import GrpcClient

PIECE_BYTES = 256 * 1024

scenario = functools.partial(scenarios.scenario, seeds=(1, pytest.param(2, marks=pytest.mark.slow)))


async def fill(store, *, size_bytes=0):
    """Write some keys, wait until the log names all replicas as donors, and return them, the leader first."""
    roles = await find_roles(store)
    client = await roles[0].connect()
    await client.transact({"then": [{"put": f"small/{number}", "value": str(number)} for number in range(20)]})
    for number in range(size_bytes // PIECE_BYTES):
        assert (await client.ask("PUT", f"/v1/kv/large/{number}", body=b"x" * PIECE_BYTES)).status == 204
    await asyncio.sleep(3)
    return roles


async def join(store, replica=None, **options):
    """Start a replica, by default a new one. Return it with the `start` of its status, as soon as it is Ready."""
    replica = replica or store.add_replica()
    replica.options |= {name.replace("_", "-"): value for name, value in options.items()}
    replica.start()
    await store.until(lambda: replica.is_ready, f"{replica.name} to be Ready", seconds=15)
    return replica, (await replica.status())["start"]


async def begin_to_receive(store):
    """Start a new replica on slow links. Return it and its donor, while the snapshot is on its way."""
    new = store.add_replica()
    for replica in store.replicas:
        store.world.network.slow[replica.address, new.address] = 0.02
    new.start()
    await store.until(lambda: new.app and new.app.replica.follower.start.phase is Phase.RECEIVING, "a snapshot")
    [giver] = [replica for replica in store.replicas if replica.name == new.app.replica.follower.start.donor]
    return new, giver


def failures_of(replica):
    return [fields["reason"] for fields in replica.logged("a start from a peer was given up")]


async def check_replayed(store, new, *failures):
    """Check that `new` has replayed the log after these failures, and that these have left no trace."""
    await store.until(lambda: new.is_ready, f"{new.name} to be Ready")
    status = await new.status()
    assert failures_of(new) == list(failures)
    assert (status["start"]["source"], status["start"]["donor"], status["warnings"]) == ("log", None, [])
    assert status["start"]["fallbackReason"]
    count = await new.metric(f'slkv_replica_start_fallbacks_total{{reason="{failures[-1]}"}}')
    assert count == failures.count(failures[-1])
    assert await new.metric("slkv_replica_follower_starts_total") == 1
    assert (await new.items())["small/7"][1] == "7"
    return status["start"]


def patch_donations(name, wrap):
    """Replace a method of all snapshots by `wrap`, which gets the original method as its first argument."""
    original = getattr(donor.Donation, name)
    return mock.patch.object(donor.Donation, name, lambda *arguments: wrap(original, *arguments))


@scenario()
async def test_a_new_replica_starts_from_a_follower_while_clients_write(store):
    leader, *followers = await fill(store, size_bytes=1 << 20)
    client = await leader.connect()
    joining = asyncio.create_task(join(store))
    while not joining.done():
        await client.ask("PUT", "/v1/kv/small/0", body=b"%f" % clock.monotonic())
        await asyncio.sleep(0.005)
    new, start = joining.result()
    [giver] = [follower for follower in followers if follower.name == start["donor"]]
    assert start | {"seconds": 0} == {
        "source": "peer", "donor": giver.name, "phase": "done", "progress": 1, "seconds": 0, "fallbackReason": None
    }  # fmt: skip
    assert not new.logged("replay started")
    await asyncio.sleep(1)
    assert await new.items() == await leader.items()
    assert await new.metric('slkv_replica_start_seconds{source="peer"}') == start["seconds"]
    assert await giver.metric('slkv_replica_snapshots_sent_total{result="complete"}') == 1


@scenario(replicas=1, lease_seconds=30)
async def test_a_start_beside_an_idle_leader_does_not_wait_for_its_next_heartbeat(store):
    await fill(store)
    end = store.broker.end
    await store.until(lambda: store.broker.end > end + 1, "heartbeats")
    _, start = await join(store)
    assert start["donor"] == "replica1"
    assert start["seconds"] < 0.2


@scenario(replicas=1, etcd_port=ETCD_PORT, etcd_user_management="true")
async def test_a_replica_from_a_peer_leads_with_its_leases_users_and_request_ids(store):
    [old] = await find_roles(store)
    client = await old.connect()
    lease = await client.grant(20)
    await client.transact({"then": [{"put": "shop/leased", "value": "1", "lease": lease}]})
    first = await client.ask("PUT", "/v1/kv/shop/once", body=b"1", idempotency_key="once")
    await client.ask("PUT", "/v1/kv/shop/once", body=b"2")
    await fill(store)
    new, start = await join(store)
    assert start["source"] == "peer"
    await old.stop()
    await find_roles(store)

    client = await new.connect()
    assert (await client.ask("PUT", "/v1/kv/shop/once", body=b"1", idempotency_key="once")).revision == first.revision
    assert (await client.ask("GET", "/v1/kv/shop/once")).body == b"2"
    assert (await client.ask("GET", f"/v1/leases/{lease}")).json["keys"] == [{"key": "shop/leased"}]

    root = GrpcClient(ETCD_PORT, host=new.address)
    store.clients.append(root)
    await add_tenant(root, "shop")
    await enable_auth(root)
    _, start = await join(store, old)
    assert start["source"] == "peer"
    await new.stop()
    await find_roles(store)
    assert (await old.ask("PUT", "/v1/kv/shop/a", body=b"1", authorization=basic("shop"))).status == 204
    assert (await old.ask("PUT", "/v1/kv/other", body=b"1", authorization=basic("shop"))).status == 403
    await asyncio.sleep(21)
    assert (await old.ask("GET", "/v1/kv/shop/leased", authorization=basic("shop"))).status == 404


@scenario(replicas=0)
async def test_a_chain_of_rollouts_keeps_the_history_that_the_log_has_lost(store):
    store.broker.compaction_lag_seconds = 10
    store.add_replica()
    store.add_replica()
    await store.start()
    client = await (await find_roles(store))[0].connect()
    revisions = [(await client.ask("PUT", "/v1/kv/key", body=value)).revision for value in (b"a", b"b", b"c")]
    await asyncio.sleep(11)
    store.broker.compact_below(store.broker.end)
    assert b"a" not in {value for _, _, value, _ in store.broker.records}

    for replica in store.replicas * 2:
        await replica.stop()
        await find_roles(store)
        _, start = await join(store, replica)
        assert start["source"] == "peer"
        await asyncio.sleep(2)

    for replica in store.replicas:
        assert (await replica.ask("GET", f"/v1/kv/key?revision={revisions[0]}")).body == b"a"
        watch = await open_watch(await replica.connect(), f"key=key&from={revisions[0] - 1}")
        changes = changes_of(await watch.transactions(until=revisions[-1]))
        assert changes == list(zip(revisions, ["key"] * 3, "abc", strict=True))


@scenario(replicas=1)
async def test_more_replicas_than_a_donor_serves_at_once_all_start_from_it(store):
    [leader] = await fill(store, size_bytes=1 << 20)
    open_snapshots, counts = leader.app.replica.state.open_snapshots, []
    with patch_donations("next_piece", lambda make, self: counts.append(len(open_snapshots)) or make(self)):
        joined = await asyncio.gather(*(join(store) for _ in range(donor.MAX_SNAPSHOTS + 2)))
    assert {start["donor"] for _, start in joined} == {leader.name}
    assert max(counts) == donor.MAX_SNAPSHOTS
    assert open_snapshots == []


@scenario(replicas=1)
async def test_the_option_forces_a_replay(store):
    await fill(store)
    new, start = await join(store, start_from="log")
    assert (start["source"], start["fallbackReason"], failures_of(new)) == ("log", None, [])


@scenario()
async def test_a_dead_donor_delays_the_start_only_a_little(store):
    leader, *followers = await fill(store)
    new = store.add_replica()
    store.world.network.cut(*((new.address, follower.address) for follower in followers))
    _, start = await join(store, new)
    assert (start["donor"], failures_of(new)) == (leader.name, [])
    assert start["seconds"] < 0.6


@scenario()
async def test_a_store_whose_replicas_have_all_gone_replays_soon(store):
    old = await fill(store)
    for replica in old:
        replica.kill()
    await asyncio.sleep(3)
    new = store.add_replica()
    store.world.network.cut(*((new.address, replica.address) for replica in old))
    new.start()
    assert (await check_replayed(store, new, "unreachable"))["seconds"] < 0.5


@scenario()
async def test_replicas_that_all_restart_at_once_do_not_wait_for_each_other(store):
    for replica in await fill(store):
        replica.kill()
    await store.start()
    for replica in store.replicas:
        assert (await replica.status())["start"]["seconds"] < 0.5
        assert {line["detail"] for line in replica.logged("refused a peer")} <= {"this replica follows no log yet"}


@scenario(replicas=1)
async def test_a_single_replica_does_not_dial_its_earlier_life(store):
    [replica] = await fill(store)
    replica.kill()
    replica.start()
    assert (await check_replayed(store, replica, "no-donor"))["seconds"] < 0.1


@scenario(replicas=2)
async def test_beside_a_leader_without_digests_a_replica_replays_soon(store):
    with mock.patch.object(DigestWriter, "add_to", lambda _, header, *__, **___: header):
        leader, _ = await fill(store)
        idle, _ = await join(store)
        assert (await check_replayed(store, idle, "no-donor"))["seconds"] < 0.1
        client = await leader.connect()
        writes = {"then": [{"put": f"busy/{number}", "value": ""} for number in range(100)]}
        for _ in range(3):
            await client.transact(writes)
        joining = asyncio.create_task(join(store))
        while not joining.done():
            await client.transact(writes)
            await asyncio.sleep(0.05)
        assert (await check_replayed(store, joining.result()[0], "no-donor"))["seconds"] < 1


@scenario(replicas=1)
async def test_a_replica_of_a_copied_log_does_not_dial_the_donors_of_the_original(store):
    [leader] = await fill(store)
    digest = digest_writer.Digest
    with mock.patch.object(digest_writer, "Digest", lambda _, *fields: digest("the original", *fields)):
        await asyncio.sleep(2)
        new, _ = await join(store)
    assert (await check_replayed(store, new, "no-donor"))["seconds"] < 0.1
    assert not any(leader.app.replica.donor.results.values())


async def send_restore(replica, step, **members):
    answer = await replica.ask("POST", f"/v1/restores/{'0' * 16}/{step}", body=json.dumps(members).encode())
    assert answer.status == 200, answer
    return answer.json


def list_saved_items(numbers):
    """Return items of a backup, whose versions are in no order."""
    versions = {number: 1 + number * 37 % 1000 for number in numbers}
    return [{"key": f"{n}", "value": "saved", "version": v, "created": v, "writes": 1} for n, v in versions.items()]


@scenario(replicas=1, await_restore="true")
async def test_replicas_that_start_before_and_during_a_restore_refuse_clients_until_its_end(store):
    [leader] = await find_roles(store)
    await asyncio.sleep(3)
    before, before_start = await join(store)
    assert (await before.ask("GET", "/v1/kv/1")).status == 503
    revision = (await send_restore(leader, "begin", backupRevision=1000, checksum="0"))["revision"]
    await send_restore(leader, "load", revision=revision, items=list_saved_items(range(300)))
    during, during_start = await join(store)
    assert (before_start["source"], during_start["source"], failures_of(during)) == ("peer", "peer", [])
    assert (await during.ask("GET", "/v1/kv/1")).status == 503

    await send_restore(during, "load", revision=revision, items=list_saved_items(range(300, 600)))
    await send_restore(during, "finish", revision=revision, keys=600)
    after, after_start = await join(store)
    assert (after_start["source"], failures_of(after)) == ("peer", [])
    await asyncio.sleep(3)
    for replica in (before, during, after):
        assert await replica.items() == await leader.items()
        status = await replica.status()
        assert (status["digest"]["state"], status["store"]["oldestRevision"]) == ("matches", revision)


@scenario(replicas=1)
async def test_a_replica_of_an_earlier_release_is_not_asked_for_a_snapshot(store):
    [leader] = await fill(store)
    challenge = handshake.Challenge
    with mock.patch.object(handshake, "Challenge", lambda *fields, **_: challenge(*fields)):
        new, _ = await join(store)
    assert "earlier release" in (await check_replayed(store, new, "unreachable"))["fallbackReason"]
    assert not any(leader.app.replica.donor.results.values())


@scenario()
async def test_donors_refuse_another_layout_and_another_store(store):
    await fill(store)
    with mock.patch.object(exchange, "LAYOUT_VERSION", 0):
        new, _ = await join(store)
    assert "layout" in (await check_replayed(store, new, "refused", "refused"))["fallbackReason"]
    stranger = store.add_replica()
    stranger.options["owner"] = "another"
    stranger.start()
    await store.until(lambda: stranger.app and stranger.app.replica.state.has_map, "the replay")
    status = await stranger.status()
    assert (status["reason"], status["start"]["source"]) == ("LogOwnedElsewhere", "log")
    assert "another store" in status["start"]["fallbackReason"]


@scenario(replicas=2)
async def test_a_new_replica_inherits_no_key_that_the_log_has_lost(store):
    await (await find_roles(store))[0].ask("PUT", "/v1/kv/lost", body=b"1")
    beginning = store.broker.end
    await fill(store)
    store.broker.delete_before(beginning)
    new, start = await join(store, first_offset=beginning)
    assert (start["source"], failures_of(new)) == ("log", ["refused", "refused"])
    assert "lost" not in await new.items()


@scenario()
async def test_a_donor_that_dies_is_replaced_by_another(store):
    leader, *_ = await fill(store, size_bytes=2 << 20)
    new, giver = await begin_to_receive(store)
    giver.kill()
    await store.until(lambda: new.is_ready, "the start")
    start = (await new.status())["start"]
    assert (start["source"], start["fallbackReason"], failures_of(new)) == ("peer", None, ["interrupted"])
    assert await new.items() == await leader.items()


@scenario(replicas=1)
async def test_a_silent_donor_is_given_up(store):
    await fill(store, size_bytes=2 << 20)
    new, giver = await begin_to_receive(store)
    with giver.paused():
        await store.until(lambda: new.is_ready, "the replay", seconds=6)
        assert (await new.status())["start"]["source"] == "log"
        assert failures_of(new) in (["slow"], ["interrupted"])  # the connection has the same timeout


@scenario(replicas=1)
async def test_a_donor_that_trickles_is_given_up(store):
    async def trickle(make, self):
        await asyncio.sleep(2)
        return await make(self)

    await fill(store, size_bytes=2 << 20)
    with patch_donations("next_piece", trickle):
        new, _ = await join(store)
    assert (await check_replayed(store, new, "slow"))["seconds"] < 5


@scenario(replicas=1)
async def test_a_snapshot_far_behind_the_log_is_not_loaded(store):
    def lag(create, self, *arguments):
        create(self, *arguments)
        self.offer = msgspec.structs.replace(self.offer, position=Position(1))

    await fill(store)
    with mock.patch.object(peer_start, "MIN_TAIL_OFFSETS", 10), patch_donations("__init__", lag):
        new, _ = await join(store)
    await check_replayed(store, new, "lagging")


@scenario(replicas=2)
async def test_a_damaged_snapshot_is_dropped(store):
    async def flip(make, self):
        piece = await make(self)
        return piece and piece.replace(b"small/7", b"small/x")

    await fill(store)
    with patch_donations("next_piece", flip):
        new, _ = await join(store)
    await check_replayed(store, new, "damaged", "damaged")


@scenario(replicas=2)
async def test_a_wrong_map_is_never_served_although_its_donor_finds_it_right(store):
    leader, follower = await fill(store)
    wrong = follower.app.replica.store
    rev, value = wrong.get(b"small/7")
    wrong.apply([(0, b"small/7", b"wrong", rev)])
    wrong.key_sum.add(b"small/7", hash_entry(b"small/7", rev, value) - hash_entry(b"small/7", rev, b"wrong"))
    new, start = await join(store)
    assert (start["donor"], failures_of(new)) == (leader.name, ["differs"])
    assert await new.items() == await leader.items()


@scenario(replicas=1)
async def test_a_snapshot_beyond_the_end_of_the_log_is_no_loss_of_records(store):
    def advance(create, self, state, *arguments):
        with mock.patch.object(state.parts, "lag", replace(state.parts.lag, position=state.position + 1000)):
            create(self, state, *arguments)

    [leader] = await fill(store)
    revision = leader.app.replica.revision
    with patch_donations("__init__", advance):
        new, _ = await join(store)
    await asyncio.sleep(3)
    await check_replayed(store, new, "log")
    assert leader.app.replica.revision == revision


@scenario(replicas=1)
async def test_without_a_digest_after_the_snapshot_the_replica_stays_unready_and_then_replays(store):
    [leader] = await fill(store)
    store.world.network.cut((leader.address, BROKER_HOST))
    new = store.add_replica()
    new.start()
    await asyncio.sleep(3)
    status = await new.status()
    assert (status["ready"], status["reason"], status["start"]["phase"]) == (False, "Replaying", "verifying")
    assert (await new.ask("GET", "/v1/kv/small/7")).status == 503
    await check_replayed(store, new, "no-digest")


@scenario(replicas=1)
async def test_a_donor_ends_a_snapshot_in_a_shortage(store):
    await fill(store, size_bytes=4 << 20)
    new, giver = await begin_to_receive(store)
    with used_memory(giver, share=0.99):
        await store.until(lambda: giver.logged("gave up a snapshot"), "the end of the snapshot", seconds=0.5)
    assert "memory is short" in (await check_replayed(store, new, "interrupted"))["fallbackReason"]


@scenario(replicas=1)
async def test_a_receiver_drops_a_snapshot_in_a_shortage(store):
    await fill(store, size_bytes=2 << 20)
    new, _ = await begin_to_receive(store)
    with used_memory(new, share=1):
        await store.until(lambda: failures_of(new), "the end of the snapshot")
    await check_replayed(store, new, "memory")


@contextlib.contextmanager
def used_memory(replica, *, share):
    meter = replica.meter
    with mock.patch.object(meter, "used_bytes", int(share * meter.limit_bytes)):
        yield


@scenario(replicas=1)
async def test_a_donor_frees_the_snapshot_of_a_receiver_that_stalls(store):
    await fill(store, size_bytes=4 << 20)
    new, giver = await begin_to_receive(store)
    with new.paused():
        await store.until(lambda: not giver.app.replica.state.open_snapshots, "the end of the snapshot", seconds=7)
    assert await giver.metric('slkv_replica_snapshots_sent_total{result="aborted"}') == 1
    await store.until(lambda: new.is_ready, "the replay")


@scenario(replicas=2, drain_seconds=5)
async def test_a_stopping_replica_finishes_its_snapshot_and_takes_no_other(store):
    leader, _ = await fill(store, size_bytes=2 << 20)
    new, giver = await begin_to_receive(store)
    stopping = asyncio.create_task(giver.stop())
    _, later = await join(store)
    await store.until(lambda: new.is_ready, "the start")
    assert ((await new.status())["start"]["donor"], later["donor"]) == (giver.name, leader.name)
    await stopping


@scenario(replicas=2)
async def test_a_replica_from_a_peer_notices_a_loss_and_then_replays(store):
    leader, _ = await fill(store)
    kept_end = store.broker.end
    await leader.ask("PUT", "/v1/kv/lost", body=b"1")
    new, start = await join(store)
    assert start["source"] == "peer"
    for replica in store.replicas[:2]:
        replica.kill()
    store.broker.lose_from(kept_end)
    store.broker.append([Entry(b"\x00B", b"")])
    await store.until(lambda: new.is_ready and new.app.replica.state.lost.skip, "the skip")
    status = await new.status()
    assert (status["start"]["source"], status["warnings"][0]["reason"]) == ("log", "WritesLost")
    assert "lost" not in await new.items()

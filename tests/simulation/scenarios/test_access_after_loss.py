"""A loss of records neither opens a closed store nor gives a right back. Odd records stop no store."""

import asyncio

from sharedlogkv_replica.core.access.accounts import User
from sharedlogkv_replica.core.control_records import LossAcceptance, encode_control_record
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.account_changes import LoadAccounts
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.replication.commit.recovery_writer import COPY_SECONDS
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_last_copy import join_by_replay
from tests.simulation.scenarios.test_users import connect, put
from tests.support.log.memory import Fault
from tests.support.replica.accounts import add_tenant, authenticate, basic, enable_auth, password_of, range_of

with_users = scenario(replicas=2, seeds=[1], etcd_port=ETCD_PORT, etcd_user_management="true")

TENANTS = ("revoked", "deleted", "changed", "narrowed", "kept")


async def put_as(replica, name, password=None):
    return await put(replica, f"{name}/key", authorization=basic(name, password))


async def put_at_all(store):
    return {await put(replica, "key") for replica in store.replicas}


async def wait_for_skip(store, *replicas):
    for replica in replicas or store.replicas:
        await store.until(lambda each=replica: each.is_ready and each.app.replica.state.lost.skipped_to, "the skip")


async def restart_all(store, lose=lambda: None, **options):
    """Let no replica run through `lose`. Return the next leader."""
    for replica in store.replicas:
        replica.kill()
        replica.options |= {name.replace("_", "-"): value for name, value in options.items()}
    lose()
    await store.start()
    return (await find_roles(store))[0]


async def close_store(store):
    """Return a client of `root`, and the offsets before and after `AuthEnable`."""
    root = connect(store, (await find_roles(store))[0])
    await root.call("UserAdd", name="root", password=password_of("root"))
    await root.call("UserGrantRole", user="root", role="root")
    before = store.broker.end
    await root.call("AuthEnable")
    after = store.broker.end
    await authenticate(root, "root")
    await asyncio.sleep(2)
    return root, before, after


async def take_rights(store):
    """Add tenants, and take their rights in each way. Return the offset between both."""
    root, *_ = await close_store(store)
    for name in TENANTS:
        await add_tenant(root, name)
    end = store.broker.end
    await root.call("UserRevokeRole", name="revoked", role="revoked")
    await root.call("UserDelete", name="deleted")
    await root.call("UserChangePassword", name="changed", password="new")
    await root.call("RoleRevokePermission", role="narrowed", **range_of("narrowed"))
    await asyncio.sleep(1)
    return end


async def assert_rights_are_taken(store):
    for replica in store.replicas:
        assert [await put_as(replica, name) for name in TENANTS] == [403, 401, 401, 403, 204]
        assert await put_as(replica, "changed", "new") == 204


async def assert_in_doubt(store):
    for replica in store.replicas:
        reply = await replica.ask("GET", "/v1/kv/key?consistency=eventual")
        assert (reply.status, b"etcdctl auth disable" in reply.body) == (401, True)


@with_users
async def test_an_auth_enable_in_a_lost_tail_is_written_again(store):
    end = store.broker.end
    await close_store(store)
    store.broker.lose_from(end)
    await wait_for_skip(store)
    leader = await restart_all(store)
    assert (await put_at_all(store), await put_as(leader, "root")) == ({401}, 204)


@with_users
async def test_the_accounts_in_a_lost_beginning_are_written_again(store):
    await take_rights(store)
    store.broker.delete_before(beginning := store.broker.end)
    await asyncio.sleep(15)
    await restart_all(store, first_offset=beginning)
    assert await put_at_all(store) == {401}
    await assert_rights_are_taken(store)


@with_users
async def test_a_beginning_that_is_lost_while_no_replica_runs_closes_the_store_even_once_accepted(store):
    _, _, after = await close_store(store)
    await restart_all(store, lambda: store.broker.delete_before(after))
    await assert_in_doubt(store)
    await restart_all(store, first_offset=after, lost_revision=100)
    await wait_for_skip(store)
    await assert_in_doubt(store)
    await restart_all(store, etcd_user_management="false")
    assert await put_at_all(store) == {204}


@with_users
async def test_after_an_accepted_middle_only_auth_disable_opens_the_store(store):
    _, before, after = await close_store(store)
    acceptance = encode_control_record(LossAcceptance(store.replicas[0].app.replica.state.log_id))
    leader = await restart_all(
        store, lambda: (store.broker.lose_between(before, after), store.broker.append([acceptance]))
    )
    await authenticate(root := connect(store, leader), "root")
    await add_tenant(root, "shop")
    await assert_in_doubt(store)
    await root.call("AuthDisable")
    await restart_all(store)
    assert await put_at_all(store) == {204}


@with_users
async def test_a_tail_that_is_lost_while_no_replica_runs_closes_a_store_with_a_root(store):
    _, before, _ = await close_store(store)
    await restart_all(store, lambda: store.broker.lose_from(before), lost_revision=100)
    await wait_for_skip(store)
    await assert_in_doubt(store)


@with_users
async def test_an_open_store_stays_open_after_losses_that_its_replicas_have_seen(store):
    root, *_ = await close_store(store)
    await root.call("AuthDisable")
    end = store.broker.end
    assert await put_at_all(store) == {204}
    store.broker.lose_from(end)
    await wait_for_skip(store)
    assert await put_at_all(store) == {204}
    await asyncio.sleep(1)
    store.broker.delete_before(beginning := store.broker.end)
    await asyncio.sleep(15)
    await restart_all(store, first_offset=beginning)
    assert await put_at_all(store) == {204}


@with_users
async def test_a_store_without_accounts_stays_open_after_a_tail_that_no_replica_has_seen_lost(store):
    end = store.broker.end
    assert await put_at_all(store) == {204}
    await restart_all(store, lambda: store.broker.lose_from(end), lost_revision=100)
    await wait_for_skip(store)
    assert await put_at_all(store) == {204}


@scenario(replicas=0, seeds=[1], etcd_port=ETCD_PORT, etcd_user_management="true", first_offset=1)
async def test_a_store_in_an_adopted_topic_that_begins_late_is_open(store):
    store.broker.append([Entry(b"gone", b""), Entry(b"kept", b"")])
    store.broker.delete_before(1)
    store.add_replica()
    await store.start()
    assert await put_at_all(store) == {204}
    await restart_all(store)
    assert await put_at_all(store) == {204}


@with_users
async def test_rights_that_a_lost_tail_has_taken_are_at_no_time_back(store):
    store.broker.lose_from(await take_rights(store))

    async def try_reads(replica, name):
        while not replica.app.replica.state.lost.skipped_to:
            reply = await replica.ask("GET", f"/v1/kv/{name}/key?consistency=eventual", authorization=basic(name))
            assert reply.status in (401, 403, 503)
            await asyncio.sleep(0.1)

    async with asyncio.timeout(30):
        await asyncio.gather(*(try_reads(replica, name) for replica in store.replicas for name in TENANTS[:-1]))
    await wait_for_skip(store)
    await assert_rights_are_taken(store)
    states = [replica.app.replica.state for replica in store.replicas]
    await asyncio.sleep(COPY_SECONDS + 5)
    assert not any(state.accounts.copy_parts or state.accounts.kept_copies for state in states)


@with_users
async def test_an_accepted_middle_gives_no_right_back(store):
    start, end = await take_rights(store), store.broker.end
    await asyncio.sleep(5)
    store.broker.lose_between(start, end)
    new = await join_by_replay(store)
    assert await put_as(new, "deleted") == 503
    store.replicas[0].app.replica.repairer.accept_loss()
    await asyncio.sleep(30)
    await assert_rights_are_taken(store)


@with_users
async def test_an_emptied_log_gets_the_accounts_again_once_the_loss_is_accepted(store):
    await take_rights(store)
    store.broker.empty()
    await asyncio.sleep(15)
    for replica in store.replicas:
        replica.app.replica.repairer.accept_loss()
    await wait_for_skip(store)
    await restart_all(store)
    assert await put_at_all(store) == {401}
    await assert_rights_are_taken(store)


@with_users
async def test_accounts_that_take_several_batches_are_back_before_the_skip(store):
    leader, follower = await find_roles(store)
    end, users = store.broker.end, {f"{number:0250}": User() for number in range(1100)}
    await leader.app.replica.write(Transaction((LoadAccounts({}, users),)))
    await asyncio.sleep(1)
    leader.kill()
    store.broker.lose_from(end)
    await wait_for_skip(store, follower)
    accounts = follower.app.replica.state.accounts
    assert (accounts.users.keys(), len(accounts.copy_parts)) == (users.keys(), 2)


@with_users
async def test_a_follower_tells_a_new_leader_of_lost_revocations_even_after_the_skip(store):
    end = await take_rights(store)
    leader, follower = await find_roles(store)
    with follower.paused():
        leader.kill()
        store.broker.lose_from(end)
        leader.options["lost-revision"] = 100
        leader.start()
        await wait_for_skip(store, leader)
        await authenticate(root := connect(store, leader), "root")
        await add_tenant(root, "later")
    await wait_for_skip(store)
    await store.until(lambda: not follower.app.replica.state.accounts.kept_copies, "the recovery")
    await assert_rights_are_taken(store)
    assert await put_as(follower, "later") == 204


@with_users
async def test_a_write_that_was_checked_by_lost_records_is_refused(store):
    leader, follower = await find_roles(store)
    await enable_auth(root := connect(store, leader))
    await add_tenant(root, "shop")
    end = store.broker.end
    await add_tenant(root, "blog")
    assert await put_as(follower, "shop") == 204
    with follower.cut_from_log():
        store.broker.lose_from(end)
        await wait_for_skip(store, leader)
        await root.call("UserRevokeRole", name="shop", role="shop")
        assert await put_as(follower, "shop") == 503
    assert (await leader.ask("GET", "/v1/kv/shop/key", authorization=basic("root"))).status == 404


@with_users
async def test_a_first_login_with_a_password_works_without_the_log(store):
    await close_store(store)
    leader, follower = await find_roles(store)
    with leader.cut_from_log(), follower.cut_from_log():
        await asyncio.sleep(5)
        for password, statuses in (("wrong", (503, 504)), (None, (404,))):
            reply = await follower.ask("GET", "/v1/kv/key?consistency=eventual", authorization=basic("root", password))
            assert reply.status in statuses


@with_users
async def test_a_replica_that_cannot_catch_up_refuses_no_password_for_good(store):
    root, *_ = await close_store(store)
    _, follower = await find_roles(store)
    await root.call("UserAdd", name="new", password=password_of("new"))
    await asyncio.sleep(1)
    with follower.cut_from_log():
        await root.call("UserGrantRole", user="new", role="root")
        assert await put_as(follower, "new") == 503


@scenario(replicas=1, seeds=[1])
async def test_numbers_out_of_range_break_neither_writes_nor_the_status(store):
    odd = {
        b"\0Slkv/skip": b'{"revision":2,"timeMs":%d}',
        b"\0Slkv/loss": b'{"revision":%d}',
        b"\0Slkv/compact": b'{"revision":%d}',
        b"\0T": b'{"term":1,"batch":99,"records":0,"revision":%d}',
        b"\0L": b'{"kind":"claim","producerId":7,"epoch":1,"replica":"x","address":"","leaseMs":%d}',
        b"\0E" + b"1" * 16: b'{"ttl":%d000,"user":"","endsWhenEmpty":false}',
    }
    entries = [Entry(key, value % (2**63 - 1)) for key, value in odd.items()]
    leader = await restart_all(store, lambda: store.broker.append(entries))
    written = await leader.ask("PUT", "/v1/kv/key", body=b"")
    assert (written.status, written.revision < 100, await leader.warnings()) == (204, True, [])
    assert (await leader.ask("GET", "/v1/backup/leases")).status == 200


@with_users
async def test_a_backup_has_a_lost_auth_enable_before_the_leader_writes_it_again(store):
    _, before, _ = await close_store(store)
    _, follower = await find_roles(store)
    store.broker.fault = Fault.WRITE_REFUSED
    store.broker.lose_from(before)
    await asyncio.sleep(10)
    assert follower.logged("stopped following the log")
    reply = await follower.ask("GET", "/v1/backup?accounts=count&format=3", authorization=basic("root"))
    assert reply.json["accounts"]["authEnabled"]


@with_users
async def test_users_without_a_state_record_close_the_store(store):
    root, _, _ = await close_store(store)
    start = store.broker.end
    await add_tenant(root, "shop")

    def lose():
        store.broker.compaction_lag_seconds = 0
        store.broker.compact_below(store.broker.end)  # only the newest state record is left
        store.broker.compaction_lag_seconds = 600
        store.broker.lose_from(start)

    await restart_all(store, lose)
    assert await put_at_all(store) == {401}

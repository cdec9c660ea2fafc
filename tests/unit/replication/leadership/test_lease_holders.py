"""The holder of a lease is told from a later user of its name, also after a restore or a checkpoint."""

import pytest

from sharedlogkv_replica.core.lease.lease_records import FROM_ACCOUNT, Lease, decode_lease, encode_lease
from sharedlogkv_replica.core.records import lease_id_of
from tests.support.replica.tenant_store import tenant_store
from tests.support.virtual_time import in_virtual_time


async def hold(store, user):
    await store.call(user, "LeaseGrant", ID=1, TTL=600)
    await store.call(user, "Put", key=b"/app/lock", lease=1)


async def try_to_use(store, user):
    """Return whether a keepalive and a revocation succeed."""
    renewed = await store.call(user, "LeaseKeepAlive", ID=1)
    return renewed.TTL > 0, not await store.refusal(user, "LeaseRevoke", ID=1)


@pytest.mark.parametrize(("prefix", "is_holder"), [("/app/", True), ("/other/", False)])
@in_virtual_time
async def test_a_restored_lease_needs_its_name_and_a_right_on_one_key(prefix, is_holder):
    async with tenant_store() as source, tenant_store() as target:
        source.set_access({"app": "/app/"}, {})
        await hold(source, "app")
        await source.call("admin", "Put", key=b"/admin/key", lease=1)
        target.set_access({"app": prefix, "neighbour": "/"}, {})
        await target.restore(source)
        assert await try_to_use(target, "neighbour") == (False, False)
        assert await try_to_use(target, "app") == (is_holder, is_holder)


@in_virtual_time
async def test_a_user_of_the_file_keeps_its_lease_under_another_rule():
    async with tenant_store() as store:
        store.set_access({"app": "/app/"}, {})
        await hold(store, "app")
        store.set_access({"app": "/other/"}, {})
        assert await try_to_use(store, "app") == (True, True)


@in_virtual_time
async def test_a_user_from_etcds_api_does_not_inherit_the_keys_of_a_user_of_the_file():
    async with tenant_store() as store:
        store.set_access({"other": "/app/"}, {})
        await hold(store, "other")
        store.set_access({}, {})
        await store.add_tenant("other")
        assert await try_to_use(store, "other") == (False, False)


def test_a_checkpoint_keeps_the_source_of_a_lease():
    lease = Lease(600, "app", False, source=FROM_ACCOUNT)
    record = encode_lease(lease_id_of(1), lease.with_checkpoint(300, 1))
    assert decode_lease(record.value).without_checkpoint() == lease

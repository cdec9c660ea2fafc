"""Ways in which one tenant could take the room of another. tests/property/test_tenants.py combines them at random."""

import pytest

from tests.support.replica.tenant_store import NO_SPACE, below, tenant_store
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(
    "keys", [below("/"), below(""), below("/a/m"), below("/b/m"), (b"/a/d", b"/c/z"), (b"/a/d", b"\x00")]
)
@in_virtual_time
async def test_one_more_role_leaves_each_tenant_its_quota(keys):
    async with tenant_store() as store:
        quotas = {"a": 300_000, "b": 100_000, "c": 100_000}
        store.set_access({}, {"/a/": quotas["a"]}, defaultQuotaBytes=100_000)
        for name in quotas:
            await store.add_tenant(name)
            assert await store.put(name, f"/{name}/data".encode(), 40_000) == ""
        await store.grant("ops", keys)
        for name, max_bytes in quotas.items():
            assert await store.put(name, f"/{name}/more".encode(), max_bytes - 39_999) == NO_SPACE
            assert await store.put(name, f"/{name}/more".encode(), max_bytes - 40_000) == ""
            status = await store.call(name, "Status")
            assert status.dbSize == status.dbSizeQuota == max_bytes


@in_virtual_time
async def test_the_keys_and_leases_of_a_tenant_leave_room_for_the_other_quota():
    async with tenant_store(max_bytes=500_000) as store:
        store.set_access({}, {}, defaultQuotaBytes=240_000)
        await store.add_tenant("a")
        await store.add_tenant("b")
        assert await store.put("a", b"/a/data", 230_000) == ""
        assert await store.fill_with_leases("a") == 32
        assert await store.put("b", b"/b/data", 240_000) == ""


@in_virtual_time
async def test_further_users_give_a_tenant_no_further_leases_even_after_a_restore():
    prefixes = {f"a{number}": "/a/" for number in range(6)}
    async with tenant_store() as source, tenant_store() as target:
        for store in (source, target):
            store.set_access(prefixes, {"/a/": 6000})
        await source.add_tenant("a")
        assert [await source.fill_with_leases(user) for user in ("a", *prefixes)] == [42, 0, 0, 0, 0, 0, 0]
        await target.restore(source)
        assert await target.fill_with_leases("a0") == 0


@pytest.mark.parametrize(
    ("method", "fields"),
    [
        ("UserDelete", {"name": "a"}),
        ("UserRevokeRole", {"name": "a", "role": "a"}),
        ("RoleDelete", {"role": "a"}),
        ("UserGrantRole", {"user": "a", "role": "b"}),
    ],
)
@in_virtual_time
async def test_leases_stay_with_their_quota_when_the_rights_of_their_user_change(method, fields):
    async with tenant_store() as store:
        store.set_access({}, {}, defaultQuotaBytes=6000)
        await store.add_tenant("a")
        await store.add_tenant("b")
        assert await store.fill_with_leases("a") == 42
        await store.call("admin", method, **fields)
        await store.grant("next", below("/a/"))
        await store.add_user("next", "next")
        assert await store.fill_with_leases("next") == 0
        assert await store.put("b", b"/b/data", 6000) == ""


@pytest.mark.parametrize("prefix", ["/", "/app/", "/app/d"])
@in_virtual_time
async def test_a_role_without_users_binds_nobody(prefix):
    async with tenant_store() as store:
        store.set_access({"app": "/app/"}, {}, defaultQuotaBytes=6000)
        await store.grant("ops", below(prefix))
        assert await store.put("app", b"/app/data", 10_000) == ""
        assert await store.put("admin", b"/app/data", 20_000) == ""


@pytest.mark.parametrize(("prefix", "quotas"), [("/", {}), ("/app/d", {}), ("/app/", {"/": 100_000})])
@in_virtual_time
async def test_the_role_of_another_user_leaves_a_user_of_the_access_file_its_room(prefix, quotas):
    async with tenant_store() as store:
        store.set_access({"app": "/app/"}, quotas, defaultQuotaBytes=6000)
        await store.grant("ops", below(prefix))
        await store.add_user("ops", "ops")
        assert await store.put("app", b"/app/data", 10_000) == ""
        assert {await store.refusal("app", "LeaseGrant", TTL=600) for _ in range(50)} == {""}
        assert await store.put("ops", b"/app/data", 11_000) == NO_SPACE


@in_virtual_time
async def test_a_role_without_users_leaves_a_tenant_its_reserve():
    async with tenant_store(max_bytes=200_000) as store:
        store.set_access({}, {}, defaultQuotaBytes=100_000)
        await store.add_tenant("a")
        assert await store.put("a", b"/a/data", 100_000) == ""
        await store.grant("ops", below("/"))
        assert await store.fill_with_leases("a") == 32

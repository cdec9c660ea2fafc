"""`/v1/plan-locks`, and writes that name a lock."""

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.http import serving

pytestmark = pytest.mark.anyio

ONE, TWO = "1" * 16, "2" * 16


async def ask(service, user, method, target, **options):
    return await service.ask(method, target, authorization=f"Bearer {token_of(user)}", **options)


async def test_a_lock_covers_only_writable_keys_and_leaves_no_trace_in_a_full_store():
    users = [build_user(name, "read", "write", prefix=f"{name}/") for name in ("shop", "blog")]
    policy = build_policy(*users, build_user("ops", "admin"))
    async with serving(write_mode=WriteMode.LEADER, policy=policy) as service:
        service.replica.store.max_bytes, revision = 0, service.replica.revision
        for user in ("shop", "blog"):
            assert (await ask(service, user, "PUT", f"/v1/plan-locks/{ONE}")).json == {"lastPlanRevision": revision}
        assert (await ask(service, "ops", "DELETE", f"/v1/plan-locks/{ONE}")).status == 200
        assert (await ask(service, "ops", "PUT", f"/v1/plan-locks/{TWO}?prefix=shop/db/")).status == 412
        assert (await ask(service, "ops", "PUT", f"/v1/plan-locks/{TWO}?prefix=other/")).status == 200
        store = service.replica.store
        assert (service.replica.revision, len(store), len(store.leases.granted)) == (revision, 0, 0)


async def test_a_write_needs_the_lock_that_it_names_and_other_writes_need_none():
    async with serving(write_mode=WriteMode.LEADER) as service:
        await service.ask("PUT", f"/v1/plan-locks/{ONE}")
        written = await service.ask("PUT", "/v1/kv/a", body=b"1", slkv_plan_lock=ONE)
        assert (await service.ask("PUT", "/v1/kv/b", body=b"1")).status == written.status == 204
        await service.ask("DELETE", f"/v1/plan-locks/{ONE}")
        assert (await service.ask("PUT", "/v1/kv/a", body=b"2", slkv_plan_lock=ONE)).status == 412
        assert (
            await service.ask("POST", "/v1/txn", body=b'{"then":[{"delete":"a"}]}', slkv_plan_lock=ONE)
        ).status == 412
        assert (await service.ask("GET", "/v1/kv/a?consistency=linearizable")).body == b"1"
        taken = await service.ask("PUT", f"/v1/plan-locks/{TWO}")
        assert f'"{taken.json["lastPlanRevision"]}"' == written.header("ETag")

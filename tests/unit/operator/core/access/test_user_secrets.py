"""The Secret that the operator generates for a user with `secretName`."""

import pytest

from sharedlogkv_operator.core.errors import KubeRefused
from tests.support.operator.world import failing, set_interference, settled
from tests.unit.operator.access_file import build_user, identify

pytestmark = pytest.mark.asyncio


async def set_users(world, **secret_names):
    users = [build_user(name, secretName=secret) for name, secret in secret_names.items()]
    world.kube.change_spec("demo", "store", access={"mode": "Authenticated", "users": users})
    await world.reconcile()


async def with_shop():
    world = await settled()
    await set_users(world, shop="shop-store")
    return world, world.read_secret("shop-store")["SLKV_TOKEN"]


async def test_one_pass_gives_a_user_the_url_the_ca_and_a_token_that_stays():
    world, token = await with_shop()
    secret, admin = world.read_secret("shop-store"), world.read_secret("store-admin")
    assert secret == {**admin, "SLKV_USER": b"shop", "SLKV_TOKEN": token, "SLKV_CA": admin["ca.crt"]}
    assert identify(world, token) == ["shop"]
    world.restart_operator()
    world.take_writes()
    await world.reconcile()
    assert "write_secret" not in world.take_writes()


async def test_deleting_the_secret_replaces_the_token():
    world, old = await with_shop()
    del world.kube.secrets["demo", "shop-store"]
    await world.reconcile()
    assert (identify(world, old), identify(world, world.read_secret("shop-store")["SLKV_TOKEN"])) == ([], ["shop"])


async def test_a_removed_user_loses_the_token_and_the_secret_also_across_a_restart():
    world, token = await with_shop()
    world.restart_operator()
    await set_users(world)
    assert identify(world, token) == []
    assert ("demo", "shop-store") not in world.kube.secrets


async def test_a_removed_user_s_secret_is_deleted_although_the_list_of_secrets_is_lost():
    world, _ = await with_shop()
    del world.kube.secrets["demo", "store-operator"]
    await set_users(world)
    assert ("demo", "shop-store") not in world.kube.secrets


async def test_a_second_user_with_the_same_secret_name_does_not_lock_out_the_first():
    world, token = await with_shop()
    await set_users(world, blog="shop-store", shop="shop-store")
    assert identify(world, token) == ["shop"]
    assert "user blog: the Secret shop-store is used for something else" in world.condition("Ready").message


async def test_a_reference_does_not_give_a_generated_token_to_another_user():
    world, token = await with_shop()
    blog = build_user("blog", tokenSecretRefs=[{"name": "shop-store", "key": "SLKV_TOKEN"}])
    for users, holders in (([build_user("shop", secretName="shop-store"), blog], ["shop"]), ([blog], [])):
        world.kube.change_spec("demo", "store", access={"mode": "Authenticated", "users": users})
        await world.reconcile()
        assert identify(world, token) == holders
    assert ("demo", "shop-store") not in world.kube.secrets


async def test_a_refused_deletion_revokes_the_token_and_is_repeated():
    world, token = await with_shop()
    set_interference(world, failing("delete_child", KubeRefused("no right")))
    await set_users(world)
    assert identify(world, token) == []
    assert "the Secret shop-store can't be deleted" in world.condition("Ready").message
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert ("demo", "shop-store") not in world.kube.secrets


async def test_a_token_does_not_pass_to_the_next_user_of_the_secret():
    world, old = await with_shop()
    await set_users(world, blog="shop-store")
    assert (identify(world, old), identify(world, world.read_secret("shop-store")["SLKV_TOKEN"])) == ([], ["blog"])


@pytest.mark.parametrize("name", ["foreign", "store-admin", "store-operator", "store-replica"])
async def test_another_secret_is_neither_changed_nor_deleted_nor_trusted(name):
    world = await settled()
    world.change_secret("foreign", {"SLKV_USER": b"shop", "SLKV_TOKEN": b"f" * 32})
    kept = {each: world.read_secret(each) for each in ("foreign", "store-admin", "store-operator")}
    await set_users(world, shop=name)
    assert f"user shop: the Secret {name} is used for something else" in world.condition("Ready").message
    assert [identify(world, secret["SLKV_TOKEN"]) for secret in list(kept.values())[:2]] == [[], ["admin"]]
    await set_users(world)
    assert {each: world.read_secret(each) for each in kept} == kept


async def test_two_users_cannot_share_a_secret():
    world = await settled()
    await set_users(world, shop="shared", blog="shared")
    assert ("demo", "shared") not in world.kube.secrets
    assert world.condition("Ready").reason == "AccessInvalid"

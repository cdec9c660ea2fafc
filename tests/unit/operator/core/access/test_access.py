"""The tokens and access rules that a pass writes into a store's Secrets."""

import logging

import pytest

from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaUnavailable, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.pods import SECRETS_VERSION
from tests.support.certificates import create_authority, issue
from tests.support.operator.world import World, failing, set_interference, settled
from tests.support.saved_forms import SAVED_FORMS
from tests.unit.operator.access_file import build_user, identify, read_access

pytestmark = pytest.mark.asyncio

SHOP, BLOG, NEW = b"s" * 32, b"b" * 32, b"n" * 32
OWN_SECRETS = ("store-operator", "store-admin", "store-replica")


async def with_two_users() -> World:
    world = await settled()
    world.change_secret("shop", {"token": SHOP + b"\n"})
    world.change_secret("blog", {"token": BLOG})
    world.kube.change_spec(
        "demo", "store", access={"mode": "Authenticated", "users": [*map(build_user, ("shop", "blog"))]}
    )
    for _ in range(2):  # The second pass notes that the Secrets are up to date.
        await world.reconcile()
    assert (identify(world, SHOP), identify(world, BLOG)) == (["shop"], ["blog"])
    return world


async def test_a_store_is_closed_by_default_and_has_three_built_in_users() -> None:
    world = await settled()
    admin, operator = world.read_secret("store-admin"), world.read_secret("store-operator")
    assert admin["SLKV_URL"].decode() == world.status["endpoint"] == "https://store.demo.svc"
    assert read_access(world)["open"] is False
    tokens = (admin["SLKV_TOKEN"], operator["operator-token"], operator["monitor-token"])
    assert [identify(world, token) for token in tokens] == [["admin"], ["operator"], ["monitor"]]
    assert read_access(world)["users"][1]["rules"] == [{"prefix": "", "actions": ["monitor"]}]
    mounted = b"".join(world.read_secret("store-replica").values())
    assert not any(secret in mounted for secret in (*tokens, operator["ca.key"]))


async def test_an_open_store_without_tls_keeps_its_admin() -> None:
    world = await settled(spec={"access": {"mode": "Open"}, "tls": {"mode": "Disabled"}})
    assert read_access(world)["open"] is True
    assert world.status["endpoint"] == "http://store.demo.svc"
    assert identify(world, world.read_secret("store-admin")["SLKV_TOKEN"]) == ["admin"]


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_deleting_the_admin_secret_revokes_its_token(is_recreated: bool) -> None:
    world = await settled()
    old = world.read_secret("store-admin")["SLKV_TOKEN"]
    del world.kube.secrets["demo", "store-admin"]
    if is_recreated:
        world.change_secret("store-admin", {"SLKV_TOKEN": NEW})
    await world.reconcile()
    assert identify(world, old) == []
    assert identify(world, world.read_secret("store-admin")["SLKV_TOKEN"]) == ([] if is_recreated else ["admin"])


@pytest.mark.parametrize("name", OWN_SECRETS)
async def test_a_foreign_secret_is_neither_changed_nor_mounted(name: str) -> None:
    world = World()
    world.change_secret(name, {"theirs": b"value"})
    world.create()
    await world.reconcile()
    assert world.read_secret(name) == {"theirs": b"value"}
    assert world.condition("Stalled").reason == "ChildConflict"
    assert f"Secret {name} exists" in world.condition("Ready").message
    assert world.deployment is None


@pytest.mark.parametrize(
    ("call", "error"),
    [
        ("describe_topic", KafkaUnavailable),
        ("borrow", KafkaBusy),
        ("get_child", KubeRefused),
        ("list_pods", KubeRefused),
    ],
)
async def test_a_token_is_revoked_although_another_step_fails(call: str, error: type[Exception]) -> None:
    world = await with_two_users()
    set_interference(world, failing(call, error("fault")))
    world.change_secret("shop", {"token": NEW})
    await world.reconcile()
    assert (identify(world, SHOP), identify(world, NEW)) == ([], ["shop"])


@pytest.mark.parametrize("name", ["store-operator", "store-admin"])
async def test_a_token_is_revoked_although_another_secret_cannot_be_repaired(name: str) -> None:
    world = await with_two_users()
    certificate = world.read_secret("store-replica")["tls.crt"]
    world.kube.secrets["demo", name] |= {"immutable": True, "data": {}}
    world.change_secret("shop", {"token": NEW})
    await world.reconcile()
    assert identify(world, SHOP) == []
    assert world.read_secret("store-replica")["tls.crt"] == certificate
    assert world.condition("Stalled").reason == "ChildRefused"


async def test_a_secret_that_may_not_be_read_counts_as_missing() -> None:
    world = await with_two_users()
    world.kube.secret_errors["shop"] = KubeRefused("forbidden")
    world.change_secret("blog", {"token": NEW})
    await world.reconcile()
    assert [identify(world, token) for token in (SHOP, BLOG, NEW)] == [[], [], ["blog"]]


async def test_a_secret_of_another_namespace_counts_as_missing() -> None:
    world = await with_two_users()
    world.kube.secrets["other", "shop"] = world.kube.secrets.pop(("demo", "shop"))
    world.change_secret("blog", {"token": NEW})
    await world.reconcile()
    assert [identify(world, token) for token in (SHOP, BLOG, NEW)] == [[], [], ["blog"]]
    assert world.condition("Stalled").message == "user shop: the Secret shop is missing or has no entry token"
    assert world.condition("Available").reason == "Serving"


@pytest.mark.parametrize("token", [b"", b"x" * 31, b"x" * 513, b"two words" * 8, b"\xff" * 32, BLOG])
async def test_an_unusable_or_shared_token_is_refused(token: bytes) -> None:
    world = await with_two_users()
    world.change_secret("shop", {"token": token})
    await world.reconcile()
    assert identify(world, token) == identify(world, SHOP) == []
    assert world.condition("Stalled").reason == "AccessInvalid"


async def test_a_user_cannot_lock_out_the_operator_by_sharing_its_token() -> None:
    world = await with_two_users()
    world.change_secret("shop", {"token": world.operator_token.encode()})
    await world.reconcile()
    assert identify(world, world.operator_token.encode()) == ["operator"]


async def test_a_stale_cache_does_not_bring_back_a_revoked_token() -> None:
    world = await with_two_users()
    world.kube.freeze_cache()
    world.change_secret("shop", {"token": NEW})
    world.kube.change_spec("demo", "store", access={"mode": "Authenticated", "users": [build_user("shop")]})
    await world.reconcile()
    assert identify(world, SHOP) == identify(world, BLOG) == []


async def test_no_secret_reaches_the_status_the_events_or_the_log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    world = await with_two_users()
    world.change_secret("shop", {"token": b"hunter2"})
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    assert world.status["plan"] == ["change Secret store-replica"]
    shown = str([world.body, world.kube.events, world.kube.children, [vars(record) for record in caplog.records]])
    for secret in ("hunter2", BLOG.decode(), world.operator_token, "PRIVATE KEY"):
        assert secret not in shown


async def with_own_certificates() -> World:
    world, authority = World(), create_authority()
    entries = {**issue(authority).entries, "ca.crt": authority.pem}
    world.change_secret("server", {name: text.encode() for name, text in entries.items()})
    world.change_secret("clients", {"ca.crt": create_authority().pem.encode()})
    tls = {"secretRef": {"name": "server"}, "clientCASecretRef": {"name": "clients", "key": "ca.crt"}}
    world.create(spec={"tls": tls, "access": {"users": [build_user("shop", commonNames=["shop"])]}})
    await world.reconcile()
    return world


async def test_clients_get_the_ca_of_the_referenced_certificate_but_peers_do_not() -> None:
    world = await with_own_certificates()
    authority = world.read_secret("server")["ca.crt"]
    del world.kube.secrets["demo", "server"]
    await world.reconcile()
    assert authority in world.read_secret("store-admin")["ca.crt"]
    assert authority not in world.read_secret("store-replica")["ca.crt"]
    assert world.condition("Stalled").reason == "AccessInvalid"


async def test_deleting_the_client_ca_revokes_the_client_certificates() -> None:
    world = await with_own_certificates()
    assert read_access(world)["users"][-1]["commonNames"] == ["shop"]
    del world.kube.secrets["demo", "clients"]
    await world.reconcile()
    assert read_access(world)["users"][-1]["commonNames"] == []


@pytest.mark.parametrize("name", ["store-replica", "server", "clients"])
async def test_a_changed_volume_annotates_the_pods_twice_and_restarts_none(name: str) -> None:
    world = await with_own_certificates()
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)

    async def annotate() -> str:
        await world.reconcile()
        return str(world.kube.pods[0]["metadata"]["annotations"][SECRETS_VERSION])

    before = await annotate()
    world.take_writes()
    world.change_secret(name, {"other": b"entry"})
    first = await annotate()
    assert await annotate() == first != before
    world.wait(5)
    second = await annotate()
    world.wait(5)
    assert await annotate() == second not in (first, before)
    assert world.take_writes() == ["annotate_pod"] * 2


ACCOUNTS = {"access": {"users": [build_user("shop", serviceAccounts=[{"name": "a"}, {"namespace": "x", "name": "b"}])]}}


async def test_the_issuer_is_refreshed_once_a_minute_and_outlives_a_failure_and_a_restart() -> None:
    world = await settled(spec=ACCOUNTS)
    assert read_access(world)["users"][-1]["serviceAccounts"] == ["demo/a", "x/b"]
    assert world.kube.fresh_reads.count("get_issuer") == 1
    world.kube.issuer = Issuer("https://new.example", ({"kid": "2"},))
    world.wait(60)
    await world.reconcile()
    world.restart_operator()
    set_interference(world, failing("get_issuer", KubeUnavailable("fault")))
    await world.reconcile()
    assert read_access(world)["serviceAccountIssuer"] == {"issuer": "https://new.example", "keys": [{"kid": "2"}]}
    assert world.condition("Ready").reason == "Serving"


async def test_an_issuer_that_was_never_read_is_reported() -> None:
    world = World(interfere=failing("get_issuer", KubeRefused("forbidden")))
    world.create(spec=ACCOUNTS)
    await world.reconcile()
    assert "service accounts can't be read" in world.condition("Stalled").message
    assert world.deployment is not None


async def test_a_deletion_asks_the_replicas_although_the_secrets_are_gone() -> None:
    world = await settled(spec={"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}})
    world.report_owner()
    world.kube.secrets.clear()
    world.kube.delete("demo", "store")
    await world.reconcile()
    assert world.kafka.topics == {}


@pytest.mark.parametrize("save", SAVED_FORMS.values(), ids=SAVED_FORMS)
async def test_a_token_a_certificate_and_a_ca_work_in_every_saved_form(save) -> None:
    world, ca = await with_two_users(), create_authority()
    world.change_secret("shop", {"token": save(NEW.decode())})
    world.change_secret("tls", {key: save(text) for key, text in {**issue(ca).entries, "ca.crt": ca.pem}.items()})
    references = {"secretRef": {"name": "tls"}, "clientCASecretRef": {"name": "tls", "key": "ca.crt"}}
    world.kube.change_spec("demo", "store", tls={"mode": "Enabled", "caOverlapSeconds": 60, **references})
    await world.reconcile()
    assert identify(world, NEW) == ["shop"]
    assert world.condition("Ready").reason != "AccessInvalid"
    assert ca.pem.encode() in world.read_secret("store-admin")["ca.crt"]


@pytest.mark.parametrize("entry", ["tls.crt", "tls.key", "ca.crt"])
async def test_a_damaged_entry_of_the_own_certificate_is_named(entry) -> None:
    world, ca = await settled(), create_authority()
    entries = {key: text.encode() for key, text in {**issue(ca).entries, "ca.crt": ca.pem}.items()}
    world.change_secret("tls", entries | {entry: entries[entry][:100]})
    world.kube.change_spec(
        "demo", "store", tls={"mode": "Enabled", "caOverlapSeconds": 60, "secretRef": {"name": "tls"}}
    )
    await world.reconcile()
    assert f"the entry {entry} of the Secret tls is cut off" in world.condition("Ready").message

"""`spec.etcd`: the port of the pods, the Service and the NetworkPolicy, and the endpoint in status and Secrets."""

import pytest

from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import World, settled
from tests.unit.operator.access_file import build_user, identify

pytestmark = pytest.mark.asyncio

ENDPOINT = "https://store.demo.svc:2379"
CLIENTS = [{"podSelector": {"matchLabels": {"app": "shop"}}}]
SPEC = {
    "writeMode": "Leader",
    "access": {"users": [build_user("shop", secretName="shop-store")]},
    "networkPolicy": {"enabled": True, "clients": CLIENTS},
}
ENABLED = {**SPEC, "etcd": {"enabled": True}}


async def change(world, **spec):
    world.kube.change_spec("demo", "store", **spec)
    await world.reconcile()


def read_child(world, kind):
    return world.kube.children[kind, "demo", "store"]["spec"]


def read_container(world):
    return read_child(world, "Deployment")["template"]["spec"]["containers"][0]


def read_variables(world, secret):
    return {name: value.decode() for name, value in world.read_secret(secret).items() if name.startswith("ETCDCTL_")}


def read_everything(world):
    children = [read_child(world, kind) for kind in ("Deployment", "Service", "NetworkPolicy")]
    return repr([children, world.read_secret("store-admin"), world.read_secret("shop-store"), sorted(world.status)])


async def test_the_pods_the_service_and_the_policy_get_the_port():
    world = await settled(spec=ENABLED)
    container = read_container(world)
    assert {"name": "etcd", "containerPort": 2379, "protocol": "TCP"} in container["ports"]
    assert {"name": "SLKV_REPLICA_ETCD_PORT", "value": "2379"} in container["env"]
    assert {"name": "SLKV_REPLICA_ETCD_ADVERTISE_URLS", "value": ENDPOINT} in container["env"]
    _, port = read_child(world, "Service")["ports"]
    assert port == {"name": "etcd", "port": 2379, "protocol": "TCP", "targetPort": "etcd"}
    [rule] = [rule for rule in read_child(world, "NetworkPolicy")["ingress"] if "2379" in str(rule)]
    assert rule["from"] == CLIENTS
    assert world.status["etcdEndpoint"] == ENDPOINT


async def test_switching_it_on_and_off_leaves_no_trace():
    world = await settled(spec=SPEC)
    before = read_everything(world)
    assert "etcd" not in before.lower()
    await change(world, etcd={"enabled": True})
    assert read_variables(world, "shop-store")
    await change(world, etcd={"enabled": False})
    assert read_everything(world) == before


@pytest.mark.parametrize(("secret", "user"), [("store-admin", "admin"), ("shop-store", "shop")])
async def test_a_secret_has_the_variables_of_etcdctl_and_follows_a_new_token(secret, user):
    world = await settled(spec=ENABLED)
    token = world.read_secret(secret)["SLKV_TOKEN"].decode()
    assert read_variables(world, secret) == {
        "ETCDCTL_ENDPOINTS": ENDPOINT,
        "ETCDCTL_CACERT": "/etc/sharedlogkv/ca.crt",
        "ETCDCTL_USER": user,
        "ETCDCTL_PASSWORD": token,
    }
    world.change_secret(secret, {"SLKV_TOKEN": b"n" * 32 + b"\n"})
    await world.reconcile()
    assert read_variables(world, secret)["ETCDCTL_PASSWORD"] == "n" * 32
    assert identify(world, b"n" * 32) == [user]


async def test_a_secret_loses_the_variables_that_an_open_store_without_tls_does_not_need():
    world = await settled(spec=ENABLED)
    await change(world, tls={"mode": "Disabled", "caOverlapSeconds": 60})
    assert set(read_variables(world, "store-admin")) == {"ETCDCTL_ENDPOINTS", "ETCDCTL_USER", "ETCDCTL_PASSWORD"}
    await change(world, access={**SPEC["access"], "mode": "Open"})
    assert read_variables(world, "store-admin") == {"ETCDCTL_ENDPOINTS": "http://store.demo.svc:2379"}
    world.take_writes()
    world.restart_operator()
    await world.reconcile()
    assert not {"merge_patch", "write_secret"} & set(world.take_writes())


async def test_the_read_only_replicas_of_a_change_of_the_write_mode_do_not_get_the_port():
    world = World()
    world.create(spec={"writeMode": "Leaderless"})
    await world.reconcile()
    await change(world, writeMode="Leader", etcd={"enabled": True})
    assert world.write_mode == "ReadOnly"
    assert "etcd" not in str(read_container(world)).lower()


@pytest.mark.parametrize(
    ("spec", "document", "reason"),
    [(ENABLED, {}, "EtcdUnsupported"), (ENABLED, {"apis": ["http", "etcd"]}, "NotStalled"), (SPEC, {}, "NotStalled")],
)
async def test_an_image_without_the_api_stalls_a_store_that_needs_it(spec, document, reason):
    world = await settled(spec=spec)
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    serving = {"ready": True, "reason": "Serving", "message": "serving", "log": {"lagSeconds": 0}}
    leader = {"role": "leader", "leaseHolds": True, "name": "store-1-a", "term": 1, "refusal": None}
    world.replicas.statuses["10.0.0.1"] = parse_replica_status({**serving, "leader": leader, **document})
    await world.reconcile()
    assert (world.condition("Stalled").reason, world.condition("Available").reason) == (reason, "Serving")


async def test_replicas_of_an_earlier_image_do_not_stall_the_rollout_that_replaces_them():
    world = await settled(spec=SPEC)
    world.report_owner()
    await change(world, etcd={"enabled": True})
    assert (world.condition("Ready").reason, world.condition("Stalled").reason) == ("RollingOut", "NotStalled")

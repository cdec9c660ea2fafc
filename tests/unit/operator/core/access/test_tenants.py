"""The fields for many tenants on one store: users through etcd's API, quotas, and the limit of written bytes."""

import copy

import pytest
import yaml

from sharedlogkv_operator.core.model.conditions import parse_conditions
from sharedlogkv_replica.core.access.access_policy import parse_access_policy
from sharedlogkv_replica.replication.status import FEATURES
from tests.support.certificates import create_authority, issue
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import World, settled
from tests.unit.operator.access_file import build_user, read_access
from tools.project import REPOSITORY

pytestmark = pytest.mark.asyncio

USER = build_user("shop", secretName="shop")
PLAIN = {"writeMode": "Leader", "etcd": {"enabled": True}, "access": {"mode": "Authenticated", "users": [USER]}}
MANAGED = {"enabled": True, "userManagement": True}
ACCESS_FIELDS = {
    "spec.access.limits.readBytesPerSecond": {"limits": {"readBytesPerSecond": "1Mi"}},
    "spec.access.users[].limits.readBytesPerSecond": {"users": [USER | {"limits": {"readBytesPerSecond": "2k"}}]},
    "spec.access.historyStarts": {"historyStarts": [{"prefix": "a/", "revision": 7}]},
    "spec.access.quotas": {"quotas": [{"prefix": "a/", "maxBytes": "1Ki"}]},
    "spec.access.defaultQuotaBytes": {"defaultQuotaBytes": "1Gi"},
    "spec.access.limits.writeBytesPerSecond": {"limits": {"writeBytesPerSecond": "1Mi"}},
    "spec.access.users[].limits.writeBytesPerSecond": {"users": [USER | {"limits": {"writeBytesPerSecond": "2k"}}]},
}
SPECS = {
    "spec.etcd.userManagement": PLAIN | {"etcd": MANAGED},
    "spec.etcd.maxTxnOps": PLAIN | {"etcd": {"enabled": True, "maxTxnOps": 1000}},
    **{path: PLAIN | {"access": PLAIN["access"] | fields} for path, fields in ACCESS_FIELDS.items()},
}


def read_template(world):
    return copy.deepcopy(world.deployment["spec"]["template"])


def read_variables(world):
    return {each["name"]: each.get("value") for each in read_template(world)["spec"]["containers"][0]["env"]}


async def change(world, **spec):
    world.kube.change_spec("demo", "store", **spec)
    await world.reconcile()


async def test_the_fields_of_etcd_become_variables_and_leave_no_trace():
    world = await settled(spec=PLAIN)
    template, variables = read_template(world), read_variables(world)
    await change(world, etcd=MANAGED | {"maxTxnOps": 1000})
    added = {"SLKV_REPLICA_ETCD_USER_MANAGEMENT": "true", "SLKV_REPLICA_MAX_TXN_OPS": "1000"}
    assert dict(read_variables(world).items() - variables.items()) == added
    await change(world, etcd={"enabled": True, "userManagement": False})
    assert read_template(world) == template


async def test_quotas_and_limits_change_only_the_access_file_and_leave_no_trace():
    world = await settled(spec=PLAIN | {"etcd": MANAGED})
    template, content = read_template(world), world.read_secret("store-replica")["access.json"]
    assert read_access(world).keys() == {"open", "users", "limits", "corsOrigins"}
    fields = {name: value for each in ACCESS_FIELDS.values() for name, value in each.items()}
    await change(world, access=PLAIN["access"] | fields)
    access = read_access(world)
    assert (access["quotas"], access["defaultQuotaBytes"]) == ([{"prefix": "a/", "maxBytes": 1024}], 1 << 30)
    assert parse_access_policy(world.read_secret("store-replica")["access.json"]).history_starts == {b"a/": 7}
    assert [each["limits"]["writeBytesPerSecond"] for each in (access, access["users"][-1])] == [1 << 20, 2000]
    assert read_template(world) == template
    assert "FieldsIgnored" not in parse_conditions(world.body)
    await change(world, access=PLAIN["access"] | {"quotas": []})
    assert world.read_secret("store-replica")["access.json"] == content


@pytest.mark.parametrize("size", ["999999Ti", (1 << 63) - 1, "0.000001k"])
async def test_no_size_that_the_crd_accepts_makes_the_access_file_invalid(size):
    limits = {"limits": {"writeBytesPerSecond": size, "readBytesPerSecond": size}}
    quotas = {"quotas": [{"prefix": "", "maxBytes": size}], "defaultQuotaBytes": size}
    world = await settled(spec={"access": {"users": [USER | limits], **limits, **quotas}})
    assert parse_access_policy(world.read_secret("store-replica")["access.json"]).ignored == ()


async def judge(spec, **document):
    """Return `Stalled` of a store whose replica has these members in its /status."""
    world = await settled(spec=spec)
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    serving = {"ready": True, "reason": "Serving", "message": "serving", "log": {"lagSeconds": 0}, "apis": ["etcd"]}
    leader = {"role": "leader", "leaseHolds": True, "name": "store-1-a", "term": 1, "refusal": None}
    world.replicas.statuses["10.0.0.1"] = parse_replica_status({**serving, "leader": leader, **document})
    await world.reconcile()
    assert world.condition("Available").reason == "Serving"
    return world.condition("Stalled")


@pytest.mark.parametrize("path", SPECS)
async def test_an_image_that_ignores_a_field_stalls_the_store(path):
    stalled = await judge(SPECS[path])
    assert (stalled.reason, stalled.message.partition(",")[0]) == ("SettingsUnsupported", f"the replicas ignore {path}")
    assert (await judge(SPECS[path], features=FEATURES)).reason == "NotStalled"


async def test_an_earlier_image_serves_a_store_that_needs_no_newer_one():
    spec = PLAIN | {"access": {"limits": {"writeBytesPerSecond": "0"}, "quotas": []}}
    assert (await judge(spec)).reason == "NotStalled"


async def test_the_example_makes_kamaji_an_admin_and_trusts_its_ca_while_the_secret_exists():
    world, authority = World(), create_authority()
    for name, certificate in (("tenants-ca", authority), ("tenants-server", issue(authority))):
        world.change_secret(name, {entry: text.encode() for entry, text in certificate.entries.items()})
    example = yaml.safe_load((REPOSITORY / "examples/tenants.yaml").read_text())["spec"]
    world.create(spec=example | {"writeMode": "Leader"})
    await world.reconcile()
    assert world.condition("Stalled").reason == "NotStalled"
    policy = parse_access_policy(world.read_secret("store-replica")["access.json"])
    assert (policy.by_common_name["kamaji"].name, policy.ignored) == ("kamaji", ())
    assert read_access(world)["users"][-1]["rules"] == [{"prefix": "", "actions": ["admin"]}]
    (volume,) = (each for each in read_template(world)["spec"]["volumes"] if each["name"] == "client-ca")
    assert volume["secret"]["items"] == [{"key": "tls.crt", "path": "ca.crt"}]
    assert policy.accepts_certificates

    del world.kube.secrets["demo", "tenants-ca"]
    await world.reconcile()
    assert not parse_access_policy(world.read_secret("store-replica")["access.json"]).accepts_certificates

"""New pods get only keys that stop no replica, and pods with the only copy of a key stay."""

import base64
import copy
import json

import pytest

from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key
from sharedlogkv_operator.core.errors import KubeUnavailable
from sharedlogkv_operator.core.model.conditions import TRUE, parse_conditions
from sharedlogkv_operator.core.model.pods import read_encryption
from tests.support.operator.jobs import find_child
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.upgraded_fleet import UpgradedFleet
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

KEYS = {name: base64.b64encode(name.encode() * 32) for name in "ab"}
FIRST, SECOND = "10.0.0.1", "10.0.0.2"
ENCRYPTION = {"secretName": "keys", "key": "a"}
COMMAND = "kubectl slkv rescue store -n demo"


def refer(names):
    return [{"name": name, "id": derive_key_id(parse_key(KEYS[name]))} for name in names]


def put_keys(world, names, secret="keys", **entries):
    world.kube.secrets.pop(("demo", secret), None)
    world.change_secret(secret, {name: KEYS[name] for name in names} | entries)


def report(world, reason="Serving", *, key="a", loaded="a", needed="a", ips=(FIRST, SECOND), **fields):
    keys = key and {"key": refer(key)[0], "loadedKeys": refer(loaded), "neededKeys": refer(needed)}
    document = {"ready": reason == "Serving", "reason": reason, "message": "", "log": {"lagSeconds": 0}}
    document |= {"features": ["encryption"], "encryption": keys}
    for ip in ips:
        leader = {"role": "leader" if ip == FIRST else "follower", "leaseHolds": True, "name": "store-1-a", "term": 1}
        world.replicas.statuses[ip] = parse_replica_status(document | {"leader": leader | {"refusal": None}} | fields)


async def replace_pods(world, reason="Serving", **reported):
    world.kube.pods.clear()
    world.serve()
    if reason != "Serving":
        world.deployment["status"] |= {"readyReplicas": 0, "availableReplicas": 0}
    for name, ip in (("store-1-a", FIRST), ("store-1-b", SECOND)):
        world.add_pod(name, ip=ip, is_ready=reason == "Serving")
    report(world, reason, **reported)
    await world.reconcile()


async def created(**spec):
    world = World()
    put_keys(world, "a")
    world.create(spec={"encryption": ENCRYPTION, **spec})
    await world.reconcile()
    return world


async def running(**spec):
    world = await created(**spec)
    await replace_pods(world)
    return world


async def change(world, **spec):
    world.kube.change_spec("demo", "store", **spec)
    world.body["spec"] = {name: value for name, value in world.body["spec"].items() if value is not None}
    await world.reconcile()


def applied(world):
    """Return the Secret and the key of new pods. The status must show the same."""
    found, shown = read_encryption(world.deployment["spec"]["template"]), world.status.get("encryption")
    assert (found and found.to_json()) == (shown and {name: shown[name] for name in ENCRYPTION})
    return found and f"{found.secret_name}/{found.key}"


def assert_ready(world, reason, words=""):
    assert world.condition("Ready").reason == reason
    assert words in world.condition("Ready").message


async def test_a_new_store_is_encrypted_and_its_secret_is_only_read():
    world = await running()
    assert world.status["encryption"] == ENCRYPTION | {"neededKeys": refer("a")}
    assert world.deployment["spec"]["template"]["spec"]["containers"][0]["args"] == ["--encryption-key=a"]
    assert world.kafka.topics["demo.store"].config["max.message.bytes"] == "4194304"
    assert_ready(world, "Serving")
    assert not {"ownerReferences", "labels"} & world.kube.secrets["demo", "keys"]["metadata"].keys()
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []


FAULTS = {
    "does not exist": lambda world: world.kube.secrets.pop(("demo", "keys")),
    "has no entry a": lambda world: put_keys(world, "b"),
    "is no key: it is not base64": lambda world: put_keys(world, "", a=b"key: " + KEYS["a"]),
    "has another key": lambda world: put_keys(world, "", a=KEYS["b"]),
}


@pytest.mark.parametrize("fault", list(FAULTS)[:3])
async def test_a_new_store_waits_for_its_key(fault):
    world = World()
    put_keys(world, "a")
    FAULTS[fault](world)
    world.create(spec={"encryption": ENCRYPTION})
    await world.reconcile()
    assert_ready(world, "EncryptionKeyMissing", fault)
    assert applied(world) == "keys/a"
    put_keys(world, "b", "other")
    await change(world, encryption={"secretName": "other", "key": "b"})
    assert (applied(world), "EncryptionLimited" in parse_conditions(world.body)) == ("other/b", False)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("edit", [{"image": "other", "replicas": 1}, {"suspend": True}], ids=str)
async def test_the_pods_stay_until_their_key_is_back(fault, edit, capfd, caplog):
    world = await running()
    before = copy.deepcopy(world.deployment["spec"])
    FAULTS[fault](world)
    await change(world, **edit)
    assert world.deployment["spec"] == before | {"paused": True}
    assert find_child(world, "PodDisruptionBudget")["spec"]["maxUnavailable"] == 0
    assert_ready(world, "EncryptionKeyMissing", fault)
    assert world.condition("Available").status is TRUE
    assert world.condition("LastCopy").message.endswith(COMMAND)
    shown = repr((world.body, world.kube.events, world.kube.children, world.kube.pods, capfd.readouterr(), caplog.text))
    assert not any(key.decode()[:20] in shown for key in KEYS.values())

    world.restart_operator(replica_image="image:2")
    world.replicas.statuses.clear()
    del world.body["status"]
    await world.reconcile()
    assert world.deployment["spec"] == before | {"paused": True}

    report(world)
    put_keys(world, "a")
    await world.reconcile()
    assert not world.deployment["spec"].get("paused")
    assert world.deployment["spec"]["replicas"] < before["replicas"]


async def test_the_hold_lasts_while_the_secret_cannot_be_read():
    world = await running()
    put_keys(world, "")
    await world.reconcile()
    set_interference(world, failing("get_secret", KubeUnavailable("down")))
    await world.reconcile()
    assert world.condition("LastCopy").reason == "EncryptionKeyMissing"


async def test_a_new_key_rolls_out_when_every_replica_has_loaded_it():
    world = await running()
    annotations = dict(world.kube.pods[0]["metadata"]["annotations"])
    put_keys(world, "ab")
    report(world, loaded="ab", ips=[FIRST])
    await change(world, encryption=ENCRYPTION | {"key": "b"})
    assert world.kube.pods[0]["metadata"]["annotations"] != annotations
    assert_ready(world, "EncryptionKeyPending", "in store-1-b.")
    del world.replicas.statuses[SECOND]
    await world.reconcile()
    assert applied(world) == "keys/a"
    report(world, loaded="ab")
    await world.reconcile()
    assert applied(world) == "keys/b"
    assert "sharedlog.dev/applied-trial" not in world.deployment["metadata"]["labels"]

    await replace_pods(world, key="b", loaded="ab")
    put_keys(world, "a")  # The next write would announce the key.
    await change(world, encryption=ENCRYPTION)
    assert world.deployment["spec"]["paused"]


@pytest.mark.parametrize("mistake", [{"key": "typo"}, {"secretName": "absent"}, {"secretName": "other"}], ids=str)
async def test_a_mistake_in_the_spec_changes_no_pod_and_stops_no_other_change(mistake):
    world = await running()
    put_keys(world, "", "other", a=KEYS["b"])
    await change(world, encryption=ENCRYPTION | mistake, replicas=5)
    assert (applied(world), world.deployment["spec"]["replicas"]) == ("keys/a", 5)
    assert_ready(world, "EncryptionKeyMissing", *mistake.values())


async def test_another_secret_ends_the_hold_and_its_new_key_takes_a_second_rollout():
    world = await running()
    put_keys(world, "")
    report(world, map={"lastCopy": True}, warnings=[{"reason": "EncryptionKeyMissing", "message": ""}])
    await world.reconcile()
    put_keys(world, "b", "other", renamed=KEYS["a"])
    await change(world, encryption={"secretName": "other", "key": "b"})
    assert (applied(world), world.deployment["spec"].get("paused")) == ("other/renamed", None)
    await replace_pods(world, loaded="ab")
    assert applied(world) == "other/b"


async def test_another_key_under_the_same_name_of_another_secret_waits_for_the_old_pods():
    world = await running()
    put_keys(world, "", "other", a=KEYS["b"], old=KEYS["a"])
    await change(world, encryption=ENCRYPTION | {"secretName": "other"})
    await world.reconcile()
    assert applied(world) == "other/old"


async def test_a_suspended_store_remembers_its_keys():
    world = await running()
    await change(world, suspend=True)
    world.kube.pods.clear()
    world.serve()
    put_keys(world, "b")
    await change(world, encryption=ENCRYPTION | {"key": "b"})
    assert world.status["encryption"]["neededKeys"] == refer("a")
    assert_ready(world, "EncryptionKeyMissing", refer("a")[0]["id"])


@pytest.mark.parametrize("suspend", [False, True])
async def test_the_field_changes_nothing_in_a_plain_store(suspend):
    world = await settled(spec={"suspend": suspend})
    before = copy.deepcopy(world.deployment["spec"])
    await change(world, encryption=ENCRYPTION)
    del world.body["status"]
    await world.reconcile()
    assert (world.deployment["spec"], applied(world), world.condition("Ready").status) == (before, None, TRUE)
    assert_ready(world, "Suspended" if suspend else "NewTopicNeeded", COMMAND)


async def test_a_store_stays_encrypted_without_the_field_and_in_another_write_mode():
    world = await running()
    await change(world, encryption=None)
    assert_ready(world, "NewTopicNeeded", COMMAND)
    del world.body["status"]
    await change(world, writeMode="Leaderless")
    assert (applied(world), world.write_mode) == ("keys/a", "ReadOnly")


async def test_only_a_person_lets_a_new_resource_serve_a_plain_topic():
    world = await created()
    await replace_pods(world, "TopicNotEncrypted", needed="")
    assert_ready(world, "TopicNotEncrypted", COMMAND)
    assert applied(world) == "keys/a"
    await change(world, encryption=None)
    await replace_pods(world, key=None)
    await change(world, encryption=ENCRYPTION)
    assert (applied(world), world.condition("Ready").reason) == (None, "NewTopicNeeded")


async def test_a_new_resource_on_an_encrypted_topic_is_led_to_its_keys():
    world = await settled()
    await replace_pods(world, "TopicEncrypted", key=None)
    assert_ready(world, "TopicEncrypted", "spec.encryption")
    put_keys(world, "b", "wrong")
    await change(world, encryption={"secretName": "wrong", "key": "b"})
    await replace_pods(world, "EncryptionKeyMissing", key="b", loaded="b")
    assert_ready(world, "EncryptionKeyMissing", refer("a")[0]["id"])
    put_keys(world, "a")
    await change(world, encryption=ENCRYPTION)
    assert applied(world) == "keys/a"


async def test_an_older_crd_leaves_the_pods_encrypted_and_starts_no_plain_topic():
    world = await running(topic={"allowDataLoss": True})
    before = copy.deepcopy(world.deployment["spec"])
    world.kube.install_crd(lambda spec: spec.pop("encryption", None))
    del world.status["encryption"]
    await world.reconcile()
    assert world.deployment["spec"] == before
    world.kafka.topics.clear()
    world.annotate({"sharedlog.dev/accept-topic-loss": "id-1"})
    await world.reconcile()
    assert world.deployment["spec"] == before
    assert_ready(world, "SpecInvalid", "upgrade the CRD")
    world.kube.install_crd()
    await world.reconcile()
    assert (applied(world), world.status["topic"]["id"]) == ("keys/a", "id-2")


async def test_the_keys_return_after_an_older_operator_has_removed_them():
    world = await running()
    plain = (await settled()).deployment
    world.deployment["spec"], world.deployment["metadata"]["labels"] = plain["spec"], plain["metadata"]["labels"]
    del world.status["encryption"]
    await world.reconcile()
    assert applied(world) == "keys/a"


def refuse_settings(pod, container="replica"):
    state = {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 5m0s restarting failed container"}}
    ended = {"terminated": {"exitCode": 2}}
    pod["status"]["containerStatuses"] = [{"name": container, "state": state, "lastState": ended}]


async def test_an_image_that_refuses_the_option_is_named():
    world = await running(image="older")
    refuse_settings(world.kube.pods[0])
    await world.reconcile()
    assert_ready(world, "SettingsUnsupported", "too old for spec.encryption, remove spec.image")


@pytest.mark.parametrize(("spec", "container"), [({}, "replica"), ({"image": "other"}, "proxy")])
async def test_the_image_is_not_blamed_if_it_is_the_operators_or_a_sidecar_fails(spec, container):
    world = await running(**spec)
    refuse_settings(world.kube.pods[0], container)
    await world.reconcile()
    assert "EncryptionLimited" not in parse_conditions(world.body)


@pytest.mark.parametrize(("tag", "halted"), [("typo", "ab"), ("hang", "")])
async def test_a_new_store_says_that_it_waits_for_the_upgrade_and_then_gets_it(tag, halted):
    fleet = await UpgradedFleet.start(names="a")
    await fleet.upgrade(tag)
    put_keys(fleet, "a")
    fleet.add("b", encryption=ENCRYPTION)
    fleet.fates["b"] = "crash"
    await fleet.run(seconds=10)
    refuse_settings(fleet.kube.pods[-1])
    await fleet.run(seconds=10)
    ready = fleet.conditions("b")["Ready"]
    assert (fleet.halted(), ready.reason) == (halted, "SettingsUnsupported")
    assert f"wait for the upgrade, or set spec.image to image:{tag}" in ready.message
    assert await fleet.upgrade("2", rounds=4) == "ab"


async def test_a_plan_shows_the_hold_for_a_key():
    world = await running()
    world.annotate({"sharedlog.dev/plan": "true"})
    await world.reconcile()
    assert world.status["plan"] == []
    put_keys(world, "")
    await world.reconcile()
    assert "pause Deployment store" in world.status["plan"]


async def request_move(world, key):
    request = {"topicId": "id-1", "key": key}
    world.annotate({"sharedlog.dev/rescue": json.dumps(request)})
    await world.reconcile()
    world.annotate({"sharedlog.dev/rescue": json.dumps(request | {"to": "kafka:9092/demo.next"})})
    await change(world, topic=world.body["spec"]["topic"] | {"name": "demo.next"})


async def test_a_rescue_needs_the_new_key_and_forgets_the_lost_one():
    world = await running(writeMode="Leader")
    put_keys(world, "")
    await change(world, encryption=ENCRYPTION | {"key": "b"})
    await request_move(world, "keys/b")
    assert "has no entry b" in world.status["rescue"]["problem"]
    put_keys(world, "b")
    await world.reconcile()
    assert (applied(world), "neededKeys" in world.status["encryption"]) == ("keys/b", False)
    assert not world.deployment["spec"].get("paused")


async def test_a_rescue_encrypts_only_with_a_new_image_and_even_if_a_tool_then_reverts_the_spec():
    world = await created(writeMode="Leader", encryption=None)
    await replace_pods(world, key=None, features=[])
    await change(world, encryption=ENCRYPTION)
    await request_move(world, "keys/a")
    assert "too old" in world.status["rescue"]["problem"]
    report(world, key=None)
    await world.reconcile()
    world.deployment["status"]["readyReplicas"] = 0
    await change(world, encryption=None)
    assert applied(world) == "keys/a"


async def test_a_rescue_without_the_field_moves_to_a_plain_topic():
    world = await running(writeMode="Leader")
    await change(world, encryption=None)
    await request_move(world, None)
    await world.reconcile()
    assert (applied(world), world.status["topic"]["id"]) == (None, "id-2")


@pytest.mark.parametrize(("version", "is_kept"), [("0.4.0", True), ("0.5.0", False)])
async def test_pods_of_release_0_4_stay_if_forged_records_may_displace_their_keys(version, is_kept):
    world = await running()
    report(
        world, version=version, warnings=[{"reason": name, "message": ""} for name in ("RecordLost", "ForgedRecords")]
    )
    await world.reconcile()
    assert world.status["topic"].get("lastCopy", {}).get("reason") == ("RecordDisplaced" if is_kept else None)

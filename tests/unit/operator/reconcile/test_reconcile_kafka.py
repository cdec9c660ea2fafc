"""Passes while Kafka is unreachable, or refuses requests or the login."""

import base64

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.kafka_settings import parse_applied_kafka_spec
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaRefused, KafkaUnavailable, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support.certificates import create_authority
from tests.support.operator.fakes import BROKER_DEFAULTS
from tests.support.operator.world import World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio
CA = create_authority().pem

FIT = {
    **BROKER_DEFAULTS,
    "cleanup.policy": "compact",
    "min.insync.replicas": "2",
    "message.timestamp.type": "LogAppendTime",
}
LOGIN = {
    "kafka": {
        "bootstrapServers": "kafka:9093",
        "tls": {"caSecretRef": {"name": "ca", "key": "ca.crt"}},
        "sasl": {"mechanism": "PLAIN", "username": "alice", "passwordSecretRef": {"name": "user", "key": "password"}},
    }
}


def put_secrets(world: World, password: str = "aHVzaA==") -> None:
    world.kube.secrets["demo", "ca"] = {"data": {"ca.crt": base64.b64encode(CA.encode()).decode()}}
    world.kube.secrets["demo", "user"] = {"data": {"password": password}}


async def test_kafka_unreachable_at_first_makes_nothing_and_is_tried_again() -> None:
    world = World(interfere=failing("describe_topic", KafkaUnavailable("no answer from kafka:9092")))
    world.create()
    result = await world.reconcile()
    assert result.backs_off
    assert world.kube.children == {}
    assert world.condition("TopicReady").status is ConditionStatus.UNKNOWN
    assert world.condition("Ready").message == "no answer from kafka:9092"


async def test_kafka_unreachable_later_leaves_the_replicas_alone_and_still_scales_them() -> None:
    world = await settled()
    set_interference(world, failing("borrow", KafkaUnavailable("down")))
    result = await world.reconcile()
    assert result.backs_off
    assert world.take_writes() == ["write_status", "post_event"]
    assert world.status["readyReplicas"] == 3
    world.kube.change_spec("demo", "store", replicas=4)
    await world.reconcile()
    assert world.deployment is not None
    assert world.deployment["spec"]["replicas"] == 4


async def test_a_refusal_of_kafka_is_stalled_with_its_message_and_tried_again() -> None:
    world = World(interfere=failing("create_topic", KafkaRefused("POLICY_VIOLATION: no")))
    world.create()
    result = await world.reconcile()
    assert result.backs_off
    stalled = world.condition("Stalled")
    assert (stalled.status, stalled.reason, stalled.message) == (
        ConditionStatus.TRUE,
        "KafkaRefused",
        "POLICY_VIOLATION: no",
    )


async def test_kafka_is_asked_with_the_current_credentials() -> None:
    world = World()
    world.create(spec=LOGIN)
    put_secrets(world)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    world.take_writes()
    put_secrets(world, "aGFzaA==")
    await world.reconcile()
    assert [each.login.sasl.password for each in world.kafka.logins] == ["hush", "hush", "hash"]
    assert world.take_writes() == [], "a rotated Secret changes nothing that we write"


async def test_a_failed_login_reads_the_rotated_secret_and_reports_no_problem() -> None:
    world = World()
    world.create(spec=LOGIN)
    put_secrets(world)
    await world.reconcile()
    world.take_writes()
    world.kube.fresh_reads.clear()
    await world.reconcile()
    assert world.kube.fresh_reads == []
    world.kube.freeze_cache()
    put_secrets(world, "aGFzaA==")
    set_interference(world, failing("describe_topic", KafkaRefused("wrong password", reason=Reason.KAFKA_LOGIN_FAILED)))
    assert not (await world.reconcile()).was_tried
    assert world.take_writes() == []


async def test_a_secret_with_the_key_of_its_ca_is_not_mounted_whole() -> None:
    world = World()
    world.create(spec=LOGIN)
    put_secrets(world)
    world.kube.secrets["demo", "ca"]["data"]["ca.key"] = "a2V5"
    await world.reconcile()
    tls = {**LOGIN["kafka"]["tls"], "trustReplacedCAs": True}
    world.kube.change_spec("demo", "store", kafka={**LOGIN["kafka"], "tls": tls})
    await world.reconcile()
    assert "ca.key of the Secret ca has a private key" in world.condition("TopicReady").message
    assert parse_applied_kafka_spec(world.deployment, "").replaced_cas_secret is None
    put_secrets(world)
    await world.reconcile()
    assert parse_applied_kafka_spec(world.deployment, "").replaced_cas_secret == "ca"


async def test_a_new_secret_is_found_although_the_cache_lacks_it() -> None:
    world = World()
    world.create(spec=LOGIN)
    world.kube.freeze_cache()
    put_secrets(world)
    await world.reconcile()
    assert world.condition("TopicReady").status is ConditionStatus.TRUE


async def test_a_missing_secret_is_stalled_and_the_topic_is_unknown_until_it_is_there() -> None:
    world = World()
    world.create(spec=LOGIN)
    result = await world.reconcile()
    assert result.backs_off
    assert world.condition("Stalled").reason == "SecretInvalid"
    assert world.condition("TopicReady").status is ConditionStatus.UNKNOWN
    assert world.kafka.logins == [], "Kafka is not asked"
    put_secrets(world)
    await world.reconcile()
    assert world.condition("TopicReady").status is ConditionStatus.TRUE


async def test_a_secret_that_may_not_be_read_is_reported() -> None:
    world = World()
    world.kube.secret_errors["ca"] = KubeRefused("secrets is forbidden")
    world.create(spec=LOGIN)
    await world.reconcile()
    assert world.condition("Ready").reason == "SecretInvalid"
    assert "can't be read: secrets is forbidden" in world.condition("Ready").message


async def test_a_login_that_kafka_refuses_leaves_the_replicas_and_their_login_alone() -> None:
    world = await settled()
    refusal = KafkaRefused("invalid credentials", reason=Reason.KAFKA_LOGIN_FAILED)
    put_secrets(world)
    world.kube.change_spec("demo", "store", **LOGIN)
    before = world.deployment
    set_interference(world, failing("describe_topic", refusal))
    await world.reconcile()
    assert world.condition("Stalled").reason == "KafkaLoginFailed"
    assert world.condition("TopicReady").status is ConditionStatus.UNKNOWN
    assert before is not None
    assert world.deployment is not None
    assert world.deployment["spec"] == before["spec"]
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert world.deployment is not None
    assert world.deployment["spec"]["template"]["spec"]["volumes"][-1]["name"] == "kafka"


@pytest.mark.parametrize(("mode", "needed"), [("Leaderless", "Read and Write"), ("ReadOnly", "Read")])
async def test_rights_that_the_replicas_lack_are_reported_before_there_are_any(mode: str, needed: str) -> None:
    world = World()
    world.create(spec={"writeMode": mode})
    world.kafka.add_topic("demo.store", replication_factor=3, config=FIT)
    world.kafka.limit_acls("demo.store", "Describe")
    await world.reconcile()
    assert world.condition("TopicReady").reason == "KafkaAccessDenied"
    assert world.condition("Ready").message == f"{needed} on demo.store"
    assert world.deployment is None
    assert "topic" not in world.status
    world.kafka.limit_acls("demo.store", "Describe", *needed.split(" and "))
    await world.reconcile()
    assert world.condition("TopicReady").status is ConditionStatus.TRUE


async def test_a_busy_kafka_cluster_is_asked_again_soon_and_nothing_is_said_of_it() -> None:
    world = await settled()
    set_interference(world, failing("borrow", KafkaBusy("busy")))
    result = await world.reconcile()
    assert (result.backs_off, result.after_seconds) == (False, 1.0)
    assert world.take_writes() == []


async def test_a_secret_that_cannot_be_read_now_keeps_no_other_change_of_the_spec_back() -> None:
    world = World()
    put_secrets(world)
    world.create(spec=LOGIN)
    await world.reconcile()
    world.kube.secret_errors["ca"] = KubeUnavailable("try later")
    world.kube.change_spec("demo", "store", replicas=4)
    await world.reconcile()
    assert world.deployment is not None
    assert world.deployment["spec"]["replicas"] == 4
    assert world.condition("TopicReady").reason == "KubeUnavailable"


async def test_brokers_that_do_not_show_the_topic_are_not_rolled_out_to_the_replicas() -> None:
    world = await settled()
    set_interference(world, failing("describe_topic", KafkaUnavailable("no answer from mistyped:9092")))
    world.kube.change_spec("demo", "store", kafka={"bootstrapServers": "mistyped:9092"}, replicas=4)
    await world.reconcile()
    assert world.deployment is not None
    assert world.deployment["spec"]["replicas"] == 4
    assert "mistyped" not in str(world.deployment["spec"])
    set_interference(world, lambda _: None)
    await world.reconcile()
    assert "kafka://mistyped:9092/demo.store" in str(world.deployment["spec"])

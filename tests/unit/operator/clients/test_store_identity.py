"""The operator logs in to Kafka as the store's service account, or with its client.properties, and never as itself."""

import asyncio
import threading

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.login import AwsIam, OAuthBearer, Password
from sharedlogkv_operator.clients import store_logins
from sharedlogkv_operator.clients.identity_tokens import IdentityTokens, StoreIdentity
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaRefused, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support.operator.fakes import FakeKube
from tests.support.operator.jobs import BACKUP
from tests.support.operator.objects import build_resource
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.world import Manifest, World, failing, set_interference, settled

pytestmark = pytest.mark.asyncio

ROLE = "arn:aws:iam::123456789012:role/store"
AWS = "sts.amazonaws.com"
MSK = "b-1.a.b.c2.kafka.eu-west-1.amazonaws.com:9098"
IAM: Manifest = {
    "kafka": {"bootstrapServers": MSK, "tls": {}, "sasl": {"mechanism": "OAUTHBEARER", "awsIam": {"roleArn": ROLE}}},
    "podTemplate": {"serviceAccountName": "first"},
}
PROPERTIES: Manifest = {"kafka": {"bootstrapServers": "kafka:9093", "clientPropertiesSecretRef": {"name": "file"}}}
PLAIN = "security.protocol=SASL_SSL\nsasl.mechanisms=PLAIN\nsasl.username=alice\nsasl.password={}\n"
BEARER = "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
GOOGLE_HANDLER = "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler"
IDENTITY = StoreIdentity("demo", "first", "kafka")


class Tokens:
    """The tokens of `IDENTITY`, in a time that the test sets."""

    def __init__(self) -> None:
        self.now = 0.0
        self.kube = FakeKube()
        self.kube.put_service_account("demo", "first", audiences="other, kafka")
        self.get = IdentityTokens(self.kube, clock=lambda: self.now).get


async def start_with_iam(**spec: object) -> World:
    world = World()
    world.kube.put_service_account("demo", "first", audiences=AWS)
    world.create(spec=IAM | spec)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    return world


async def start_with_file(text: str) -> World:
    world = World()
    world.change_secret("file", {"client.properties": text.encode()})
    world.create(spec=PROPERTIES)
    await world.reconcile()
    return world


def pod_of(world: World) -> Manifest:
    return world.deployment["spec"]["template"]["spec"]


async def test_a_token_is_renewed_after_half_of_its_lifetime_and_costs_no_request_before() -> None:
    tokens = Tokens()
    first = await tokens.get(IDENTITY)
    tokens.kube.calls.clear()
    tokens.now = 299
    assert (await tokens.get(IDENTITY), tokens.kube.calls) == (first, [])
    tokens.now = 300
    assert await tokens.get(IDENTITY) != first


async def test_a_token_outlasts_a_silent_api_server_until_shortly_before_it_expires() -> None:
    tokens = Tokens()
    first = await tokens.get(IDENTITY)
    tokens.kube.interfere, tokens.now = failing("request_token", KubeUnavailable("no answer")), 539
    assert await tokens.get(IDENTITY) == first
    tokens.now = 540
    with pytest.raises(KubeUnavailable):
        await tokens.get(IDENTITY)


async def test_a_fresh_read_gives_another_token_only_for_a_recreated_account() -> None:
    tokens = Tokens()
    first = await tokens.get(IDENTITY)
    assert await tokens.get(IDENTITY, fresh=True) == first
    tokens.kube.put_service_account("demo", "first", audiences="kafka")
    assert await tokens.get(IDENTITY, fresh=True) != first


async def test_a_withdrawn_audience_ends_the_token() -> None:
    tokens = Tokens()
    await tokens.get(IDENTITY)
    tokens.kube.put_service_account("demo", "first", audiences="other")
    for fresh in (True, False):
        with pytest.raises(KafkaRefused, match=r"serviceaccount first sharedlog\.dev/kafka-audiences=other,kafka$"):
            await tokens.get(IDENTITY, fresh=fresh)


@pytest.mark.parametrize(
    ("identity", "words"),
    [
        (StoreIdentity("shop", "first", "kafka"), "there is no service account first"),
        (StoreIdentity("demo", "../../ops/serviceaccounts/operator", "kafka"), "is not the name of a service account"),
        (StoreIdentity("demo", "first", "kaf"), "does not allow the operator"),
        (StoreIdentity("demo", "first", "https://cluster.example"), "would also log in to the API server"),
        (StoreIdentity("ops", "operator", "kafka"), "is the operator's own"),
    ],
)
async def test_no_token_is_requested_for_a_forbidden_identity(identity: StoreIdentity, words: str) -> None:
    tokens = Tokens()
    tokens.kube.put_service_account("demo", "first", audiences="kafka,https://cluster.example")
    tokens.kube.put_service_account("ops", "operator", audiences="kafka")
    await tokens.get(IDENTITY)
    tokens.kube.calls.clear()
    with pytest.raises(KafkaRefused, match=words) as caught:
        await tokens.get(identity)
    assert caught.value.reason is Reason.SERVICE_ACCOUNT_INVALID
    assert "request_token" not in tokens.kube.calls


async def test_two_namespaces_with_the_same_role_have_different_logins() -> None:
    world = await start_with_iam()
    world.kube.put_service_account("shop", "first", audiences=AWS)
    world.create(spec=IAM, metadata={"namespace": "shop", "uid": "another"})
    await world.reconciler.reconcile("shop", "store")
    ours, theirs = world.kafka.logins[0], world.kafka.logins[-1]
    assert ours.login.sasl == theirs.login.sasl == OAuthBearer(AwsIam("eu-west-1", ROLE))
    assert ours != theirs
    assert [login.identity_token.split()[:3] for login in (ours, theirs)] == [
        ["demo", "first", AWS],
        ["shop", "first", AWS],
    ]
    assert ours.identity_token not in repr(ours)


async def test_a_new_store_gets_no_token_that_was_requested_for_an_earlier_store() -> None:
    kube = FakeKube()
    logins = store_logins.StoreLogins(kube)
    kube.put_service_account("demo", "first", audiences=AWS)
    earlier = await logins.read(build_resource(spec=IAM), fresh=False)
    assert await logins.read(build_resource(spec=IAM, metadata={"uid": "neighbour"}), fresh=False) == earlier
    kube.put_service_account("demo", "first", audiences="")
    with pytest.raises(KafkaRefused, match="does not allow the operator"):
        await logins.read(build_resource(spec=IAM, metadata={"uid": "later"}), fresh=False)


async def test_a_missing_right_stalls_the_store_and_kafka_is_not_asked() -> None:
    world = World(interfere=failing("request_token", KubeRefused("serviceaccounts is forbidden")))
    world.kube.put_service_account("demo", "first", audiences=AWS)
    world.create(spec=IAM)
    assert (await world.reconcile()).backs_off
    assert world.condition("Stalled").reason == "ServiceAccountInvalid"
    assert "rbac.serviceAccountTokens" in world.condition("Stalled").message
    assert world.condition("TopicReady").status is ConditionStatus.UNKNOWN
    assert world.kafka.logins == []


async def test_a_refused_login_is_reported_and_not_taken_for_a_rotation() -> None:
    world = await start_with_iam()
    set_interference(world, failing("describe_topic", KafkaRefused("no", reason=Reason.KAFKA_LOGIN_FAILED)))
    await world.reconcile()
    assert world.condition("Stalled").reason == "KafkaLoginFailed"


async def test_replicas_get_another_account_only_after_the_operator_has_seen_the_topic_with_it() -> None:
    world = await start_with_iam()
    before = pod_of(world)
    world.kube.change_spec("demo", "store", podTemplate={"serviceAccountName": "second"}, replicas=4)
    await world.reconcile()
    assert world.condition("Stalled").reason == "ServiceAccountInvalid"
    assert (pod_of(world), world.deployment["spec"]["replicas"]) == (before, 4)
    world.kube.put_service_account("demo", "second", audiences=AWS)
    await world.reconcile()
    assert pod_of(world)["serviceAccountName"] == "second"
    assert "sharedlog.dev/applied-upgrade-time" not in world.deployment["metadata"]["labels"], "this is no upgrade"


async def test_the_account_of_a_login_that_fails_restarts_no_replica() -> None:
    world = await settled()
    before = pod_of(world)
    world.kube.change_spec("demo", "store", **IAM)
    await world.reconcile()
    assert pod_of(world) == before


async def test_jobs_get_no_token() -> None:
    world = await start_with_iam(backup=BACKUP)
    job = world.kube.children["CronJob", "demo", "store"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    assert job["automountServiceAccountToken"] is False
    assert [volume["name"] for volume in job["volumes"]] == ["scratch"]
    assert "KAFKA" not in str(job)


@pytest.mark.parametrize(("seconds", "type_"), [(0, "TopicReady"), (60, "Available")])
async def test_a_condition_names_the_cause_if_only_the_replicas_get_no_token(seconds: float, type_: str) -> None:
    world = await start_with_iam()
    world.add_pod("store-1-a", ip="10.0.0.1", is_ready=True)
    warnings = {Reason.TOKEN_UNAVAILABLE: "AWS STS answers 503"}
    status = build_replica_status(warnings=warnings, log_unavailable_seconds=seconds)
    world.replicas.statuses["10.0.0.1"] = status
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TokenUnavailable"
    assert "AWS STS answers 503" in world.condition(type_).message
    assert (world.condition("Available").status is ConditionStatus.TRUE) == (seconds == 0)


async def test_slow_files_of_a_namespace_occupy_only_one_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    world, parse = World(), store_logins.parse_client_properties
    has_begun, may_end = threading.Event(), threading.Event()

    def parse_slowly_at_first(*arguments: object) -> object:
        if not has_begun.is_set():
            has_begun.set()
            may_end.wait()
        return parse(*arguments)

    monkeypatch.setattr(store_logins, "parse_client_properties", parse_slowly_at_first)
    world.change_secret("file", {"client.properties": PLAIN.format("hush").encode()})
    world.kube.put_secret({**world.kube.secrets["demo", "file"], "metadata": {"namespace": "shop", "name": "file"}})
    ours, theirs = (build_resource(spec=PROPERTIES, metadata={"namespace": name}) for name in ("demo", "shop"))
    logins = store_logins.StoreLogins(world.kube)
    slow = asyncio.create_task(logins.read(ours, fresh=False))
    try:
        assert await asyncio.to_thread(has_begun.wait, 60)
        with pytest.raises(KafkaBusy):
            await logins.read(ours, fresh=False)
        login = await logins.read(theirs, fresh=False)
    finally:
        may_end.set()
    assert await slow == await logins.read(ours, fresh=False) == login


async def test_the_command_that_converts_a_java_key_store_names_its_file() -> None:
    world, text = World(), b"security.protocol=SSL\nssl.truststore.location=/opt/t.jks\n"
    world.change_secret("file", {"client.properties": text, "t.jks": bytes.fromhex("feedfeed")})
    with pytest.raises(KafkaRefused, match=r"of the Secret file.* -srckeystore t\.jks -destkeystore t\.jks\.p12 "):
        await store_logins.StoreLogins(world.kube).read(build_resource(spec=PROPERTIES), fresh=False)


async def test_a_rotated_file_changes_the_login_and_no_pod() -> None:
    world = await start_with_file(PLAIN.format("hush"))
    before = pod_of(world)
    world.change_secret("file", {"client.properties": PLAIN.format("hash").encode()})
    await world.reconcile()
    assert [each.login.sasl for each in world.kafka.logins] == [Password("PLAIN", "alice", p) for p in ("hush", "hash")]
    assert pod_of(world) == before


@pytest.mark.parametrize(("brokers", "named"), [("SASL_SSL://kafka:9093", ""), ("other:9093", "bootstrap.servers, ")])
async def test_the_ignored_settings_of_a_file_are_named(brokers: str, named: str) -> None:
    world = await start_with_file(PLAIN.format("hush") + f"session.timeout.ms=45000\nbootstrap.servers={brokers}\n")
    assert world.condition("TopicReady").reason == "TopicBound"
    assert f"have no effect: {named}session.timeout.ms" in world.condition("TopicReady").message


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI\n", "sasl.mechanism"),
        ("bootstrap.servers={{ BROKER_ENDPOINT }}\n", "bootstrap.servers"),
        ("security.protocol=SSL\nssl.ca.location=/etc/ssl/certs/ca-certificates.crt\n", "no entry ca-certificates.crt"),
        ("security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n", "kafka.sasl.awsIam"),
        (f"{BEARER}sasl.login.callback.handler.class={GOOGLE_HANDLER}\n", "kafka.sasl.google"),
        (f"{BEARER}sasl.oauthbearer.token.endpoint.url=file:///tokens/kafka\n", "the Secret file has no entry kafka"),
    ],
    ids=["Kerberos", "a placeholder", "a file of the operator's pod", "IAM", "Google", "a token file"],
)
async def test_a_file_that_cannot_be_honoured_is_named_and_kafka_is_not_asked(text: str, words: str) -> None:
    world = await start_with_file(text)
    stalled = world.condition("Stalled")
    assert stalled.reason == "SecretInvalid"
    assert "client.properties of the Secret file" in stalled.message
    assert words in stalled.message
    assert (world.kafka.logins, world.deployment) == ([], None)

"""An operator with its own cloud credentials, and stores that log in to a real broker as their service accounts."""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jwt
import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, unique, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.cluster.local_pods import local_pods
from tests.support.cluster.service_accounts import allow_audiences, read_issuer
from tests.support.environ import inherit_environ
from tests.support.log.cloud_tokens import EMAIL, PROVIDER, ROLE, CloudTokens, cloud_tokens
from tests.support.log.login_broker import AWS_REGION, EXTENSIONS, USER, AwsKey, Listener, LoginBroker, login_broker
from tests.support.log.token_server import CLIENT_ID, SCOPE, build_response, token_server
from tests.support.operator.process import running
from tests.support.secret_search import find_secrets
from tests.system.operator.chart_rights import log_in_as_operator

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

Manifest = dict[str, Any]

AWS = "sts.amazonaws.com"
IAM: Manifest = {"awsIam": {"roleArn": ROLE, "region": AWS_REGION}}
OPERATOR_KEY_ID = "AKIAOPERATOR"


@pytest.fixture(scope="module")
def broker(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LoginBroker]:
    with login_broker(tmp_path_factory.mktemp("broker"), service_accounts=read_issuer(cluster, "kafka")) as broker:
        yield broker


@pytest.fixture
def cloud(broker: LoginBroker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[CloudTokens]:
    """The clouds' token services. All processes inherit a key of AWS that the broker would accept."""
    with cloud_tokens(tmp_path) as cloud:
        key = cloud.aws_keys[OPERATOR_KEY_ID] = AwsKey("arn:aws:iam::123456789012:user/operator", secrets.token_hex())
        ambient = {"AWS_ACCESS_KEY_ID": OPERATOR_KEY_ID, "AWS_SECRET_ACCESS_KEY": key.secret}
        for name, value in (cloud.environment | ambient).items():
            monkeypatch.setenv(name, value)
        assert cloud.environment.items() <= inherit_environ().items(), "the programs must ask the mock, and no vendor"
        broker.aws_keys, broker.google_tokens = cloud.aws_keys, cloud.google_tokens
        broker.logins.clear()
        yield cloud


class Tenant:
    """A namespace with the service account `store`, and the broker's CA in the Secret `ca`."""

    def __init__(self, cluster: Cluster, api: KubeApi, broker: LoginBroker, namespace: str, audience: str) -> None:
        self.api, self.broker, self.namespace = api, broker, namespace
        allow_audiences(cluster, namespace, "store", audience)
        cluster.apply_secret("ca", {"ca.crt": broker.ca_file.read_text()}, namespace=namespace)

    async def create(self, listener: Listener, name: str = "store", **kafka: Manifest) -> None:
        kafka = {"bootstrapServers": self.broker.servers(listener), **kafka}
        template = NO_NODE | {"serviceAccountName": "store"}
        store = build_store(self.namespace, name, kafka=kafka, replicas=1, podTemplate=template)
        await self.api.create("SharedLogKV", store)

    async def create_with_token(self, listener: Listener, sasl: Manifest) -> None:
        await self.create(listener, tls={"caSecretRef": {"name": "ca"}}, sasl={"mechanism": "OAUTHBEARER", **sasl})

    async def await_reason(self, type_: str, reason: str, *, name: str = "store", words: str = "") -> None:
        async def has_reason() -> bool:
            found = condition(await self.api.get("SharedLogKV", self.namespace, name), type_)
            return found.get("reason") == reason and words in found["message"]

        await until(has_reason, what=f"{type_} of {name} has the reason {reason}", timeout_seconds=120)

    async def read_all(self) -> bytes:
        """Return everything that a viewer of the namespace can read."""
        kinds = ("SharedLogKV", "Event", "Deployment", "Pod")
        return json.dumps([await self.api.list(kind, self.namespace) for kind in kinds]).encode()


def read_logs(folder: Path) -> list[bytes]:
    logs = [log.read_bytes() for log in folder.glob("*.log")]
    assert logs
    return logs


async def test_a_role_serves_only_the_namespace_that_it_trusts_and_the_operators_key_stays_unused(
    cluster: Cluster, api: KubeApi, broker: LoginBroker, cloud: CloudTokens, namespace: str, tmp_path: Path
) -> None:
    cluster.create_namespace(other := unique("slkv-integration"))
    ours, theirs = (Tenant(cluster, api, broker, each, AWS) for each in (namespace, other))
    cloud.trusts = lambda _, claims: (
        (claims["sub"], claims["aud"]) == (f"system:serviceaccount:{namespace}:store", [AWS])
    )
    values = {"watchNamespaces": json.dumps([namespace, other]), "rbac__aggregateRoles": "false"}
    kubeconfig = await log_in_as_operator(cluster, api, tmp_path, release_namespace=namespace, **values)
    text = (
        "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=ca.crt\n"
        "sasl.mechanism=AWS_MSK_IAM\nsasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;\n"
    )
    cluster.apply_secret("ca", {"ca.crt": broker.ca_file.read_text(), "client.properties": text}, namespace=other)
    try:
        async with (
            running(kubeconfig, namespaces=f"{namespace},{other}", log_level="debug", resync_seconds=1) as operator,
            local_pods(api, namespace, tmp_path),
        ):
            await ours.create_with_token(Listener.IAM, IAM)
            await ours.await_reason("TopicReady", "TopicBound")
            await theirs.create_with_token(Listener.IAM, IAM)
            await theirs.create(Listener.IAM, "ambient", clientPropertiesSecretRef={"name": "ca"})
            await theirs.await_reason("Stalled", "KafkaLoginFailed", words=f"the trust policy of {ROLE}")
            await theirs.await_reason("Stalled", "SecretInvalid", name="ambient", words="kafka.sasl.awsIam")
            await ours.await_reason("Ready", "Serving")
        texts = [json.dumps(operator.lines).encode(), await ours.read_all(), await theirs.read_all()]
        assert await api.list("Deployment", other) == []
    finally:
        await api.call("DELETE", f"/api/v1/namespaces/{other}")

    assert {login.principal.split("/")[-2] for login in broker.logins} == {"store"}, "only the role has logged in"
    keys = [part for key in cloud.aws_keys.values() for part in (key.secret, key.session_token) if part]
    signatures = [token.rpartition(".")[2] for token in cloud.identity_tokens]
    hidden = {value.encode(): value for value in (*keys, *signatures, *(login.token for login in broker.logins))}
    assert find_secrets(hidden, [*texts, *read_logs(tmp_path)]) == set()


@pytest.mark.slow
@pytest.mark.parametrize("way", ["google", "token", "assertion", "properties"])
async def test_each_login_of_the_resource_works_in_the_operator_and_in_a_replica(
    cluster: Cluster, api: KubeApi, broker: LoginBroker, cloud: CloudTokens, namespace: str, tmp_path: Path, way: str
) -> None:
    audience = f"//iam.googleapis.com/{PROVIDER}" if way == "google" else "kafka"
    tenant = Tenant(cluster, api, broker, namespace, audience)
    cloud.trusts = lambda _, claims: claims["aud"] == [audience]
    with token_server(tmp_path) as endpoint:
        endpoint.assertion_key = jwt.PyJWKSet.from_json(read_issuer(cluster, audience).jwks).keys[0].key
        text = (
            "security.protocol=SASL_SSL\nssl.ca.location=C:\\kafka\\ca.pem\nsasl.mechanisms=PLAIN\n"
            f"sasl.username={USER}\nsasl.password={broker.plain_password}\n"
        )
        entries = {"client.properties": text, "ca.pem": broker.ca_file.read_text()}
        cluster.apply_secret("login", entries | {"ca.crt": endpoint.ca_file.read_text()}, namespace=namespace)
        oauth = {"tokenUrl": endpoint.url, "scope": SCOPE, "caSecretRef": {"name": "login"}}
        oauth["clientAssertion"] = {"audience": audience}
        ways = {
            "google": (
                Listener.GOOGLE,
                {"google": {"workloadIdentityProvider": PROVIDER, "serviceAccountEmail": EMAIL}},
            ),
            "token": (Listener.SERVICE_ACCOUNT, {"serviceAccountToken": {"audience": audience}}),
            "assertion": (Listener.EXTENSIONS, {"username": CLIENT_ID, "oauth": oauth, "extensions": EXTENSIONS}),
        }
        async with (
            running(cluster.environment.kubeconfig, namespaces=namespace, resync_seconds=1),
            local_pods(api, namespace, tmp_path),
        ):
            if way == "properties":
                await tenant.create(Listener.PASSWORD, clientPropertiesSecretRef={"name": "login"})
            else:
                await tenant.create_with_token(*ways[way])
            await tenant.await_reason("Ready", "Serving")


@pytest.mark.slow
async def test_a_condition_names_an_outage_of_the_token_service_and_the_store_recovers(
    cluster: Cluster, api: KubeApi, broker: LoginBroker, cloud: CloudTokens, namespace: str, tmp_path: Path
) -> None:
    tenant, cloud.lifetime_seconds = Tenant(cluster, api, broker, namespace, AWS), 10
    async with (
        running(cluster.environment.kubeconfig, namespaces=namespace, resync_seconds=1),
        local_pods(api, namespace, tmp_path),
    ):
        await tenant.create_with_token(Listener.IAM, IAM)
        await tenant.await_reason("Ready", "Serving")
        cloud.raw_response = build_response(503)
        await tenant.await_reason("TopicReady", "KafkaUnavailable", words="answers 503")
        await tenant.await_reason("Available", "LogUnavailable", words="reports TokenUnavailable")
        assert (await api.get("SharedLogKV", namespace, "store"))["status"]["readyReplicas"] == 1
        cloud.raw_response = None
        await tenant.await_reason("TopicReady", "TopicBound")
        await tenant.await_reason("Ready", "Serving")

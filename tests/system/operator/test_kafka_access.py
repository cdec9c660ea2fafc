"""The operator with a secured Kafka: valid and invalid Secrets, and missing ACLs."""

import base64
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import NO_NODE, await_settings, change_settings, is_absent
from tests.support.cluster.local_pods import local_pods
from tests.support.log.secured_kafka import (
    LEADER_RIGHT,
    LEAST_RIGHTS,
    Right,
    SecuredKafka,
    User,
    create_self_signed,
    kafka_fields,
    secrets_of,
)

pytestmark = [pytest.mark.asyncio, pytest.mark.secured]

Manifest = dict[str, Any]

SCRAM = "SCRAM-SHA-512"


class Site:
    """A SharedLogKV named `store`, the Secrets `ca` and `login` that it refers to, and a reconciler."""

    def __init__(
        self, api: KubeApi, reconciler: Reconciler, *, kafka: SecuredKafka, namespace: str, topic: str
    ) -> None:
        self.api = api
        self.reconciler = reconciler
        self.kafka = kafka
        self.namespace = namespace
        self.topic = topic

    async def create(self, mechanism: str, *, rights: Sequence[Right] = LEAST_RIGHTS, **topic: Any) -> User:
        """Creates a user with these rights, the Secrets, and the resource that refers to them."""
        user = self.kafka.create_user(mechanism)
        self.kafka.grant(user, self.topic, rights)
        await self.put_secret("ca", {"ca.crt": self.kafka.ca.read_text()})
        await self.put_secret("login", secrets_of(user))
        fields = {"name": self.topic, "replicationFactor": 1, "minInSyncReplicas": 1, **topic}
        kafka = {"bootstrapServers": user.servers, **kafka_fields(user)}
        await self.api.create(
            "SharedLogKV", build_store(self.namespace, kafka=kafka, topic=fields, replicas=1, podTemplate=NO_NODE)
        )
        return user

    async def put_secret(self, name: str, texts: dict[str, str]) -> None:
        """Creates or replaces a Secret."""
        data = {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}
        path = f"/api/v1/namespaces/{self.namespace}/secrets"
        manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
        status, answer = await self.api.request("POST", path, body=manifest)
        if status == 409:
            await self.api.call("PUT", f"{path}/{name}", body=manifest)
        else:
            assert status == 201, answer

    async def delete_secret(self, name: str) -> None:
        await self.api.call("DELETE", f"/api/v1/namespaces/{self.namespace}/secrets/{name}")

    async def reconcile(self) -> None:
        """One pass."""
        await self.reconciler.reconcile(self.namespace, "store")

    async def reconcile_until(self, reason: str) -> None:
        """Runs passes until the Ready condition has this reason."""

        async def has_reason() -> bool:
            await self.reconcile()
            return (await self.condition("Ready"))[1] == reason

        await until(has_reason, what=f"the reason {reason}", timeout_seconds=60, every_seconds=0.3)

    async def read(self, kind: str = "SharedLogKV") -> Manifest | None:
        """The resource, or its child of that kind."""
        return await self.api.get(kind, self.namespace, "store")

    async def condition(self, type_: str) -> tuple[str, str]:
        """A condition's status and reason."""
        found = condition(await self.read(), type_)
        return found["status"], found["reason"]

    async def message(self) -> str:
        """Returns the message of the Ready condition."""
        return str(condition(await self.read(), "Ready")["message"])


@pytest.fixture
def site(secured_kafka: SecuredKafka, api: KubeApi, reconciler: Reconciler, namespace: str, topic: str) -> Site:
    """A store with its reconciler. The resource is not created yet."""
    return Site(api, reconciler, kafka=secured_kafka, namespace=namespace, topic=topic)


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", SCRAM, "TLS"])
async def test_the_documented_acls_suffice_to_create_alter_and_delete_a_topic(
    site: Site, admin: ConfluentAdmin, mechanism: str
) -> None:
    await site.create(mechanism, reclaimPolicy="Delete", allowDataLoss=True, config={"segment.ms": "60000"})
    await site.reconcile()
    assert await site.condition("TopicReady") == ("True", "TopicBound"), await site.message()
    await change_settings(admin, site.topic, {"segment.ms": "1000"})
    await site.reconcile()
    await await_settings(admin, site.topic, {"segment.ms": "60000"})
    await site.api.delete("SharedLogKV", site.namespace, "store")
    await site.reconcile()
    assert await site.read() is None
    await until(lambda: is_absent(admin, site.topic), what="the end of the topic")


async def test_secrets_are_mounted_as_files_and_a_rotation_causes_no_rollout(site: Site) -> None:
    user = await site.create(SCRAM)
    await site.reconcile()
    first = await site.read("Deployment")
    assert first is not None
    assert secrets_of(user)["password"] not in str(first)
    volumes = first["spec"]["template"]["spec"]["volumes"]
    (volume,) = [volume for volume in volumes if volume["name"] == "kafka"]
    assert [source["secret"]["name"] for source in volume["projected"]["sources"]] == ["ca", "login"]
    rotate(site.kafka, user)
    await site.put_secret("login", secrets_of(user))
    await site.reconcile()
    second = await site.read("Deployment")
    assert second is not None
    assert second["metadata"]["generation"] == first["metadata"]["generation"], "a rotation rolls no pod"


async def test_a_missing_secret_is_reported_until_it_exists(site: Site) -> None:
    user = await site.create(SCRAM)
    await site.delete_secret("login")
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "SecretInvalid")
    assert await site.condition("TopicReady") == ("Unknown", "SecretInvalid")
    assert await site.message() == "there is no Secret login"
    assert await site.read("Deployment") is None
    await site.put_secret("login", {"passwort": "first"})
    await site.reconcile()
    assert await site.message() == "the Secret login has no entry password"
    await site.put_secret("login", secrets_of(user))
    await site.reconcile()
    assert await site.condition("TopicReady") == ("True", "TopicBound")


async def test_an_invalid_ca_certificate_is_reported(site: Site) -> None:
    await site.create(SCRAM)
    await site.put_secret("ca", {"ca.crt": "no certificate"})
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "SecretInvalid")
    assert "the entry ca.crt of the Secret ca has no certificate" in await site.message()


async def test_a_wrong_password_is_reported_until_the_secret_is_corrected(site: Site) -> None:
    user = await site.create(SCRAM)
    await site.put_secret("login", {"password": "wrong"})
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "KafkaLoginFailed")
    assert await site.condition("TopicReady") == ("Unknown", "KafkaLoginFailed")
    assert "invalid credentials with SASL mechanism SCRAM-SHA-512" in await site.message()
    assert "wrong" not in await site.message()
    before = await site.read()
    await site.put_secret("login", secrets_of(user))
    await site.reconcile()
    assert await site.condition("TopicReady") == ("True", "TopicBound")
    after = await site.read()
    assert before is not None
    assert after is not None
    assert before["metadata"]["generation"] == after["metadata"]["generation"], "nobody touched the resource"


async def test_an_untrusted_client_certificate_is_reported(site: Site, tmp_path: Path) -> None:
    await site.create("TLS")
    await site.put_secret("login", create_self_signed(tmp_path))
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "KafkaLoginFailed")
    assert "alert" in await site.message()


async def test_a_failing_login_is_not_rolled_out_to_running_replicas(site: Site) -> None:
    user = await site.create(SCRAM)
    await site.reconcile()
    first = await site.read("Deployment")
    sasl = {**kafka_fields(user)["sasl"], "username": "nobody-knows"}
    await site.api.patch("SharedLogKV", site.namespace, "store", {"spec": {"kafka": {"sasl": sasl}}})
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "KafkaLoginFailed")
    second = await site.read("Deployment")
    assert first is not None
    assert second is not None
    assert first["spec"]["template"] == second["spec"]["template"]


@pytest.mark.parametrize("missing", ["Create", "Describe", "DescribeConfigs", "Read", "Write"])
async def test_a_missing_acl_is_reported_with_the_command_that_grants_it(site: Site, missing: str) -> None:
    # Every ACL implies Describe, and AlterConfigs implies DescribeConfigs.
    implying = {"Describe": {operation for _, operation in LEAST_RIGHTS}, "DescribeConfigs": {"AlterConfigs"}}
    without = {missing, *implying.get(missing, ())}
    rights = [(kind, operation) for kind, operation in LEAST_RIGHTS if operation not in without]
    user = await site.create(SCRAM, rights=rights)
    await site.reconcile()
    assert await site.condition("Stalled") == ("True", "KafkaAccessDenied")
    message = await site.message()
    assert f"{user.principal} needs the ACL {missing} on topic {site.topic}" in message
    assert f"--allow-principal {user.principal} --operation {missing} --topic {site.topic}" in message
    site.kafka.grant(user, site.topic)
    await site.reconcile()
    assert await site.condition("TopicReady") == ("True", "TopicBound"), await site.message()
    body = await site.read()
    assert body is not None
    assert body["status"]["topic"]["origin"] == "Created", "the operator recognizes the topic that it created"


async def test_missing_acls_to_alter_and_to_delete_are_reported_when_they_are_needed(
    site: Site, admin: ConfluentAdmin
) -> None:
    rights = [right for right in LEAST_RIGHTS if right[1] not in ("AlterConfigs", "Delete")]
    await site.create(SCRAM, rights=rights, reclaimPolicy="Delete", allowDataLoss=True, config={"segment.ms": "60000"})
    await site.reconcile()
    assert await site.condition("TopicReady") == ("True", "TopicBound"), await site.message()
    await change_settings(admin, site.topic, {"segment.ms": "1000"})
    await site.reconcile_until("KafkaAccessDenied")
    assert f"needs the ACL AlterConfigs on topic {site.topic}" in await site.message()
    await site.api.delete("SharedLogKV", site.namespace, "store")
    await site.reconcile_until("Deleting")
    assert f"needs the ACL Delete on topic {site.topic}" in await site.message()
    await site.api.patch("SharedLogKV", site.namespace, "store", {"metadata": {"finalizers": []}})


async def test_the_acl_that_only_a_leader_needs_is_reported(site: Site, tmp_path: Path) -> None:
    await site.create(SCRAM, rights=[right for right in LEAST_RIGHTS if right != LEADER_RIGHT])
    async with local_pods(site.api, site.namespace, tmp_path):
        await site.reconcile_until("LeadershipRefused")
        assert f"needs the ACL Write on transactional id sharedlogkv-{site.topic}" in await site.message()


async def test_a_revoked_acl_is_reported_and_leaves_the_deployment_alone(site: Site) -> None:
    user = await site.create(SCRAM)
    await site.reconcile()
    first = await site.read("Deployment")
    site.kafka.revoke(user, site.topic, [("topic", "Read"), ("topic", "Write")])
    await site.reconcile()
    assert await site.condition("TopicReady") == ("False", "KafkaAccessDenied")
    assert "needs the ACL Read and Write on topic" in await site.message()
    second = await site.read("Deployment")
    assert first is not None
    assert second is not None
    assert first["spec"] == second["spec"]


def rotate(kafka: SecuredKafka, user: User) -> None:
    """Gives the user another password, in Kafka and in the file."""
    assert user.security.sasl_password_file is not None
    user.security.sasl_password_file.write_text("another")
    kafka.set_password(user.security.sasl_username or "", "another", user.security.sasl_mechanism or "")

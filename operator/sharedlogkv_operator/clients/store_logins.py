"""Reads a store's login from its Secrets and its service account. It reads no file of the operator's own pod."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.inputs.files import Content, UnusableFile
from sharedlogkv.kafka.login import AwsIam, Google, OAuthBearer
from sharedlogkv.kafka.properties import ClientProperties, base_name, parse_client_properties
from sharedlogkv.kafka.replaced_cas import add_replaced, list_replaced
from sharedlogkv_operator.clients.identity_tokens import IdentityTokens, StoreIdentity
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaRefused, KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.kafka_login import StoreLogin, build_login, read_entry
from sharedlogkv_operator.core.model.kafka_spec import PropertiesFile, SecretKey
from sharedlogkv_operator.core.model.resource import Resource

TURN_SECONDS: Final = 0.25
"""Passes wait for another pass's `client.properties` only while it has taken less than this time."""


class _Turn(NamedTuple):
    """The parsing of one `client.properties`. `late_at` is a time of the event loop."""

    late_at: float
    ended: asyncio.Event


class StoreLogins:
    """The logins of all stores."""

    def __init__(self, kube: KubeClient) -> None:
        self._kube = kube
        self._tokens = IdentityTokens(kube)
        self._turns: dict[str, _Turn] = {}  # by namespace

    async def read(self, resource: Resource, *, fresh: bool) -> StoreLogin:
        """Return the store's login. `fresh` asks the API server instead of the cache.

        Raises:
            KafkaRefused: a Secret or the service account is missing, or can't be used.
            KafkaBusy: another pass is opening a slow key store of the same namespace.
            KubeUnavailable: the API server does not answer.
        """
        kafka, namespace = resource.spec.kafka, resource.identity.namespace
        if (source := kafka.client_properties_secret_ref) is not None:
            secret = await self._read_secret(namespace, source.name, fresh=fresh)
            async with self._take_turn(namespace):
                return await asyncio.to_thread(_parse_login, secret, source, kafka.bootstrap_servers)
        names = sorted(kafka.secret_names)
        secrets = await asyncio.gather(*(self._read_secret(namespace, name, fresh=fresh) for name in names))
        login = build_login(kafka, dict(zip(names, secrets, strict=True)))
        if kafka.audience is None:
            return StoreLogin(login)
        account = resource.spec.pod_template.service_account_name or "default"
        identity = StoreIdentity(namespace, account, kafka.audience)
        return StoreLogin(login, await self._tokens.get(identity, store_uid=resource.identity.uid, fresh=fresh))

    @asynccontextmanager
    async def _take_turn(self, namespace: str) -> AsyncIterator[None]:
        """Let a namespace parse one file at a time, so that its slow key stores can't occupy all workers."""
        try:
            while (other := self._turns.get(namespace)) is not None:
                async with asyncio.timeout_at(other.late_at):
                    await other.ended.wait()
        except TimeoutError:
            raise KafkaBusy(f"another client.properties of the namespace {namespace} is being read") from None
        turn = self._turns[namespace] = _Turn(asyncio.get_running_loop().time() + TURN_SECONDS, asyncio.Event())
        try:
            yield
        finally:
            del self._turns[namespace]
            turn.ended.set()

    async def _read_secret(self, namespace: str, name: str, *, fresh: bool) -> JsonObject | None:
        try:
            return await self._kube.get_secret(namespace, name, fresh=fresh)
        except KubeRefused as error:
            raise KafkaRefused(f"the Secret {name} can't be read: {error}", reason=Reason.SECRET_INVALID) from error


def _parse_login(secret: JsonObject | None, source: PropertiesFile, bootstrap_servers: str) -> StoreLogin:
    """Return the login of a Secret's `client.properties`, or raise `KafkaRefused`. This blocks while it opens keys."""
    entry = SecretKey(source.name, source.key)
    content, entries = Content(str(entry), read_entry(secret, entry)), parse_entries(secret)

    def read(path: str) -> Content:
        key = base_name(path)
        if (data := entries.get(key)) is None:
            raise UnusableFile(f"the Secret {source.name} has no entry {key}")
        replaced = [read(name) for name in list_replaced(key, entries)]
        # Advice uses the name in commands. Each message begins with the Secret's name.
        return add_replaced(Content(key, data), replaced)

    try:
        properties = parse_client_properties(content, read)
    except UnusableFile as error:
        raise KafkaRefused(str(error), reason=Reason.SECRET_INVALID) from error
    if field := _find_identity_field(properties):
        raise KafkaRefused(
            f"{entry} asks for the identity of the process that reads it. Replace clientPropertiesSecretRef with "
            f"kafka.tls and kafka.sasl.{field}, which logs in as podTemplate.serviceAccountName",
            reason=Reason.SECRET_INVALID,
        )
    return StoreLogin(properties.login, ignored_settings=_list_ignored(properties, bootstrap_servers))


def _list_ignored(properties: ClientProperties, bootstrap_servers: str) -> tuple[str, ...]:
    """Return the settings without effect. The brokers of the spec win over other brokers in the file."""
    named = {str(broker) for broker in parse_brokers(properties.bootstrap_servers or bootstrap_servers)}
    return (
        properties.ignored if named == set(bootstrap_servers.split(",")) else ("bootstrap.servers", *properties.ignored)
    )


def _find_identity_field(properties: ClientProperties) -> str | None:
    """Return the field of `kafka.sasl` that replaces a file whose credentials are not in the Secret."""
    match properties.login.sasl:
        case OAuthBearer(AwsIam()):
            return "awsIam"
        case OAuthBearer(Google()):
            return "google"
        case _:
            return None

"""The login of the operator's own client to a store's Kafka. It is made only of the store's credentials."""

import base64
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.saved import parse_password, parse_private_key, to_utf8
from sharedlogkv.kafka.login import (
    OAUTHBEARER,
    AwsIam,
    ClientSecret,
    Google,
    IdentityToken,
    Login,
    OAuthBearer,
    OAuthClient,
    Password,
    Tls,
    TokenOrigin,
    find_aws_region,
)
from sharedlogkv.kafka.replaced_cas import list_replaced
from sharedlogkv_operator.core.certificates import check_certificates, check_key_pair
from sharedlogkv_operator.core.errors import KafkaRefused
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.kafka_spec import (
    CA,
    CERTIFICATE,
    KEY,
    OAUTH_CA,
    PASSWORD,
    KafkaSpec,
    Sasl,
    SecretKey,
)

_PARSERS: Final[Mapping[str, Callable[[bytes], str]]] = {
    CA: check_certificates,
    CERTIFICATE: check_certificates,
    KEY: parse_private_key,
    PASSWORD: parse_password,
    OAUTH_CA: check_certificates,
}

_IAM_ACTIONS: Final[Mapping[str, str]] = {
    "Describe": "DescribeTopic",
    "DescribeConfigs": "DescribeTopicDynamicConfiguration",
    "Create": "CreateTopic",
    "AlterConfigs": "AlterTopicDynamicConfiguration",
    "Delete": "DeleteTopic",
    "Read": "ReadData",
    "Write": "WriteData",
}
"""The action for each ACL on a topic. Source: the MSK Developer Guide, "Semantics of IAM authorization policy"."""


@dataclass(frozen=True, slots=True)
class StoreLogin:
    """All credentials of one client. Stores share a client, and its access tokens, only if all of them are equal.

    Attributes:
        login: the settings, and the contents of the Secrets.
        identity_token: a token of the store's service account. So it separates namespaces that name the same role.
        ignored_settings: the names of the settings in `client.properties` that have no effect.
    """

    login: Login = field(default_factory=Login)
    identity_token: str | None = field(default=None, repr=False)
    ignored_settings: tuple[str, ...] = field(default=(), compare=False)


NO_LOGIN: Final = StoreLogin()


def build_login(kafka: KafkaSpec, secrets: Mapping[str, JsonObject | None]) -> Login:
    """Return the login of `kafka.tls` and `kafka.sasl`.

    Args:
        kafka: the settings of the spec.
        secrets: the referenced Secrets by name, with None for a missing Secret.

    Raises:
        KafkaRefused: a Secret or an entry is missing, or an entry or a setting can't be used.
    """
    texts = {file: _parse_entry(secrets[source.name], source, _PARSERS[file]) for file, source in kafka.files.items()}
    if KEY in texts:
        key = kafka.files[KEY]
        _parse_entry(secrets[key.name], key, lambda content: check_key_pair(texts[CERTIFICATE].encode(), content))
    if name := kafka.replaced_cas_secret:
        _refuse_foreign_keys(kafka, name, secrets[name])
        for entry in list_replaced(CA, get_object(secrets[name] or {}, "data")):
            texts[CA] += _parse_entry(secrets[name], SecretKey(name, entry), check_certificates)
    tls = Tls(texts.get(CA), texts.get(CERTIFICATE), texts.get(KEY)) if kafka.tls else None
    if (sasl := kafka.sasl) is None:
        return Login(tls)
    if sasl.mechanism != OAUTHBEARER:
        return Login(tls, Password(sasl.mechanism, sasl.username or "", texts[PASSWORD]))
    try:
        origin = _build_token_origin(sasl, texts, kafka.bootstrap_servers)
        return Login(tls, OAuthBearer(origin, tuple(sorted(sasl.extensions.items()))))
    except ValueError as error:
        raise KafkaRefused(f"kafka.sasl can't be used: {error}", reason=Reason.KAFKA_LOGIN_FAILED) from error


def _refuse_foreign_keys(kafka: KafkaSpec, name: str, secret: JsonObject | None) -> None:
    """Raise `KafkaRefused` if mounting the whole Secret gives the replicas a private key that they do not need."""
    for entry, text in get_object(secret or {}, "data").items():
        is_key = entry.endswith(".key") or b"PRIVATE KEY-----" in to_utf8(base64.b64decode(str(text or "")))
        if is_key and (source := SecretKey(name, entry)) not in kafka.files.values():
            raise KafkaRefused(
                f"{source} has a private key, and kafka.tls.trustReplacedCAs mounts the whole Secret in the replicas; "
                "move the key to another Secret",
                reason=Reason.SECRET_INVALID,
            )


def _build_token_origin(sasl: Sasl, texts: Mapping[str, str], bootstrap_servers: str) -> TokenOrigin:
    if aws := sasl.aws_iam:
        if (region := aws.region or find_aws_region(bootstrap_servers)) is None:
            raise ValueError("the brokers' host names have no AWS region; set awsIam.region")
        return AwsIam(region, aws.role_arn)
    if google := sasl.google:
        return Google(google.workload_identity_provider, google.service_account_email)
    if (oauth := sasl.oauth) and (oauth.client_assertion or PASSWORD in texts):
        credential = IdentityToken() if oauth.client_assertion else ClientSecret(texts[PASSWORD])
        return OAuthClient(oauth.token_url, sasl.username, credential, oauth.scope, texts.get(OAUTH_CA), oauth.audience)
    if sasl.service_account_token:
        return IdentityToken()
    raise ValueError("it has no credentials that this release knows; upgrade the CRD and the operator")


def read_entry(secret: JsonObject | None, source: SecretKey) -> bytes:
    """Return the content of a Secret's entry.

    Raises:
        KafkaRefused: the Secret or the entry is missing.
    """
    if secret is None:
        raise KafkaRefused(f"there is no Secret {source.name}", reason=Reason.SECRET_INVALID)
    if not (text := get_object(secret, "data").get(source.key)):
        raise KafkaRefused(f"the Secret {source.name} has no entry {source.key}", reason=Reason.SECRET_INVALID)
    return base64.b64decode(str(text))


def _parse_entry(secret: JsonObject | None, source: SecretKey, parse: Callable[[bytes], str]) -> str:
    try:
        return parse(read_entry(secret, source))
    except ValueError as error:
        raise KafkaRefused(f"{source} {error}", reason=Reason.SECRET_INVALID) from error


def describe_missing_acls(login: Login, operations: Sequence[str], *, topic: str, servers: str) -> str:
    """Return a message with the ACLs that the login lacks on a topic, and the way to grant them."""
    match login.sasl:
        case OAuthBearer(AwsIam(role_arn=role)):
            actions = " and ".join(f"kafka-cluster:{_IAM_ACTIONS[operation]}" for operation in operations)
            return f"the role {role} needs {actions} on topic {topic}: add this to its IAM policy"
        case Password(username=name) | OAuthBearer(Google(service_account_email=str(name))):
            user = f"User:{name}"
        case _:  # the brokers take the name from a certificate or a claim, by their own rules
            user = ""
    flags = " ".join(f"--operation {operation}" for operation in operations)
    return (
        f"{user or 'our Kafka user'} needs the ACL {' and '.join(operations)} on topic {topic}: kafka-acls.sh "
        f"--bootstrap-server {servers} --add --allow-principal {shlex.quote(user or 'User:NAME')} {flags} "
        f"--topic {topic}"
    )

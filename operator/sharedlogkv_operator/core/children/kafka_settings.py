"""Passes `spec.kafka` to the replicas, and reads it back from a Deployment.

Secrets and the service account's token are mounted files, which follow a rotation. Variables have their paths.
"""

from collections.abc import Mapping
from typing import Final

from msgspec import structs

from sharedlogkv.kafka.login import parse_extensions
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.kafka_spec import (
    CA,
    CERTIFICATE,
    KEY,
    OAUTH_CA,
    PASSWORD,
    AwsIam,
    ClientCertificate,
    Google,
    KafkaSpec,
    OAuth,
    PropertiesFile,
    Sasl,
    SecretKey,
    Tls,
    TokenAudience,
)
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.resource import Spec

VOLUME: Final = "kafka"
FOLDER: Final = f"/etc/sharedlogkv/{VOLUME}"
TOKEN_VOLUME: Final = "sharedlogkv-token"
"""The token has its own volume, because the kubelet does not update a volume while one of its Secrets is missing."""

TOKEN_ENTRY: Final = "token"
TOKEN_FILE: Final = f"/etc/sharedlogkv/{TOKEN_VOLUME}/{TOKEN_ENTRY}"
TOKEN_SECONDS: Final = 3600
FILE_MODE: Final = 0o444
"""The files belong to root, and the replica may run as any user. Only containers that mount them can see them."""

FILE_VARIABLES: Final[Mapping[str, str]] = {
    CA: "SLKV_REPLICA_KAFKA_CA_FILE",
    CERTIFICATE: "SLKV_REPLICA_KAFKA_CERTIFICATE_FILE",
    KEY: "SLKV_REPLICA_KAFKA_KEY_FILE",
    PASSWORD: "SLKV_REPLICA_KAFKA_SASL_PASSWORD_FILE",
    OAUTH_CA: "SLKV_REPLICA_KAFKA_OAUTH_CA_FILE",
}


def build_environment(kafka: KafkaSpec) -> dict[str, str | None]:
    """Return the variables with the login. Keep their order, because another order restarts every store."""
    values: dict[str, str | None] = {constants.ENV_KAFKA_TLS: "true" if kafka.tls else None}
    if kafka.sasl:
        values |= _build_sasl_variables(kafka.sasl)
    values |= {FILE_VARIABLES[file]: f"{FOLDER}/{file}" for file in kafka.files}
    if properties := kafka.client_properties_secret_ref:
        # The file may change under running pods, and must not make them use the identity of their node.
        values |= {
            constants.ENV_KAFKA_CLIENT_PROPERTIES_FILE: f"{FOLDER}/{properties.key}",
            "SLKV_REPLICA_KAFKA_AMBIENT_IDENTITY": "false",
        }
    return values


def _build_sasl_variables(sasl: Sasl) -> dict[str, str | None]:
    values: dict[str, str | None] = {
        constants.ENV_KAFKA_SASL_MECHANISM: sasl.mechanism,
        constants.ENV_KAFKA_SASL_USERNAME: sasl.username,
    }
    if oauth := sasl.oauth:
        values |= {constants.ENV_KAFKA_OAUTH_TOKEN_URL: oauth.token_url, constants.ENV_KAFKA_OAUTH_SCOPE: oauth.scope}
        values["SLKV_REPLICA_KAFKA_OAUTH_CLIENT_ASSERTION_FILE"] = TOKEN_FILE if oauth.client_assertion else None
        values[constants.ENV_KAFKA_OAUTH_AUDIENCE] = oauth.audience
    if aws := sasl.aws_iam:
        values |= {constants.ENV_KAFKA_AWS_ROLE_ARN: aws.role_arn, constants.ENV_KAFKA_AWS_REGION: aws.region}
    if google := sasl.google:
        values[constants.ENV_KAFKA_GOOGLE_WORKLOAD_IDENTITY_PROVIDER] = google.workload_identity_provider
        values[constants.ENV_KAFKA_GOOGLE_SERVICE_ACCOUNT_EMAIL] = google.service_account_email
    if aws or google or sasl.service_account_token:
        values["SLKV_REPLICA_KAFKA_TOKEN_FILE"] = TOKEN_FILE
    extensions = ",".join(f"{name}={value}" for name, value in sorted(sasl.extensions.items()))
    values[constants.ENV_KAFKA_SASL_EXTENSIONS] = extensions or None
    return values


def build_volumes(kafka: KafkaSpec) -> list[dict[str, object]]:
    """Return the volumes with the files of the login. The kubelet swaps all files of a volume atomically."""
    secrets: list[JsonObject] = [
        {"secret": {"name": source.name, "items": [{"key": source.key, "path": file}]}}
        for file, source in kafka.files.items()
    ]
    if name := kafka.replaced_cas_secret:
        # All entries, because the name of a replaced CA has a date. Of two files with one name, the later source wins.
        secrets.insert(0, {"secret": {"name": name}})
    if properties := kafka.client_properties_secret_ref:  # all entries, because the file may name any of them
        secrets.append({"secret": {"name": properties.name}})
    token = {"audience": kafka.audience, "expirationSeconds": TOKEN_SECONDS, "path": TOKEN_ENTRY}
    sources_by_volume = {VOLUME: secrets, TOKEN_VOLUME: [{"serviceAccountToken": token}] if kafka.audience else []}
    return [
        {"name": name, "projected": {"defaultMode": FILE_MODE, "sources": sources}}
        for name, sources in sources_by_volume.items()
        if sources
    ]


def parse_applied_kafka_spec(deployment: JsonObject, bootstrap_servers: str) -> KafkaSpec:
    """Return the settings in a live Deployment, or a plain connection if they cannot be read."""
    variables = read_template_variables(deployment)
    secrets = _read_sources(deployment, VOLUME, "secret")
    try:
        if path := variables.get(constants.ENV_KAFKA_CLIENT_PROPERTIES_FILE):
            properties = PropertiesFile(str(secrets[0]["name"]), path.removeprefix(f"{FOLDER}/"))
            return KafkaSpec(bootstrap_servers, client_properties_secret_ref=properties)
        files = {
            str(item["path"]): SecretKey(str(secret["name"]), str(item["key"]))
            for secret in secrets
            for item in get_objects(secret, "items")
        }
        client = None
        if CERTIFICATE in files:
            client = ClientCertificate(files[CERTIFICATE].name, files[CERTIFICATE].key, files[KEY].key)
        has_whole_secret = any("items" not in secret for secret in secrets)
        tls = Tls(files.get(CA), client, has_whole_secret) if constants.ENV_KAFKA_TLS in variables else None
        tokens = _read_sources(deployment, TOKEN_VOLUME, "serviceAccountToken")
        token = TokenAudience(str(tokens[0]["audience"])) if tokens else None
        sasl = _parse_sasl(variables, files, token) if variables.get(constants.ENV_KAFKA_SASL_MECHANISM) else None
    except (LookupError, ValueError):
        return KafkaSpec(bootstrap_servers)
    return KafkaSpec(bootstrap_servers, tls, sasl)


def keep_applied_login(spec: Spec, deployment: JsonObject, bootstrap_servers: str) -> Spec:
    """Return the spec with the login of a live Deployment. The service account is a part of logins that use it."""
    kafka, template = parse_applied_kafka_spec(deployment, bootstrap_servers), spec.pod_template
    if kafka.audience or spec.kafka.audience:
        template = structs.replace(template, service_account_name=_read_service_account(deployment))
    return structs.replace(spec, kafka=kafka, pod_template=template)


def read_login_account(deployment: JsonObject) -> str | None:
    """Return the service account as which the Deployment's replicas log in to Kafka; None with any other login."""
    return _read_service_account(deployment) if parse_applied_kafka_spec(deployment, "").audience else None


def _read_service_account(deployment: JsonObject) -> str | None:
    name = get_object(deployment, "spec", "template", "spec").get("serviceAccountName")
    return str(name) if name else None


def _parse_sasl(variables: Mapping[str, str], files: Mapping[str, SecretKey], token: TokenAudience | None) -> Sasl:
    oauth = aws = google = None
    if token_url := variables.get(constants.ENV_KAFKA_OAUTH_TOKEN_URL):
        audience = variables.get(constants.ENV_KAFKA_OAUTH_AUDIENCE)
        oauth = OAuth(token_url, variables.get(constants.ENV_KAFKA_OAUTH_SCOPE), files.get(OAUTH_CA), token, audience)
    if role_arn := variables.get(constants.ENV_KAFKA_AWS_ROLE_ARN):
        aws = AwsIam(role_arn, variables.get(constants.ENV_KAFKA_AWS_REGION))
    if provider := variables.get(constants.ENV_KAFKA_GOOGLE_WORKLOAD_IDENTITY_PROVIDER):
        google = Google(provider, variables[constants.ENV_KAFKA_GOOGLE_SERVICE_ACCOUNT_EMAIL])
    return Sasl(
        variables[constants.ENV_KAFKA_SASL_MECHANISM],
        variables.get(constants.ENV_KAFKA_SASL_USERNAME),
        files.get(PASSWORD),
        oauth,
        aws_iam=aws,
        google=google,
        service_account_token=None if oauth or aws or google else token,
        extensions=dict(parse_extensions(variables.get(constants.ENV_KAFKA_SASL_EXTENSIONS, ""))),
    )


def _read_sources(deployment: JsonObject, volume_name: str, kind: str) -> list[JsonObject]:
    """Return the sources of one kind in a projected volume."""
    return [
        get_object(source, kind)
        for volume in get_objects(deployment, "spec", "template", "spec", "volumes")
        for source in get_objects(volume, "projected", "sources")
        if volume.get("name") == volume_name and kind in source
    ]

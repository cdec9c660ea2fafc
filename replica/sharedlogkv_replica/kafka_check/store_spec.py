"""The `spec` of a store on the checked Kafka, and the commands that create its Secret. No secret is printed."""

import json
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from sharedlogkv.api.names import KAFKA_AUDIENCES
from sharedlogkv.inputs.addresses import is_loopback
from sharedlogkv.kafka.login import (
    AWS_AUDIENCE,
    AwsIam,
    ClientSecret,
    GivenToken,
    Google,
    OAuthBearer,
    OAuthClient,
    Password,
    Tls,
    find_aws_region,
    find_google_audience,
)
from sharedlogkv.kafka.properties import base_name
from sharedlogkv.kafka.properties.disk import locate
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.kafka_check.checks import Target
from sharedlogkv_replica.kafka_check.results import Result, Unconfirmed, list_working_modes

SCRATCH_NAME: Final = "sharedlogkv-check-"
"""The part of a scratch topic's name between `--prefix` and the random digits."""

SECRET: Final = "kafka-login"
SERVICE_ACCOUNT: Final = "kafka-store"
MARK: Final = "EDIT"

_PROPERTIES_KEY: Final = "client.properties"
_PROVIDER: Final = "projects/NUMBER/locations/global/workloadIdentityPools/POOL/providers/PROVIDER"


@dataclass(slots=True)
class StoreLogin:
    """The login of a store.

    Attributes:
        kafka: the fields of `spec.kafka`.
        entries: the file of each key of the Secret.
        audience: the audience of the service account's tokens; None if the login needs no service account.
        steps: the things that the user must do before the printed commands.
    """

    kafka: dict[str, object] = field(default_factory=dict)
    entries: dict[str, Path] = field(default_factory=dict)
    audience: str | None = None
    steps: list[str] = field(default_factory=list)


def plan_login(target: Target) -> StoreLogin:
    """Return the store's form of the login that the check uses, or raise `UnusableFile`."""
    login, properties = target.security.read(), target.security.read_properties()
    servers = target.location.bootstrap_servers
    is_local = any(is_loopback(address.host) for address in target.location.bootstrap)
    plan = StoreLogin({"bootstrapServers": Unconfirmed(servers, "an address that pods reach") if is_local else servers})
    origin = login.sasl.origin if isinstance(login.sasl, OAuthBearer) else None
    file = target.security.properties_file
    # A file for IAM or Google uses the credentials of the process, which a store never has. It becomes fields instead.
    if file and properties and not isinstance(origin, AwsIam | Google):
        plan.entries[_PROPERTIES_KEY] = file
        if _is_stream(file):
            plan.entries[_PROPERTIES_KEY] = Path(_PROPERTIES_KEY)
            plan.steps.append(f"put the checked properties into the file {_PROPERTIES_KEY}")
        plan.entries |= {base_name(path): locate(path, beside=file) for path in properties.files}
        expires = isinstance(origin.credential if isinstance(origin, OAuthClient) else origin, GivenToken)
        advice = "renew the token in this Secret before it expires, or use the token of a service account in sasl"
        plan.kafka["clientPropertiesSecretRef"] = {"name": Unconfirmed(SECRET, advice) if expires else SECRET}
        return plan
    if login.tls:
        plan.kafka["tls"] = _plan_tls(plan, target, login.tls)
    if isinstance(sasl := login.sasl, Password):
        plan.kafka["sasl"] = {"mechanism": sasl.mechanism, "username": sasl.username, **_plan_password(plan, target)}
    elif sasl is not None:
        extensions = {"extensions": dict(sasl.extensions)} if sasl.extensions else {}
        plan.kafka["sasl"] = {"mechanism": sasl.mechanism, **_plan_tokens(plan, target, sasl), **extensions}
    return plan


def _is_stream(file: Path) -> bool:
    """Return True if another program can't read the same content at this path."""
    return not file.is_file() or str(file.parent) in ("/dev", "/dev/fd", "/proc/self/fd")


def _plan_tls(plan: StoreLogin, target: Target, tls: Tls) -> dict[str, object]:
    security = target.security
    fields: dict[str, object] = {}
    if security.ca_file:
        plan.entries["ca.crt"] = security.ca_file
        fields["caSecretRef"] = {"name": SECRET}
    elif tls.ca:
        advice = "a Secret with your trust store as PEM in ca.crt; a public CA needs only tls: {}"
        fields["caSecretRef"] = {"name": Unconfirmed("kafka-ca", advice)}
    if security.certificate_file and security.key_file:
        plan.entries |= {"tls.crt": security.certificate_file, "tls.key": security.key_file}
        fields["clientCertificateSecretRef"] = {"name": SECRET}
    elif tls.certificate:
        advice = "a Secret with your key store as PEM in tls.crt and tls.key"
        fields["clientCertificateSecretRef"] = {"name": Unconfirmed("kafka-certificate", advice)}
    return fields


def _plan_password(plan: StoreLogin, target: Target) -> dict[str, object]:
    assert target.security.sasl_password_file is not None
    plan.entries["password"] = target.security.sasl_password_file
    return {"passwordSecretRef": {"name": SECRET}}


def _plan_tokens(plan: StoreLogin, target: Target, sasl: OAuthBearer) -> dict[str, object]:
    match sasl.origin:
        case AwsIam(region=region, role_arn=role):
            plan.audience = AWS_AUDIENCE
            advice = "a role with the checked rights, whose trust policy names the service account"
            is_named = region in (None, find_aws_region(target.location.bootstrap_servers))
            arn = Unconfirmed(role or "arn:aws:iam::ACCOUNT:role/NAME", advice)
            return {"awsIam": {"roleArn": arn, **({} if is_named else {"region": region})}}
        case Google(workload_identity_provider=provider, service_account_email=email):
            plan.audience = find_google_audience(provider or _PROVIDER)
            if provider is None:
                plan.steps.append("complete the audience: it is the provider, or PROJECT.svc.id.goog on GKE")
            advice = "a Google service account with the checked rights, as which the service account may act"
            return {
                "google": {
                    "workloadIdentityProvider": provider or Unconfirmed(_PROVIDER, "the provider of your cluster"),
                    "serviceAccountEmail": Unconfirmed(email or "name@project.iam.gserviceaccount.com", advice),
                }
            }
        case OAuthClient() as client:
            return _plan_oauth(plan, target, client)
        case _:
            return {"serviceAccountToken": _plan_unknown_audience(plan, "Kafka")}


def _plan_oauth(plan: StoreLogin, target: Target, client: OAuthClient) -> dict[str, object]:
    fields = {"tokenUrl": client.token_url, "scope": client.scope, "audience": client.audience}
    oauth: dict[str, object] = {name: value for name, value in fields.items() if value}
    if (endpoint := target.security.token_endpoint) and endpoint.ca_file:
        plan.entries["oauth-ca.crt"] = endpoint.ca_file
        oauth["caSecretRef"] = {"name": SECRET, "key": "oauth-ca.crt"}
    username = {"username": client.client_id} if client.client_id else {}
    if isinstance(client.credential, ClientSecret):
        return {**username, **_plan_password(plan, target), "oauth": oauth}
    oauth["clientAssertion"] = _plan_unknown_audience(plan, "the token endpoint")
    return {**username, "oauth": oauth}


def _plan_unknown_audience(plan: StoreLogin, receiver: str) -> dict[str, object]:
    plan.audience, advice = "AUDIENCE", f"the audience that {receiver} expects"
    plan.steps.append(f"replace {plan.audience} with {advice}")
    return {"audience": Unconfirmed(plan.audience, advice)}


def describe_store(target: Target, login: StoreLogin, results: Sequence[Result]) -> list[str]:
    """Return the lines that tell how to run a store, which end with its spec; none if no write mode works."""
    if not (modes := list_working_modes(results)):
        return []
    spec: dict[str, object] = {"kafka": login.kafka, "topic": _name_topic(target, modes[0])}
    for result in results:
        spec = _merge(spec, result.fields)
    if modes[0] is not WriteMode.LEADER:
        spec.pop("leader", None)
        spec["writeMode"] = modes[0].value
    if login.audience:
        advice = "the store logs in as this service account, which the check could not try"
        spec = _merge(spec, {"podTemplate": {"serviceAccountName": Unconfirmed(SERVICE_ACCOUNT, advice)}})
    text = list(_render({"spec": spec}, ""))
    has_marks = any(f"# {MARK}: " in line for line in text)
    commands = list(_list_commands(login))
    return [
        *(["", "Run this in the store's namespace:", "", *commands] if commands else []),
        "",
        f"Give the store this spec{f', after you have settled each comment with {MARK}' if has_marks else ''}:",
        "",
        *text,
    ]


def _name_topic(target: Target, mode: WriteMode) -> dict[str, object]:
    rule = "the operator allows names that begin with the store's namespace and a dot, or with its topicPrefixes"
    if not target.is_name_random:
        return {"name": Unconfirmed(target.location.topic, rule)}
    prefix = target.location.topic.rpartition(SCRATCH_NAME)[0]
    if mode is WriteMode.READ_ONLY:
        return {"name": Unconfirmed(f"{prefix}NAME", f"the topic that another program writes; {rule}")}
    return {"name": Unconfirmed(f"{prefix}NAME", f"choose NAME; {rule}")} if prefix else {}


def _list_commands(login: StoreLogin) -> Iterator[str]:
    yield from (f"# {MARK}: {step}" for step in login.steps)
    if login.entries:
        files = [shlex.quote(f"--from-file={key}={path}") for key, path in login.entries.items()]
        yield " \\\n  ".join([f"kubectl create secret generic {SECRET}", *files])
    if login.audience:
        yield f"kubectl create serviceaccount {SERVICE_ACCOUNT}"
        yield f"kubectl annotate serviceaccount {SERVICE_ACCOUNT} {KAFKA_AUDIENCES}={shlex.quote(login.audience)}"


def _merge(first: Mapping[str, object], second: Mapping[str, object]) -> dict[str, object]:
    merged = dict(first)
    for key, value in second.items():
        former = merged.get(key)
        merged[key] = _merge(former, value) if isinstance(former, Mapping) and isinstance(value, Mapping) else value
    return merged


def _render(fields: Mapping[str, object], indent: str) -> Iterator[str]:
    """Yield the lines of YAML. PyYAML can't write comments."""
    for key, given in fields.items():
        value, comment = (given.value, f" # {MARK}: {given.advice}") if isinstance(given, Unconfirmed) else (given, "")
        if isinstance(value, Mapping) and value:
            yield f"{indent}{_render_scalar(key)}:{comment}"
            yield from _render(value, f"{indent}  ")
        elif isinstance(value, list) and value:
            yield f"{indent}{_render_scalar(key)}:{comment}"
            yield from (f"{indent}  - {json.dumps(item)}" for item in value)
        else:
            yield f"{indent}{_render_scalar(key)}: {_render_scalar(value)}{comment}"


def _render_scalar(value: object) -> str:
    plain = r"(?!(?i:y|n|yes|no|on|off|true|false|null)$)[A-Za-z][-\w./:@,]*(?<!:)"
    return value if isinstance(value, str) and re.fullmatch(plain, value, re.ASCII) else json.dumps(value)

"""The tokens of AWS, Google and client assertions, from the replica's settings and without ambient credentials."""

import asyncio
import base64
import json
import logging
import os
import socket
import time
import traceback
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import jwt
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from google.auth import identity_pool
from google.auth.transport.requests import Request

from sharedlogkv.kafka import aws_iam, google_iam
from sharedlogkv.kafka.ambient import PRINCIPAL_VARIABLE, AmbientCredentials
from sharedlogkv.kafka.endpoint import Endpoint
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, NoIdentity, NoToken
from sharedlogkv.kafka.login import AwsIam, Google, OAuthClient, SignedAssertion, TokenOrigin
from sharedlogkv.kafka.tokens import create_token_source
from sharedlogkv_replica.config import parse_config
from tests.support.host_names import resolve_names
from tests.support.log.cloud_tokens import EMAIL, POOL, PROVIDER, ROLE, CloudTokens, cloud_tokens
from tests.support.log.token_server import CLIENT_ID, SCOPE, build_response, sign_token, token_server

pytestmark = pytest.mark.asyncio

MSK = "b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com:9098"
"""Only its text is used."""

SUBJECT = "system:serviceaccount:shop:prices"
IDENTITY = sign_token(subject=SUBJECT, lifetime_seconds=86400)
PRIVATE = "private-text"
AWS, GOOGLE = AwsIam(role_arn=ROLE), Google(PROVIDER, EMAIL)
RSA_KEY = rsa.generate_private_key(65537, 2048)


@pytest.fixture
def cloud(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[CloudTokens]:
    """The token services, for a process that has no credentials and can resolve no other host."""
    resolve = socket.getaddrinfo

    def resolve_loopback(host: str, *arguments: int, **options: int) -> object:
        assert host == "127.0.0.1"
        return resolve(host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_loopback)
    for name in list(os.environ):
        if name.startswith(("AWS_", "GOOGLE_", "CLOUDSDK_")) or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    with cloud_tokens(tmp_path) as server:
        for name, value in {**server.environment, "HOME": str(tmp_path)}.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.fixture
def token_file(tmp_path: Path) -> Path:
    (file := tmp_path / "token").write_text(IDENTITY)
    return file


@pytest.fixture
def ambient_keys(cloud: CloudTokens, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give the process default credentials of both clouds. Return the file of AWS's keys."""
    (keys := tmp_path / ".aws/credentials").parent.mkdir()
    keys.write_text(format_profile("default", "AKIADEFAULT") + format_profile("other", "AKIAOTHER"))
    account = {"type": "service_account", "project_id": "shop", "client_email": "own@shop.example"}
    account |= {"private_key": format_key(RSA_KEY), "token_uri": f"{cloud.url}/token"}
    (file := tmp_path / "key.json").write_text(json.dumps(account))
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(file))
    return keys


def format_profile(name: str, key_id: str) -> str:
    return f"[{name}]\naws_access_key_id={key_id}\naws_secret_access_key={PRIVATE}\n"


def format_key(key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> str:
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    return key.private_bytes(*form).decode()


async def get_as_replica(*flags: str) -> str:
    config = parse_config(["--log=memory:", "--kafka-tls=true", "--kafka-sasl-mechanism=OAUTHBEARER", *flags], {})
    return await config.kafka_security.for_brokers(MSK, []).tokens.get()


async def get_as_operator(origin: TokenOrigin, *, has_identity: bool = True) -> str:
    read = (lambda: IDENTITY) if has_identity else None
    source = create_token_source(lambda: origin, bootstrap_servers=MSK, read_identity_token=read, timeout_seconds=60)
    return await source.get()


def decode(text: str) -> str:
    return base64.urlsafe_b64decode(text + "==").decode()


def read_signer(token: str) -> tuple[str, str]:
    """Return the key id and the region of a token for MSK."""
    query = dict(parse_qsl(urlsplit(decode(token)).query))
    assert query["Action"] == "kafka-cluster:Connect"
    key_id, _, region, *_ = query["X-Amz-Credential"].split("/")
    return key_id, region


def read_owner(cloud: CloudTokens, token: str) -> str:
    """Return the principal of a token for Google, whose claims must agree with its access token."""
    header, claims, access_token = map(decode, token.split("."))
    issued = cloud.google_tokens[access_token]
    assert json.loads(header) == {"typ": "JWT", "alg": "GOOG_OAUTH2_TOKEN"}
    assert json.loads(claims)["sub"] == issued.principal
    assert json.loads(claims)["exp"] == pytest.approx(issued.expires_at, abs=60)
    return issued.principal


@pytest.mark.usefixtures("ambient_keys")
@pytest.mark.parametrize(("flags", "region"), [((), "eu-west-1"), (("--kafka-aws-region=us-east-2",), "us-east-2")])
async def test_a_token_file_is_exchanged_for_a_token_of_the_role(
    cloud: CloudTokens, token_file: Path, flags: tuple[str, ...], region: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    token = await get_as_replica(f"--kafka-aws-role-arn={ROLE}", f"--kafka-token-file={token_file}", *flags)
    ((key_id, key),) = cloud.aws_keys.items()
    assert read_signer(token) == (key_id, region)
    assert key.arn.endswith(":assumed-role/store/sharedlogkv")
    assert cloud.identity_tokens == [IDENTITY]
    assert key_id not in caplog.text


@pytest.mark.parametrize(("credentials_seconds", "token_seconds"), [(3600, 900), (200, 200)])
async def test_a_token_for_msk_does_not_outlive_its_credentials(
    cloud: CloudTokens, credentials_seconds: int, token_seconds: int
) -> None:
    cloud.lifetime_seconds = credentials_seconds
    token = aws_iam.request_token(AWS, "eu-west-1", sign_token(), 60)
    assert token_seconds - 60 < token.lifetime_seconds <= token_seconds + 1


@pytest.mark.parametrize(
    ("flags", "principal"),
    [
        ((f"--kafka-google-service-account-email={EMAIL}",), EMAIL),
        ((), f"principal://iam.googleapis.com/{POOL}/subject/{SUBJECT}"),
    ],
)
async def test_a_token_file_is_exchanged_for_a_token_in_googles_form(
    cloud: CloudTokens, token_file: Path, flags: tuple[str, ...], principal: str
) -> None:
    provider = f"--kafka-google-workload-identity-provider={PROVIDER}"
    assert read_owner(cloud, await get_as_replica(provider, f"--kafka-token-file={token_file}", *flags)) == principal


async def test_the_mock_also_serves_googles_own_library(cloud: CloudTokens, token_file: Path) -> None:
    credentials = identity_pool.Credentials(
        audience=GOOGLE.audience,
        subject_token_type="urn:ietf:params:oauth:token-type:jwt",
        token_url=f"{cloud.url}/v1/token",
        credential_source={"file": str(token_file)},
        service_account_impersonation_url=f"{cloud.url}/v1/projects/-/serviceAccounts/{EMAIL}:generateAccessToken",
        scopes=[google_iam.SCOPE],
    )
    credentials.refresh(Request())
    assert cloud.google_tokens[credentials.token].principal == EMAIL


@pytest.mark.usefixtures("ambient_keys")
async def test_a_source_without_ambient_credentials_never_uses_those_of_the_process(cloud: CloudTokens) -> None:
    for origin in (AwsIam(), AwsIam(profile="other"), AwsIam(role_arn=ROLE, profile="other"), Google(None, EMAIL)):
        with pytest.raises(NoIdentity, match=r"may not use the \w+ credentials of this process"):
            await get_as_operator(origin)
    for origin in (AWS, GOOGLE):
        with pytest.raises(NoIdentity):
            await get_as_operator(origin, has_identity=False)
    assert cloud.requests == 0
    cloud.trusts = lambda _target, _claims: False
    for origin, words in ((AWS, "AWS STS at .* answers 403 AccessDenied"), (GOOGLE, "answers 400 invalid_grant")):
        with pytest.raises(ClientRefused, match=words):
            await get_as_operator(origin)
    assert cloud.requests == 2


async def test_a_refused_impersonation_names_the_account(cloud: CloudTokens) -> None:
    with pytest.raises(ClientRefused, match=r"other@shop.example.* answers 403 PERMISSION_DENIED"):
        await get_as_operator(Google(PROVIDER, "other@shop.example"))


async def test_a_faulty_answer_of_a_cloud_is_not_quoted(cloud: CloudTokens) -> None:
    for status, body, error in (
        (200, PRIVATE, NoToken),
        (200, f"<a><Credentials><SessionToken>{PRIVATE}</SessionToken></Credentials></a>", NoToken),
        (503, PRIVATE, EndpointUnavailable),
        (400, f"<Code>Throttling</Code>{PRIVATE}", EndpointUnavailable),
        (400, f"<Code>{PRIVATE}</Code>", ClientRefused),
    ):
        cloud.raw_response = build_response(status, body)
        for origin in (AWS, GOOGLE):
            with pytest.raises(NoToken, match=r"STS at \S+ answers") as caught:
                await get_as_operator(origin)
            assert type(caught.value) is error
            assert PRIVATE not in "".join(traceback.format_exception(caught.value))


async def test_ambient_keys_of_aws_come_from_the_profile_and_may_change(ambient_keys: Path) -> None:
    assert read_signer(await get_as_replica("--kafka-sasl-provider=aws")) == ("AKIADEFAULT", "eu-west-1")
    ambient, login = AmbientCredentials(), AwsIam(profile="other")
    assert read_signer(ambient.request_aws_token(login, "eu-west-1", 60).text)[0] == "AKIAOTHER"
    await asyncio.to_thread(ambient_keys.write_text, format_profile("other", "AKIANEW"))
    assert read_signer(ambient.request_aws_token(login, "eu-west-1", 60).text)[0] == "AKIANEW"


@pytest.mark.usefixtures("ambient_keys")
async def test_ambient_keys_assume_a_role_or_say_why_not(cloud: CloudTokens) -> None:
    key_id, _ = read_signer(await get_as_replica(f"--kafka-aws-role-arn={ROLE}"))
    assert cloud.aws_keys[key_id].arn.endswith(":assumed-role/store/sharedlogkv")
    cloud.raw_response = build_response(403, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>")
    with pytest.raises(ClientRefused, match=r"^AWS answers AssumeRole with AccessDenied$"):
        await get_as_replica(f"--kafka-aws-role-arn={ROLE}")
    cloud.raw_response = build_response(503, PRIVATE)
    with pytest.raises(EndpointUnavailable, match=r"^AWS does not answer \(ResponseParserError\)$"):
        await get_as_replica(f"--kafka-aws-role-arn={ROLE}")


@pytest.mark.usefixtures("ambient_keys")
@pytest.mark.parametrize("flag", [f"--kafka-aws-role-arn={ROLE}", "--kafka-sasl-provider=google"])
async def test_the_clouds_libraries_name_the_failed_step(flag: str, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_names(monkeypatch, {})
    with pytest.raises(EndpointUnavailable, match="the DNS look-up has failed"):
        await get_as_replica(flag)


@pytest.mark.usefixtures("cloud")
@pytest.mark.parametrize(
    ("region", "sts_region", "variable", "host"),
    [
        ("eusc-de-east-1", None, "AWS_PROFILE", "sts.eusc-de-east-1.amazonaws.eu"),
        ("eu-west-1", "us-east-2", "AWS_USE_FIPS_ENDPOINT", "sts-fips.us-east-2.amazonaws.com"),
        ("eu-west-1", None, "AWS_USE_DUALSTACK_ENDPOINT", "sts.eu-west-1.api.aws"),
    ],
)
async def test_the_sdk_chooses_the_host_of_sts(
    region: str, sts_region: str | None, variable: str, host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AWS_ENDPOINT_URL_STS")
    monkeypatch.setenv(variable, "true")
    monkeypatch.setattr(Endpoint, "post", lambda *_: b"")
    with pytest.raises(NoToken, match=f"AWS STS at https://{host} answers without"):
        await get_as_operator(AwsIam(region, ROLE, sts_region=sts_region))


async def test_an_ambient_role_keeps_its_session_name_and_limits_the_token(
    cloud: CloudTokens, token_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_ROLE_ARN", ROLE)
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(token_file))
    cloud.lifetime_seconds, ambient, now = 200, AmbientCredentials(), time.time
    assert ambient.request_aws_token(AwsIam(), "eu-west-1", 60).lifetime_seconds <= 201
    monkeypatch.setattr(time, "time", lambda: now() + 5)  # botocore names a session after the time
    ambient.request_aws_token(AwsIam(), "eu-west-1", 60)
    assert len(cloud.aws_keys) > 1
    assert len({key.arn for key in cloud.aws_keys.values()}) == 1


@pytest.mark.usefixtures("ambient_keys")
async def test_ambient_credentials_of_google_name_their_account_or_impersonate_another(
    cloud: CloudTokens, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert read_owner(cloud, await get_as_replica("--kafka-sasl-provider=google")) == "own@shop.example"
    assert read_owner(cloud, await get_as_replica(f"--kafka-google-service-account-email={EMAIL}")) == EMAIL
    monkeypatch.setenv(PRINCIPAL_VARIABLE, "shop.svc.id.goog")
    with pytest.raises(NoIdentity, match="name no principal"):
        await get_as_replica("--kafka-sasl-provider=google")
    cloud.raw_response = build_response(400, json.dumps({"error": PRIVATE}))
    with pytest.raises(ClientRefused, match=r"default credentials \(RefreshError\)$"):
        await get_as_replica("--kafka-sasl-provider=google")


@pytest.mark.usefixtures("cloud")
@pytest.mark.parametrize(("provider", "words"), [("aws", "no usable AWS"), ("google", "no usable Google")])
async def test_missing_ambient_credentials_are_named(
    provider: str, words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", str(tmp_path / "missing"))
    with pytest.raises(NoIdentity, match=words):
        await get_as_replica(f"--kafka-sasl-provider={provider}")


async def test_a_file_is_sent_as_the_client_assertion(token_file: Path, tmp_path: Path) -> None:
    with token_server(tmp_path) as server:
        flags = [f"--kafka-oauth-token-url={server.url}", f"--kafka-oauth-ca-file={server.ca_file}"]
        flags += [f"--kafka-oauth-scope={SCOPE}", f"--kafka-oauth-client-assertion-file={token_file}"]
        assert [await get_as_replica(*flags)] == server.tokens
        assert server.assertions == [IDENTITY]
        with pytest.raises(ClientRefused, match="invalid_client"):
            await get_as_replica(*flags, "--kafka-sasl-username=another")


async def test_a_client_assertion_is_signed_with_a_key_of_the_algorithm(tmp_path: Path) -> None:
    with token_server(tmp_path) as server:

        async def get(assertion: SignedAssertion) -> str:
            return await get_as_operator(
                OAuthClient(server.url, CLIENT_ID, assertion, SCOPE, server.ca_file.read_text())
            )

        for algorithm, key in (("RS256", RSA_KEY), ("ES256", ec.generate_private_key(ec.SECP256R1()))):
            server.assertion_key = key.public_key()
            assert await get(SignedAssertion(format_key(key), algorithm, key_id="7")) == server.tokens[-1]
            signed = jwt.decode_complete(server.assertions[-1], key.public_key(), [algorithm], audience=server.url)
            assert (signed["header"]["kid"], signed["payload"]["iss"], signed["payload"]["sub"]) == (
                "7",
                *[CLIENT_ID] * 2,
            )
        for text in (format_key(RSA_KEY), PRIVATE):
            with pytest.raises(NoIdentity, match="no private key for ES256"):
                await get(SignedAssertion(text, "ES256"))

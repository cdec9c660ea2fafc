"""The settings of logins with tokens, tokens from a file, and the reports of failing renewals."""

import asyncio
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path

import pytest

from sharedlogkv.inputs.files import MissingFile
from sharedlogkv.kafka import login, tokens
from sharedlogkv.kafka.access_token import REREAD_SECONDS, AccessToken, parse_issued_token
from sharedlogkv.kafka.errors import NoIdentity, NoToken
from sharedlogkv.kafka.librdkafka import build_properties
from sharedlogkv.kafka.tokens import HANG_SECONDS, RETRY_SECONDS, UNUSED_SECONDS, Outage, TokenSource
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.kafka import security as security_module
from sharedlogkv_replica.log.kafka.security import KafkaSecurity
from sharedlogkv_replica.log.open import open_log
from tests.support.log.token_server import sign_token
from tests.support.replica.app import build_replica
from tests.support.replica.status import describe_replica
from tests.support.saved_forms import SAVED_FORMS

ROLE = "arn:aws:iam::123456789012:role/store"
PROVIDER = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"


class Clock:
    """A clock that the test sets."""

    now = 0.0

    def __call__(self) -> float:
        return self.now

    async def renew_after(self, seconds: float, source: TokenSource) -> None:
        """Let time pass, ask for the token, and wait for the end of the renewal."""
        self.now += seconds
        source.peek()
        async with asyncio.timeout(60):
            while source._renewing.locked():  # noqa: ASYNC110 -- it runs in a thread
                await asyncio.sleep(0.001)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """The clock of the replica's token sources."""
    clock = Clock()

    def create(read_origin: Callable[[], login.TokenOrigin], **options: object) -> TokenSource:
        return tokens.create_token_source(read_origin, **options, clock=clock)

    monkeypatch.setattr(security_module, "create_token_source", create)
    return clock


def parse_security(*flags: str) -> KafkaSecurity:
    common = ("--log=memory:", "--kafka-tls=true", "--kafka-sasl-mechanism=OAUTHBEARER")
    return parse_config([*common, *(f"--kafka-{flag}" for flag in flags)], {}).kafka_security


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("", "exactly one source"),
        ("token-file=t oauth-token-url=login", "exactly one source"),
        ("sasl-provider=aws oauth-token-url=login", "exactly one source"),
        ("sasl-provider=google aws-region=eu-west-1", "both AWS and Google"),
        ("token-file=t sasl-mechanism=PLAIN", "need --kafka-sasl-mechanism OAUTHBEARER"),
        ("token-file=t sasl-username=alice", "only of use for --kafka-oauth-token-url"),
        ("token-file=t tls=false", "without TLS"),
        ("token-file=t sasl-provider=aws", "needs --kafka-aws-role-arn"),
        ("token-file=t sasl-provider=google", "only of use together"),
        (f"google-workload-identity-provider={PROVIDER}", "only of use together"),
        (f"aws-role-arn={ROLE} ambient-identity=false", "needs --kafka-token-file"),
        ("oauth-client-assertion-file=t", "needs --kafka-oauth-token-url"),
        ("oauth-token-url=login", "takes either"),
        ("oauth-token-url=login sasl-password-file=p", "takes either"),
        ("oauth-token-url=login sasl-username=a sasl-password-file=p oauth-client-assertion-file=t", "takes either"),
        ("aws-region=example.com/", "--kafka-aws-region .* is not an AWS region"),
        ("aws-role-arn=store", "is not the ARN of a role"),
        ("google-workload-identity-provider=pool", "is not a workload identity provider"),
        ("google-service-account-email=a/../b@c", "is not the email address"),
        ("token-file=t sasl-extensions=lkc-1", "name=value"),
        ("token-file=t sasl-extensions=auth=a", "no name of a SASL extension"),
        ("token-file=t sasl-extensions=logical-cluster=a", "no name of a SASL extension"),
        ("token-file=t sasl-extensions=a=", "needs a value"),
        ("token-file=t sasl-extensions=a=b\x01auth=c", "needs a value"),
        ("token-file=t sasl-extensions=a=b,a=c", "given twice"),
    ],
)
def test_a_login_that_cannot_work_is_refused_at_the_start(flags: str, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        parse_security(*flags.split())


@pytest.mark.parametrize(
    ("servers", "region"),
    [
        ("b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com:9098,b-2:9098", "eu-west-1"),
        ("boot-abc.c1.kafka-serverless.ap-southeast-2.amazonaws.com:9098", "ap-southeast-2"),
        ("B-1-PUBLIC.shop.abc.c3.KAFKA.us-gov-west-1.amazonaws.com:9198", "us-gov-west-1"),
        ("b-1.shop.abc.c2.kafka.cn-north-1.amazonaws.com.cn:9098", "cn-north-1"),
        ("b-1.shop.abc.c2.kafka.eusc-de-east-1.amazonaws.eu.:9098", "eusc-de-east-1"),
        ("b-1.shop.abc.c2.kafka.us-isob-east-1.sc2s.sgov.gov:9098", "us-isob-east-1"),
        ("b-1.shop.abc.c2.kafka.cn-north-1.api.amazonwebservices.com.cn:9098", "cn-north-1"),
        ("kafka.eu-west-1.example:9098", None),
    ],
)
def test_the_region_is_in_the_host_names_of_msk(servers: str, region: str | None) -> None:
    assert login.find_aws_region(servers) == region


@pytest.mark.parametrize("default", ["", "example.com/"])
def test_a_region_must_be_given_for_other_host_names(default: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_REGION", default)
    monkeypatch.delenv("AWS_DEFAULT_REGION", raising=False)
    with pytest.raises(ConfigError, match="--kafka-aws-region"):
        open_log("kafka://127.0.0.1:1/topic", security=parse_security("sasl-provider=aws"))


@pytest.mark.parametrize(
    ("servers", "region"), [("kafka.example:9098", "us-east-2"), ("b-1.x.c2.kafka.eu-west-1.amazonaws.com:9098", None)]
)
def test_the_region_of_the_process_counts_only_for_other_host_names(
    servers: str, region: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_REGION", "us-east-2")
    assert parse_security("sasl-provider=aws").for_brokers(servers, []).cloud == login.AwsIam(region)


@pytest.mark.parametrize("prefix", ["", "//iam.googleapis.com/", "https://iam.googleapis.com/"])
def test_each_usual_name_of_a_provider_gives_the_same_audience(prefix: str) -> None:
    assert login.Google(prefix + PROVIDER).audience == f"//iam.googleapis.com/{PROVIDER}"


def test_no_repr_shows_a_secret() -> None:
    credentials = (login.ClientSecret("hush"), login.GivenToken("hush"), login.SignedAssertion("hush"))
    clients = [login.OAuthClient("https://login", "shop", credential) for credential in credentials]
    values = (login.Tls(key="hush"), login.Password("PLAIN", "alice", "hush"), AccessToken("hush", 1), *clients)
    assert "hush" not in repr(values)


def test_a_replica_loads_no_library_of_a_login_that_it_does_not_use() -> None:
    code = "import sys, sharedlogkv_replica.config; print({'boto3', 'botocore', 'google.auth', 'jwt'} & {*sys.modules})"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "set()\n"


@pytest.mark.asyncio
@pytest.mark.parametrize("form", SAVED_FORMS)
async def test_both_libraries_get_the_token_of_a_file_with_the_extensions(form: str, tmp_path: Path) -> None:
    (file := tmp_path / "token").write_bytes(SAVED_FORMS[form]("opaque"))
    security = parse_security(f"token-file={file}", "sasl-extensions=logicalCluster=lkc-1, identityPoolId=a,b")
    extensions = {"logicalCluster": "lkc-1", "identityPoolId": "a,b"}
    credentials = await security.read_credentials()
    assert (credentials.token, dict(credentials.login.sasl.extensions)) == ("opaque", extensions)
    token, _, _, given = build_properties(credentials.login, lambda: (credentials.token, 0))["oauth_cb"]("")
    assert (token, given) == ("opaque", extensions)


def test_the_claim_exp_ends_a_token() -> None:
    assert 900 < parse_issued_token(sign_token(lifetime_seconds=1000)).lifetime_seconds <= 1001
    for text in ("opaque", "a.b.c", "a.W10.c", "a.eyJleHAiOiJ4In0.c"):  # the last two have [] and {"exp":"x"}
        assert parse_issued_token(text).lifetime_seconds == 60


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("content", "words"),
    [
        (None, "can't be read"),
        ("", "empty or malformed"),
        ('{"access_token":"hush"}', "without JSON"),
        (sign_token(lifetime_seconds=-5), "has expired"),
    ],
    ids=["missing", "empty", "JSON", "expired"],
)
async def test_a_token_outlasts_a_fault_of_its_file(
    content: str | None, words: str, clock: Clock, tmp_path: Path
) -> None:
    first, second = sign_token(lifetime_seconds=1000), sign_token(lifetime_seconds=1000)
    (file := tmp_path / "token").write_text(first)
    source = parse_security(f"token-file={file}").tokens
    assert await source.get() == first

    file.unlink() if content is None else file.write_text(content)
    await clock.renew_after(REREAD_SECONDS, source)
    assert (await source.get(), source.outage) == (first, None)
    await clock.renew_after(RETRY_SECONDS, source)
    assert (await source.get(), source.outage.seconds) == (first, RETRY_SECONDS)
    assert source.outage.cause.startswith(str(file))
    await clock.renew_after(1000, source)
    with pytest.raises((MissingFile, NoIdentity), match=words) as caught:
        await source.get()
    assert "hush" not in str(caught.value)

    file.write_text(second)
    await clock.renew_after(RETRY_SECONDS, source)
    assert (await source.get(), source.outage) == (second, None)


@pytest.mark.asyncio
async def test_a_replica_can_be_kept_from_ambient_credentials_whatever_its_login_becomes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    changed = login.Login(login.Tls(), login.OAuthBearer(login.AwsIam("eu-west-1")))
    monkeypatch.setattr(KafkaSecurity, "read", lambda _: changed)
    with pytest.raises(NoIdentity, match="may not use the AWS credentials"):
        await parse_security("token-file=t", "ambient-identity=false").tokens.get()


@pytest.mark.asyncio
async def test_an_unexpected_error_is_reported_without_its_text_as_long_as_clients_ask() -> None:
    def request() -> AccessToken:
        raise KeyError("hush")

    source = TokenSource(request, clock=(clock := Clock()))
    assert (source.problem, source.outage) == ("", None)
    cause = "the request for a token has failed (KeyError)"
    with pytest.raises(NoToken):
        await asyncio.wait_for(source.get(), 60)
    assert (source.problem, source.outage) == (cause, Outage(cause, 0))
    clock.now += UNUSED_SECONDS + 1
    assert (source.problem, source.outage) == ("", None)


@pytest.mark.asyncio
async def test_a_request_that_hangs_is_an_outage_until_it_ends() -> None:
    began, may_end = threading.Event(), threading.Event()

    def request() -> AccessToken:
        began.set()
        may_end.wait(60)
        return AccessToken("a", 1000)

    source = TokenSource(request, clock=(clock := Clock()))
    source.peek()
    await asyncio.to_thread(began.wait, 60)
    assert source.outage is None
    clock.now = HANG_SECONDS + 1
    assert source.outage == Outage("the request for a token does not end", clock.now)
    may_end.set()
    await clock.renew_after(0, source)
    assert source.outage is None


@pytest.mark.asyncio
async def test_the_status_names_the_cause_while_there_is_no_token(clock: Clock, tmp_path: Path) -> None:
    log = open_log("kafka://127.0.0.1:1/topic", security=parse_security(f"token-file={(file := tmp_path / 'token')}"))
    replica = build_replica(log)
    await clock.renew_after(0, log._security.tokens)
    (warning,) = describe_replica(replica)["warnings"]
    assert warning["reason"] == "TokenUnavailable"
    assert f"{file} can't be read" in warning["message"]
    file.write_text("opaque")
    await clock.renew_after(RETRY_SECONDS, log._security.tokens)
    assert describe_replica(replica)["warnings"] == []
    await log.close()

"""Every login with the real programs, on a broker that checks tokens and ends sessions.

All logins run at the same time, so the tests wait only once for an expiry or a restart. Each test ends with a search
for secrets in all that the programs have shown.
"""

import asyncio
import base64
import json
import re
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any, Final

import pytest
from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.credentials import Credentials

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka import aws_iam
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.handshake import SESSION_RATIO, connect
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core.errors import KafkaRefused
from sharedlogkv_operator.core.model.kafka_login import StoreLogin, build_login
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec, OAuth, Sasl, SecretKey, Tls
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from sharedlogkv_replica.log.kafka.security import KafkaSecurity, TokenEndpoint
from tests.support.log.kafka import KafkaCluster
from tests.support.log.login_broker import AWS_REGION, AwsKey, Listener
from tests.support.log.login_site import DEADLINE_SECONDS, LONG_LIFETIME_SECONDS, LoginSite, Program, login_site
from tests.support.log.token_server import CLIENT_ID, SCOPE, sign_token
from tests.support.replica.client import Reply
from tests.support.waiting import wait_until
from tests.system.kafka.logins import CASES, STRANGER_ROLE

pytestmark = pytest.mark.timeout(1800)


@dataclass(frozen=True, slots=True)
class Pace:
    """The size of a run.

    Attributes:
        lifetime_seconds: the lifetime of tokens.
        session_seconds: the longest session, which matters for passwords and AWS's permanent keys.
        lifetimes: the duration of the load.
        replicas: the replicas of each store.
        timeout_seconds: the longest wait of a request.
    """

    lifetime_seconds: int
    session_seconds: int
    lifetimes: int
    replicas: int
    timeout_seconds: int


# A busy machine may pause a replica for longer than a quick session has left. Then a request waits for the next login.
QUICK: Final = Pace(lifetime_seconds=5, session_seconds=3600, lifetimes=2, replicas=1, timeout_seconds=60)
LONG: Final = Pace(lifetime_seconds=40, session_seconds=60, lifetimes=4, replicas=2, timeout_seconds=8)


@dataclass(frozen=True, slots=True)
class Replica:
    """A replica of the store that logs in as `case`."""

    site: LoginSite
    case: str
    host: str
    program: Program

    def request(self, method: str, path: str, body: bytes | None = None, *, port: str = "http_port") -> Reply:
        with self.program.connect(self.host, port) as client:
            reply = client.request(method, path, body=body)
        self.site.note_shown(reply.body)
        return reply

    def read_status(self) -> Any:
        """Return /status. The metrics are read too, for the search for secrets."""
        assert self.request("GET", "/metrics", port="admin_port").status == 200
        return self.request("GET", "/status", port="admin_port").json()

    def find_token_warning(self) -> str:
        warnings = self.read_status()["warnings"]
        return "".join(json.dumps(each) for each in warnings if each["reason"] == "TokenUnavailable")

    def write_and_read(self) -> bytes:
        """Write a new value, read it back, and return it."""
        key, value = f"/v1/kv/{self.program.process.pid}", secrets.token_hex(8).encode()
        reply = self.request("PUT", key, value)
        assert reply.status == 204, (self.case, reply)
        reply = self.request("GET", f"{key}?consistency=linearizable")
        assert (reply.status, reply.body) == (200, value), (self.case, reply)
        return value

    def await_start(self) -> None:
        wait_until(self.read_status, what=f"the start of {self.case}", timeout_seconds=4 * DEADLINE_SECONDS)

    def await_service(self) -> None:
        wait_until(self.write_and_read, what=f"a write with {self.case}", timeout_seconds=DEADLINE_SECONDS)


def for_each(replicas: list[Replica], act: Callable[[Replica], object]) -> None:
    with ThreadPoolExecutor(len(replicas)) as pool:
        list(pool.map(act, replicas))


@pytest.fixture(
    scope="module", params=[pytest.param(QUICK, id="quick"), pytest.param(LONG, id="long", marks=pytest.mark.slow)]
)
def pace(request: pytest.FixtureRequest) -> Pace:
    return request.param


@pytest.fixture(scope="module")
def site(pace: Pace, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LoginSite]:
    with login_site(tmp_path_factory.mktemp("logins"), session_seconds=pace.session_seconds) as site:
        site.cloud.trusts = lambda role, _claims: role != STRANGER_ROLE
        yield site


@pytest.fixture(scope="module")
def replicas(site: LoginSite, pace: Pace) -> Iterator[list[Replica]]:
    """A store for each login, whose tokens have a short life."""
    site.set_lifetime(pace.lifetime_seconds)
    kafka, peer_secret = KafkaCluster(site.broker.plain), site.write("peers", site.note_secret(secrets.token_hex(16)))
    common = ["--write-mode=Leader", "--http-port=0", "--admin-port=0", "--lease-seconds=10"]
    common += [f"--{kind}-timeout-seconds={pace.timeout_seconds}" for kind in ("read", "write")]
    common += ["--peer-port=28081", f"--peer-secret-file={peer_secret}"]
    with ExitStack() as stack:
        replicas = []
        for name, case in CASES.items():
            kafka.create_topic(name)
            login = case.configure(site, False)
            words = [*common, f"--log=kafka://{site.broker.servers(login.listener)}/{name}"]
            words += [f"--kafka-client-properties-file={login.properties}"] if login.properties else []
            for _ in range(pace.replicas):
                host = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
                own = [f"--name={host}", f"--host={host}", f"--peer-address={host}"]
                replicas.append(Replica(site, name, host, stack.enter_context(site.run(name, words + own, login))))
        for_each(replicas, Replica.await_start)  # so that the starts do not use up the deadline of the first write
        for_each(replicas, Replica.await_service)
        yield replicas


def create_admin(site: LoginSite, request_seconds: float) -> ConfluentAdmin:
    """Return the operator's client, with the login that it builds from a spec and a Secret."""
    texts = {"ca": site.broker.authority.pem, "secret": site.oauth.secret, "oauth-ca": site.oauth.ca_file.read_text()}
    secret = {"data": {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}}
    oauth = OAuth(site.oauth.url, SCOPE, SecretKey("login", "oauth-ca"))
    sasl = Sasl("OAUTHBEARER", CLIENT_ID, SecretKey("login", "secret"), oauth)
    servers = site.broker.servers(Listener.OAUTH)
    login = build_login(KafkaSpec(servers, Tls(SecretKey("login", "ca")), sasl), {"login": secret})
    return ConfluentAdmin(servers, metrics=Metrics(), login=StoreLogin(login), request_seconds=request_seconds)


async def log_in(site: LoginSite, listener: Listener, token: str) -> BrokerConnection:
    (address,) = parse_location(f"kafka://{site.broker.servers(listener)}/any").bootstrap
    file = site.write("token", site.note_secret(token))
    security = KafkaSecurity(True, site.broker.ca_file, sasl_mechanism="OAUTHBEARER", token_file=file)
    return await connect(address, read_credentials=security.read_credentials)


def check_kafka(site: LoginSite, *, is_wrong: bool) -> Mapping[str, tuple[int, str]]:
    """Return the exit status and the output of `check-kafka` for each login."""
    site.set_lifetime(LONG_LIFETIME_SECONDS)
    with ExitStack() as stack:
        programs = {}
        for name, case in CASES.items():
            login = case.configure(site, is_wrong)
            source = f"--command-config={login.properties}" if login.properties else site.broker.servers(login.listener)
            words = ["check-kafka", source, f"--timeout={DEADLINE_SECONDS}"]
            programs[name] = stack.enter_context(site.run(f"check-{name}", words, login))

        def have_ended() -> bool:
            site.note_arguments()
            return all(program.process.poll() is not None for program in programs.values())

        # A refusal must not wait for the timeout.
        wait_until(have_ended, what="the end of check-kafka", timeout_seconds=DEADLINE_SECONDS * 0.9)
        return {name: (each.process.returncode, each.output.read_text()) for name, each in programs.items()}


@pytest.mark.asyncio
async def test_the_broker_takes_only_a_current_signature_for_its_action_and_region(
    site: LoginSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    secret, session_token = secrets.token_hex(16), secrets.token_hex(16)
    site.cloud.aws_keys["VALID"] = AwsKey("store", secret, session_token)
    site.cloud.aws_keys["EXPIRED"] = AwsKey("store", secret, session_token, time.time() - 1)

    def sign(key_id: str = "VALID", key: str = secret, region: str = AWS_REGION, **constants: object) -> str:
        with monkeypatch.context() as patch:
            for name, value in constants.items():
                patch.setattr(MSKAuthTokenProvider, name, value)
            return aws_iam.sign(region, Credentials(key_id, key, session_token)).text

    await (await log_in(site, Listener.IAM, sign())).abort()
    wrong = [sign("UNKNOWN"), sign("EXPIRED"), sign(key="another"), sign(region="us-east-1")]
    wrong += [sign(ACTION_NAME="kafka-cluster:ReadData"), sign(SIGNING_NAME="s3"), sign(DEFAULT_TOKEN_EXPIRY_SECONDS=0)]
    for token in wrong:
        with pytest.raises(ConnectionError, match="the broker rejects the access token"):
            await log_in(site, Listener.IAM, token)


@pytest.mark.asyncio
async def test_a_log_without_a_token_names_the_cause(site: LoginSite) -> None:
    endpoint, secret = TokenEndpoint(site.oauth.url, SCOPE, site.oauth.ca_file), site.write("secret", "wrong")
    security = KafkaSecurity(True, site.broker.ca_file, None, None, "OAUTHBEARER", CLIENT_ID, secret, endpoint)
    with pytest.raises(ConnectionError):
        await security.tokens.get()
    log = KafkaLog(parse_location(f"kafka://{site.broker.servers(Listener.OAUTH)}/any"), security=security)
    with pytest.raises(LogUnavailable, match=r"the token endpoint .* answers 401 invalid_client"):
        await log.open()
    await log.close()


def test_check_kafka_passes(site: LoginSite) -> None:
    for name, (status, output) in check_kafka(site, is_wrong=False).items():
        assert status == 0, (name, output)
        assert "None" not in output, (name, output)
        assert "writeMode Leader will work" in output, (name, output)
    assert not site.find_leaks()


@pytest.mark.slow
def test_check_kafka_names_the_fault_of_wrong_credentials(site: LoginSite) -> None:
    for name, (status, output) in check_kafka(site, is_wrong=True).items():
        assert status in (1, 2), (name, output)
        assert re.search(CASES[name].refusal, " ".join(output.split())), (name, output)
    assert not site.find_leaks()


@pytest.mark.slow
@pytest.mark.asyncio
async def test_the_operator_reports_a_token_for_another_audience(
    site: LoginSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site.oauth, "audience", "another")
    admin = create_admin(site, request_seconds=5)  # the refusal is reported after this time
    with pytest.raises(KafkaRefused, match="Expected audience") as caught:
        await admin.describe_topic("any")
    await admin.close()
    assert caught.value.reason is Reason.KAFKA_LOGIN_FAILED
    site.note_shown(str(caught.value).encode())
    assert not site.find_leaks()


# An append has 10 s, whatever the request's timeout. Beside other suites, eleven logins at once may take longer.
@pytest.mark.parametrize(
    "pace",
    [
        pytest.param(QUICK, id="quick", marks=pytest.mark.exclusive),
        pytest.param(LONG, id="long", marks=pytest.mark.slow),
    ],
    indirect=True,
)
def test_no_request_fails_while_tokens_expire(site: LoginSite, replicas: list[Replica], pace: Pace) -> None:
    earlier_logins = len(site.broker.logins)
    end = time.time() + pace.lifetimes * (pace.lifetime_seconds + 1)  # the services round the end of a token up

    def use(replica: Replica) -> None:
        while time.time() < end:
            began = time.monotonic()
            replica.write_and_read()
            # A slow machine gets fewer requests. Otherwise they starve the token services, which run in this process.
            time.sleep(min(max(0.1, 3 * (time.monotonic() - began)), pace.lifetime_seconds / 10))
        replica.write_and_read()
        replica.read_status()

    async def use_as_the_operator() -> None:
        admin = create_admin(site, request_seconds=DEADLINE_SECONDS)
        while time.time() < end:
            assert await admin.describe_topic(replicas[0].case) is not None
            await asyncio.sleep(0.1)
        await admin.close()

    with ThreadPoolExecutor(1) as pool:
        operator = pool.submit(asyncio.run, use_as_the_operator())
        for_each(replicas, use)
        operator.result()
    renewed = {login.listener for login in site.broker.logins[earlier_logins:]}
    assert renewed == set(Listener) - {Listener.PASSWORD, Listener.CERTIFICATE}
    assert not site.find_leaks()


@pytest.mark.asyncio
async def test_a_writer_gives_up_its_connection_before_the_session_ends(site: LoginSite, pace: Pace) -> None:
    connection = await log_in(site, Listener.OAUTH, sign_token(lifetime_seconds=99))
    remaining_seconds = connection.usable_until - asyncio.get_running_loop().time()
    await connection.abort()
    assert remaining_seconds <= SESSION_RATIO * min(100, pace.session_seconds)


def test_the_stores_recover_from_a_restart_of_the_broker(site: LoginSite, replicas: list[Replica]) -> None:
    site.broker.restart()
    for_each(replicas, Replica.await_service)
    assert not site.find_leaks()


def test_reads_go_on_without_tokens_and_the_status_names_the_cause(site: LoginSite, replicas: list[Replica]) -> None:
    affected = [replica for replica in replicas if CASES[replica.case].outage]
    values = {replica.program: replica.write_and_read() for replica in affected}

    def lose_kafka(replica: Replica) -> None:
        key = f"/v1/kv/{replica.program.process.pid}"

        def has_lost_kafka() -> bool:
            reply = replica.request("GET", key)
            if (reply.status, reply.body) != (200, values[replica.program]):
                pytest.fail(f"a read with {replica.case} has failed: {reply}")
            assert re.search(CASES[replica.case].outage or "", warning := replica.find_token_warning()), warning
            return replica.request("GET", f"{key}?consistency=linearizable&timeout_ms=500").status >= 500

        wait_until(has_lost_kafka, what=f"the end of the sessions of {replica.case}", timeout_seconds=DEADLINE_SECONDS)
        assert replica.request("GET", "/readyz", port="admin_port").status == 200

    def recover(replica: Replica) -> None:
        replica.await_service()
        wait_until(lambda: not replica.find_token_warning(), what="no warning", timeout_seconds=DEADLINE_SECONDS)

    with site.outage():
        for_each(affected, lose_kafka)
        site.replace_client_secret()
    for_each(replicas, recover)
    assert not site.find_leaks()

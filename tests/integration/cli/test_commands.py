"""`slkv` with real replicas. Tests of TLS, pipes, terminals and signals start a process; the others call `run`."""

import asyncio
import json
import os
import pty
import re
import select
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr
from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import Put, Refused, Store
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.certificates import create_authority, issue
from tests.support.replica import examples
from tests.support.replica.access import token_of
from tests.support.replica.cli import DOCUMENT, build_environ
from tests.support.replica.http import serving_in_a_thread
from tests.support.replica.led_store import HTTP_PORT
from tests.support.replica.tls_store import TlsStore
from tests.support.saved_forms import SAVED_FORMS
from tests.support.waiting import wait_until

TRANSCRIPT = Path(__file__).with_name("transcript.md").read_text()
CLOSED_URL = "http://127.0.0.1:1"
PROBLEM_TYPE = "application/problem+json"


@dataclass(frozen=True)
class Result:
    """The end of a command."""

    status: ExitStatus
    output: str
    notes: str


Slkv = Callable[..., Result]


@contextmanager
def local_store(write_mode: WriteMode, **settings) -> Iterator[str]:
    """Yield the URL of an open store in a thread of this process."""
    with serving_in_a_thread(write_mode=write_mode, **settings) as service:
        yield f"http://127.0.0.1:{service.server.port}"


@pytest.fixture(scope="module")
def settings() -> Iterator[dict[str, str]]:
    """The variables for an open store with a short history."""
    with local_store(WriteMode.LEADER, history_bytes=65536) as url:
        yield {"SLKV_URL": url}


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The variables for a store with TLS and users."""
    folder, ca = tmp_path_factory.mktemp("store"), create_authority()
    store = TlsStore(folder, issue(ca), ca, replicas=1)
    [replica] = store.replicas
    store.mount(issue(ca, names=["localhost", replica.host]), ca)
    (folder / "ca.crt").write_text(ca.pem)
    with store.running():
        url = f"https://{replica.host}:{HTTP_PORT}"
        yield {"SLKV_URL": url, "SLKV_TOKEN": token_of("shop"), "SLKV_CA_FILE": str(folder / "ca.crt")}


@pytest.fixture
def slkv(settings: dict[str, str], capfd: pytest.CaptureFixture[str]) -> Slkv:
    """Runs a command line in this process. Keyword arguments replace variables."""
    return lambda *words, **variables: Result(run(words, settings | variables), *capfd.readouterr())


def start(settings: dict[str, str], *words: str) -> subprocess.Popen[bytes]:
    """Start the command with three pipes. It gets SIGINT even if the tests run in the background."""
    pipe, command = subprocess.PIPE, ["env", "--default-signal=INT", "slkv", *words]
    return subprocess.Popen(command, env=build_environ(**settings), stdin=pipe, stdout=pipe, stderr=pipe)


@pytest.mark.parametrize("page", [DOCUMENT, TRANSCRIPT], ids=["manual", "transcript"])
def test_every_example_prints_what_the_document_says(page: str, capfd: pytest.CaptureFixture[str]) -> None:
    def run_plain(words: list[str]) -> str:
        with redirect_stderr(sys.stdout):
            assert run(words, {"SLKV_URL": url}) is ExitStatus.OK
        return capfd.readouterr().out

    with local_store(WriteMode.LEADER) as url:
        examples.check_slkv(page, build_environ(SLKV_URL=url), run_plain=run_plain)


def test_without_a_ca_the_command_trusts_those_of_the_system(secure: dict[str, str]) -> None:
    variables = {name: value for name, value in secure.items() if name != "SLKV_CA_FILE"}
    for system, status in (({"SSL_CERT_FILE": secure["SLKV_CA_FILE"]}, ExitStatus.NOT_FOUND), ({}, ExitStatus.FAILED)):
        with start(variables | system, "get", "absent") as get:
            assert get.wait(60) == status


def test_get_imports_no_module_of_the_other_commands(settings: dict[str, str]) -> None:
    with start(settings | {"PYTHONVERBOSE": "1"}, "get", "absent") as get:
        modules = set(re.findall(r"^import '([\w.]+)'", get.communicate(timeout=60)[1].decode(), re.MULTILINE))
    assert "sharedlogkv.cli.keys" in modules
    assert [name for name in modules if re.match(r"sharedlogkv.cli.(backup|past|plans|plugin|transfer)\b", name)] == []


def test_all_bytes_pass_through_pipes_and_none_controls_a_terminal(secure: dict[str, str]) -> None:
    key, value = os.fsdecode(b"bytes/../\xff %2F?"), bytes(range(256))
    with start(secure, "put", key) as put:
        assert put.communicate(value, timeout=60)[1] == b""
    with start(secure, "get", key) as get:
        assert get.communicate(timeout=60) == (value, b"")
    screen, terminal = pty.openpty()
    with os.fdopen(screen, "rb", buffering=0) as shown, os.fdopen(terminal, "wb") as stdout:
        subprocess.run(["slkv", "get", key], env=build_environ(**secure), stdout=stdout, timeout=60, check=True)
        lines = shown.readline() + shown.readline()
    assert rb"\x1a\x1b\x1c" in lines
    assert lines.endswith(b"\\xff\r\n")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGPIPE])
def test_a_watch_prints_at_once_and_ends_silently(settings: dict[str, str], slkv: Slkv, number: int) -> None:
    with start(settings, "watch", "watched", "-o", "json") as watch:
        assert watch.stdout
        assert watch.stderr
        try:
            assert b"watching after revision" in watch.stderr.readline()
            slkv("put", "watched", "1")
            assert json.loads(watch.stdout.readline())["events"][0]["value"] == "1"
            if number == signal.SIGPIPE:
                watch.stdout.close()
                slkv("put", "watched", "2")
            else:
                watch.send_signal(number)
            assert watch.wait(timeout=30) == -number
            assert watch.stderr.read() == b""
        finally:
            watch.kill()


def test_keepalive_renews_a_lease_until_it_is_revoked(settings: dict[str, str], slkv: Slkv) -> None:
    lease = slkv("lease", "grant", "9").output.strip()

    def renew_and_look_for_output():  # the start of the process may take longer than the TTL
        assert slkv("lease", "keepalive", "--once", lease).status is ExitStatus.OK
        return select.select([keepalive.stdout], [], [], 1)[0]

    with start(settings, "lease", "keepalive", lease) as keepalive:
        assert keepalive.stdout
        try:
            wait_until(renew_and_look_for_output, what="the first line", timeout_seconds=60)
            assert keepalive.stdout.readline() == b"renewed for 9s\n"
            assert slkv("lease", "revoke", lease).status is ExitStatus.OK
            assert keepalive.wait(timeout=30) == ExitStatus.NOT_FOUND
        finally:
            keepalive.kill()


@pytest.mark.asyncio
async def test_keepalive_continues_after_a_failed_renewal(slkv: Slkv) -> None:
    answers = [web.json_response({"id": "a", "ttl": 2}, headers={"SLKV-Token": "log:1"}), web.Response(status=401)]

    async def answer(_: web.BaseRequest) -> web.Response:
        problem = {"type": "/lease-not-found"}
        return answers.pop(0) if answers else web.json_response(problem, status=404, content_type=PROBLEM_TYPE)

    async with RawTestServer(answer) as server:
        result = await asyncio.to_thread(
            slkv, "lease", "keepalive", "a", "--timeout=600", SLKV_URL=str(server.make_url("/"))
        )
    assert (result.status, result.output) == (ExitStatus.NOT_FOUND, "renewed for 2s\n")


def test_a_failed_condition_has_status_4_also_if_else_runs(slkv: Slkv, tmp_path: Path) -> None:
    version = json.loads(slkv("put", "taken", "1", "--if-absent", "-o", "json").output)["version"]
    assert slkv("put", "taken", "2", "--if-absent").status is ExitStatus.CONDITION_FAILED
    assert slkv("del", "taken", "--if-version", str(version + 1)).status is ExitStatus.CONDITION_FAILED
    (tmp_path / "txn").write_text('{"if": [{"key": "taken", "exists": false}], "else": [{"get": "taken"}]}')
    result = slkv("txn", str(tmp_path / "txn"), "-o", "json")
    assert result.status is ExitStatus.CONDITION_FAILED
    assert json.loads(result.output)["results"] == [{"items": [{"key": "taken", "value": "1", "version": version}]}]


@pytest.mark.parametrize(
    ("variables", "status", "message"),
    [
        ({"SLKV_TOKEN": "wrong"}, ExitStatus.ACCESS_DENIED, "unauthenticated"),
        ({"SLKV_CA_FILE": ""}, ExitStatus.FAILED, "is not trusted"),
    ],
)
def test_a_refusal_is_one_line(secure: dict[str, str], variables: dict[str, str], status: int, message: str) -> None:
    with start(secure | variables, "get", "key") as get:
        output, notes = get.communicate(timeout=60)
    assert (get.returncode, output, notes.count(b"\n")) == (status, b"", 1)
    assert message in notes.decode()


def test_a_token_file_takes_precedence_and_may_be_a_pipe(secure: dict[str, str]) -> None:
    with start(secure | {"SLKV_TOKEN": "wrong"}, "status", "--token-file", "/dev/stdin", "--timeout", "30") as status:
        assert b"Serving" in status.communicate(f"{token_of('shop')}\n".encode(), timeout=60)[0]


def test_commands_skip_a_closed_url_and_status_reports_it(slkv: Slkv, settings: dict[str, str]) -> None:
    urls = f"{CLOSED_URL},{settings['SLKV_URL']}"
    assert slkv("put", "key", "value", SLKV_URL=urls).status is ExitStatus.OK
    result = slkv("status", "-o", "json", "--timeout", "3", SLKV_URL=urls)
    closed, serving = json.loads(result.output)["endpoints"]
    assert (result.status, closed["state"], serving["state"]) == (ExitStatus.UNAVAILABLE, "Failed", "Serving")
    assert serving["lagSeconds"] is not None


def test_a_read_only_store_is_read_with_its_own_consistency(slkv: Slkv) -> None:
    with local_store(WriteMode.READ_ONLY) as url:
        assert slkv("get", "key", SLKV_URL=url).status is ExitStatus.NOT_FOUND
        assert slkv("history", SLKV_URL=url).status is ExitStatus.OK
        assert "ReadOnly" in slkv("status", SLKV_URL=url).output


def test_a_watch_from_before_the_history_has_status_8(slkv: Slkv) -> None:
    for letter in "abcdef":
        slkv("put", "large", letter * 30_000)
    assert slkv("watch", "--from", "1").status is ExitStatus.HISTORY_GONE


@pytest.mark.asyncio
async def test_the_certificate_must_have_the_server_name_of_a_tunnel(secure: dict[str, str]) -> None:
    def connect(name: str) -> Store:
        url, token, ca_file = secure["SLKV_URL"], secure["SLKV_TOKEN"], secure["SLKV_CA_FILE"]
        return Store(url, bearer_token=token, ca_file=ca_file, server_name=name)

    async with connect("localhost") as store, connect("other.default.svc") as other:
        assert await store.get("missing") is None
        with pytest.raises(Refused, match="not trusted"):
            await other.get("missing")


def test_a_dash_as_the_value_is_stored_and_a_pipe_beside_it_gets_a_warning(
    settings: dict[str, str], slkv: Slkv
) -> None:
    with start(settings, "put", "dash", "-") as put:
        assert b"to store standard input, leave out VALUE" in put.communicate(b"from a pipe", timeout=60)[1]
    assert slkv("get", "dash").output == "-"


def test_a_value_that_names_a_file_as_for_curl_gets_a_warning(slkv: Slkv) -> None:
    assert "to store the file, use `put KEY < FILE`" in slkv("put", "at", f"@{__file__}").notes
    assert slkv("put", "at", "@ada").notes == ""
    assert slkv("get", "at").output == "@ada"


def test_the_wrong_scheme_is_named_without_a_retry(
    settings: dict[str, str], secure: dict[str, str], slkv: Slkv
) -> None:
    at_tls_port = slkv("get", "a", SLKV_URL=secure["SLKV_URL"].replace("https", "http"))
    at_plain_port = slkv("get", "a", SLKV_URL=settings["SLKV_URL"].replace("http", "https"))
    assert (at_tls_port.status, at_plain_port.status) == (ExitStatus.FAILED, ExitStatus.FAILED)
    assert "Use https:// instead of http://" in at_tls_port.notes
    assert "use http:// instead of https://" in at_plain_port.notes


@pytest.mark.parametrize("line", ["get a --revision", "ls --revision", "watch --from", "history --from"])
def test_a_future_revision_is_named_without_a_retry(slkv: Slkv, line: str) -> None:
    result = slkv(*line.split(), "999999", "--timeout=1h")
    assert result.status is ExitStatus.UNAVAILABLE
    assert result.notes.startswith("slkv: the store has not reached revision 999999; it is at revision ")


def test_a_ttl_without_a_leader_names_the_ttl_and_the_write_mode(slkv: Slkv) -> None:
    with local_store(WriteMode.LEADERLESS) as url:
        notes = slkv("put", "a", "1", "--ttl", "60", SLKV_URL=url.removeprefix("http://")).notes
    assert "(--write-mode Leader) has leases and times to live (TTL)" in notes


@pytest.mark.parametrize("form", ["byte order mark", "UTF-16"])
def test_saved_credentials_work_with_an_address_without_a_scheme(secure, slkv: Slkv, tmp_path: Path, form: str) -> None:
    token, ca = tmp_path / "token", tmp_path / "ca.crt"
    token.write_bytes(SAVED_FORMS[form](secure["SLKV_TOKEN"]))
    ca.write_bytes(SAVED_FORMS[form](Path(secure["SLKV_CA_FILE"]).read_text()))
    address = secure["SLKV_URL"].removeprefix("https://")
    assert slkv("put", "a", "1", f"--url={address}", f"--token-file={token}", f"--ca-file={ca}").status is ExitStatus.OK
    token.write_text("\n")
    assert f"{token} is empty" in slkv("get", "a", f"--url={address}", f"--token-file={token}", f"--ca-file={ca}").notes


def test_the_variables_of_a_user_s_secret_are_enough_for_slkv_and_the_client(secure, slkv: Slkv, monkeypatch) -> None:
    variables = {**secure, "SLKV_CA": Path(secure["SLKV_CA_FILE"]).read_text(), "SLKV_CA_FILE": ""}
    assert slkv("put", "by-variables", "1", **variables).status is ExitStatus.OK
    for name, value in variables.items():
        monkeypatch.setenv(name, value)

    async def read() -> bytes:
        async with Store.from_environment() as store:
            return (await store.get("by-variables")).value

    assert asyncio.run(read()) == b"1"


def test_a_prefix_that_is_too_large_names_the_option_that_deletes_it_with_a_bar(settings, slkv: Slkv) -> None:
    async def fill() -> None:
        async with Store(settings["SLKV_URL"]) as store:
            for part in range(6):
                await store.transaction(then=[Put(f"huge/{part}/{number:<4000}", "") for number in range(100)])

    asyncio.run(fill())
    refused = slkv("del", "--prefix", "huge/")
    assert (refused.status, "--in-parts" in refused.notes) == (ExitStatus.FAILED, True)
    screen, terminal = pty.openpty()
    with os.fdopen(screen, "rb", buffering=0) as shown, os.fdopen(terminal, "wb") as both:
        command, environ = ["slkv", "del", "--prefix", "huge/", "--in-parts"], build_environ(**settings, TERM="xterm")
        subprocess.run(command, env=environ, stdout=both, stderr=both, timeout=60, check=True)
        note, bar = shown.readline(), shown.readline()
    assert b"not atomic" in note
    assert b"#] 100%  600 of 600 keys\r\x1b[Kdeleted 600 keys" in bar
    assert slkv("ls", "huge/").output == ""


def test_every_command_takes_a_key_that_begins_with_a_zero_byte(slkv: Slkv) -> None:
    prefix, key = r"\x00\x00", r"\x00\x00\xff*"
    before = str(json.loads(slkv("put", "--escaped", key, "long", "-o", "json").output)["version"] - 1)
    assert slkv("get", "--escaped", key).output == "long"
    assert slkv("ls", "--escaped", prefix, "--keys-only").output == f"{key}\n"
    assert key in slkv("watch", "--escaped", key, "--from", before, "--count", "1").output
    assert key in slkv("history", "--escaped", prefix, "--prefix", "--from", before).output
    assert slkv("del", "--escaped", prefix, "--prefix", "--in-parts").output.startswith("deleted 1 key,")


@pytest.mark.parametrize(("other", "is_named"), [("wide-prod/a", True), ("wider/a", True), ("wide/b", False)])
def test_del_warns_if_a_prefix_spans_several_folders(slkv, other, is_named):
    for key in ("wide/a", other):
        slkv("put", key, "1")
    done = slkv("del", "--prefix", "wide")
    assert "deleted 2 keys" in done.output
    assert (f"also covers '{other}'" in done.notes) == is_named

"""A replica process with typed queries, with saved files, and with files that it can't use."""

import json
from contextlib import closing
from http.client import HTTPConnection

import pytest

from sharedlogkv_replica.peers.handshake import read_secret
from tests.support.certificates import create_authority, issue
from tests.support.replica.process import leading, running
from tests.support.saved_forms import PEM_FORMS, SAVED_FORMS
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def request_to_leader():
    with leading() as replica:

        def request(method, target, body=None, headers=None):
            with closing(HTTPConnection("127.0.0.1", replica.http_port, timeout=30)) as connection:
                connection.request(method, target, body, headers or {})
                response = connection.getresponse()
                return response.status, response.read()

        assert request("PUT", "/v1/kv/a", b"1")[0] == 204
        yield request


@pytest.mark.parametrize(("ttl", "seconds"), [("60", 60), ("60s", 60), ("1h30m", 5400)])
def test_a_ttl_has_any_unit(request_to_leader, ttl, seconds):
    assert json.loads(request_to_leader("POST", f"/v1/leases?ttl={ttl}")[1])["ttl"] == seconds
    assert request_to_leader("PUT", f"/v1/kv/b?ttl={ttl}", b"1")[0] == 204


@pytest.mark.parametrize(
    "query",
    [
        "wait=60",
        "wait=1.5s",
        "wait=1m30s",
        "consistency=Linearizable&timeout_ms=1s",
        "consistency=BOUNDED&max_lag_ms=1m",
    ],
)
def test_a_read_takes_durations_and_words_in_any_form(request_to_leader, query):
    assert request_to_leader("GET", f"/v1/kv/a?{query}", None, {"If-None-Match": '"0"'}) == (200, b"1")


@pytest.mark.parametrize("form", ["byte order mark", "UTF-16"])
def test_saved_json_works_as_a_transaction_and_as_a_value(request_to_leader, form):
    document = SAVED_FORMS[form]('{"then": [{"put": "c", "value": "1"}]}')
    assert request_to_leader("POST", "/v1/txn", document)[0] == 200
    request_to_leader("PUT", "/v1/kv/saved", document)
    assert request_to_leader("GET", "/v1/kv/saved") == (200, document)
    assert request_to_leader("GET", "/v1/kv/saved?format=JSON")[1].startswith(b'{"then"')


def test_json_that_is_nested_too_deeply_is_not_called_invalid(request_to_leader):
    request_to_leader("PUT", "/v1/kv/deep", b"[" * 1100 + b"]" * 1100)
    status, body = request_to_leader("GET", "/v1/kv/deep?format=json")
    assert (status, "depth" in json.loads(body)["detail"]) == (406, True)


def test_a_future_revision_gets_no_advice_to_read_an_older_state(request_to_leader):
    status, body = request_to_leader("GET", "/v1/kv/a?revision=999999&timeout_ms=1")
    assert (status, b"may not have reached the requested revision" in body, b"eventual" in body) == (504, True, False)


@pytest.mark.parametrize("save", SAVED_FORMS.values(), ids=SAVED_FORMS)
def test_the_peer_secret_is_the_same_in_every_form(tmp_path, save):
    (tmp_path / "secret").write_bytes(save("s" * 32))
    assert read_secret(tmp_path / "secret") == b"s" * 32


def test_saved_files_load_and_the_parts_without_effect_get_one_warning_each(tmp_path):
    ca = create_authority()
    server = issue(ca)
    files = {"tls-certificate": server.pem, "tls-key": server.key_pem, "tls-client-ca": ca.pem}
    files |= {"access": '{"open": true, "limit": {}}', "peer-secret": "short"}
    for name, text in files.items():
        (tmp_path / name).write_bytes(PEM_FORMS["UTF-16"](text))
    with running("--write-mode=Leaderless", *(f"--{name}-file={tmp_path / name}" for name in files)) as replica:
        secret, access = [line for line in replica.lines if line["level"] == "WARNING"]
    assert f"{tmp_path}/peer-secret has 5 bytes" in secret["detail"]
    assert (access["file"], access["parts"]) == (f"{tmp_path}/access", ["the member $.limit is unknown"])


@pytest.mark.parametrize("flag", ["--kafka-ca-file", "--kafka-sasl-password-file"])
def test_an_unusable_kafka_file_is_named_and_the_replica_is_not_ready(tmp_path, flag):
    files = {"--kafka-ca-file": tmp_path / "ca", "--kafka-sasl-password-file": tmp_path / "password"}
    files["--kafka-ca-file"].write_text(create_authority().pem)
    files["--kafka-sasl-password-file"].write_text("hush")
    files[flag].write_text("\n")
    options = ["--log=127.0.0.1:1/topic", "--kafka-tls=true", "--kafka-sasl-mechanism=PLAIN", "--kafka-sasl-username=a"]
    options += [
        "--host=127.0.0.1",
        "--http-port=0",
        "--admin-port=0",
        *(f"{name}={path}" for name, path in files.items()),
    ]
    output = tmp_path / "output"
    with ServerProcess(options, output=output):
        wait_until(lambda: f"{files[flag]} is empty" in output.read_text(), what="the cause", timeout_seconds=30)
        lines = [json.loads(line) for line in output.read_text().splitlines()]
        port = next(line["admin_port"] for line in lines if "admin_port" in line)
        with closing(HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("GET", "/readyz")
            response = connection.getresponse()
            assert (response.status, f"{files[flag]} is empty" in response.read().decode()) == (503, True)
    assert "Traceback" not in output.read_text()
    assert output.read_text().count(f"{files[flag]} is empty") == 1

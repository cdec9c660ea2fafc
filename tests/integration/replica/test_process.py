"""The program as a process: its start, its exit statuses, its graceful stop under load."""

import json
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable

import pytest

from tests.support.replica.process import running
from tests.support.server_process import ENVIRONMENT
from tests.support.waiting import HANG_SECONDS, wait_until
from tools.replica_program import is_compiled, replica_program


def wait_for(condition: Callable[[], bool]) -> None:
    wait_until(condition, what=str(condition), timeout_seconds=HANG_SECONDS, every_seconds=0.001)


def put(port: int, key: str) -> int:
    request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/kv/{key}", data=b"v", method="PUT")
    try:
        with urllib.request.urlopen(request, timeout=HANG_SECONDS) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def test_a_variable_of_a_newer_version_is_logged_as_a_warning_and_ignored() -> None:
    with running(variables={"SLKV_REPLICA_NEWER_SETTING": "a value"}) as replica:
        warnings = [line for line in replica.lines if line["level"] == "WARNING" and "variables" in line]
    assert [line["variables"] for line in warnings] == [["SLKV_REPLICA_NEWER_SETTING"]]


@pytest.mark.parametrize(
    ("flags", "variable", "levels"),
    [((), "", ["WARNING"]), (("--write-mode=Leaderless",), "", []), ((), "Leaderless", [])],
    ids=["default", "flag", "variable"],
)
def test_only_a_write_mode_that_nobody_chose_gets_a_warning(flags, variable, levels) -> None:
    with running(*flags, variables={"SLKV_REPLICA_WRITE_MODE": variable}) as replica:
        assert json.loads(replica.get("/status", admin=True)[1])["writeMode"] == "Leaderless"
    assert [line["level"] for line in replica.lines if "--write-mode" in str(line["message"])] == levels


def test_it_serves_and_tells_its_readiness() -> None:
    with running("--name", "me") as replica:
        assert [line["compiled"] for line in replica.lines if line["message"] == "replica started"] == [is_compiled()]
        assert put(replica.http_port, "k") == 204
        assert replica.get("/v1/kv/k") == (200, b"v")
        assert replica.get("/livez", admin=True) == (200, b"ok\n")
        assert replica.get("/readyz", admin=True) == (200, b"ok\n")
        status = json.loads(replica.get("/status", admin=True)[1])
        assert (status["name"], status["ready"], status["reason"]) == ("me", True, "Serving")
        assert b"slkv_replica_keys 1.0" in replica.get("/metrics", admin=True)[1]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_after_a_signal_every_request_is_served_until_a_second_signal_ends_the_replica(number: signal.Signals) -> None:
    with running("--drain-seconds", "600", "--stop-seconds", "601") as replica:
        answers: list[int] = []
        routed_elsewhere = threading.Event()

        def load() -> None:
            while not routed_elsewhere.is_set():
                answers.append(put(replica.http_port, f"k{len(answers)}"))

        client = threading.Thread(target=load)
        client.start()
        wait_for(lambda: len(answers) > 20)
        replica.process.send_signal(number)
        wait_for(lambda: replica.get("/readyz", admin=True)[0] == 503)
        served_while_ready = len(answers)
        wait_for(lambda: len(answers) > served_while_ready + 20)
        routed_elsewhere.set()
        client.join(timeout=HANG_SECONDS)
        assert set(answers) == {204}
        replica.process.send_signal(number)
        assert replica.process.wait(timeout=HANG_SECONDS) == 0


def test_after_a_signal_the_replica_ends_when_the_drain_time_is_over() -> None:
    with running("--drain-seconds", "0.1") as replica:
        replica.process.send_signal(signal.SIGTERM)
        assert replica.process.wait(timeout=HANG_SECONDS) == 0


def test_a_configuration_that_can_t_be_used_ends_it_with_status_2_and_every_reason() -> None:
    command = [*replica_program(), "--log", "ftp://x", "--http-port", "x", "--write-mode", "Both"]
    done = subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT, timeout=30, check=False)
    assert done.returncode == 2
    assert "--http-port" in done.stderr
    assert "--write-mode" in done.stderr
    command = [*replica_program(), "--log", "ftp://x"]
    done = subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT, timeout=30, check=False)
    assert done.returncode == 2
    assert "ftp://x" in done.stderr


def test_a_port_in_use_ends_it_with_status_1_and_the_reason() -> None:
    with running() as replica:
        command = [*replica_program(), "--log", "memory:", "--host", "127.0.0.1", "--http-port", str(replica.http_port)]
        done = subprocess.run(
            [*command, "--admin-port", "0"], capture_output=True, text=True, env=ENVIRONMENT, timeout=30, check=False
        )
        assert done.returncode == 1
        assert "address already in use" in done.stdout


def test_a_writer_that_dies_ends_the_process_so_that_it_is_restarted() -> None:
    dying = (
        "from sharedlogkv_replica import __main__ as program\n"
        "from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter\n"
        "async def die(*_):\n"
        "    raise RuntimeError('a bug')\n"
        "LeaderCommitter._commit = die\n"
        "program.main()\n"
    )
    ports = ["--host", "127.0.0.1", "--http-port", "0", "--admin-port", "0"]
    command = [sys.executable, "-c", dying, "--log", "memory:", "--write-mode", "Leader", *ports]
    ended = subprocess.run(command, capture_output=True, text=True, env=ENVIRONMENT, timeout=60, check=False)
    assert ended.returncode == 1
    assert "a part of the replica failed, and the replica ends" in ended.stdout

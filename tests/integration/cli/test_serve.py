"""`slkv serve`, the default address of `slkv`, and the completion."""

import re
import signal
import socket
import subprocess
import sys
from contextlib import aclosing

import pytest

from sharedlogkv.cli import serve
from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.errors import ExitStatus
from tests.support.replica.accounts import enable_auth
from tests.support.replica.cli import build_environ, run_in_one_shell
from tests.support.replica.etcd import GrpcClient, refused
from tests.support.replica.serve import serving

AS_ON_MACOS = """
import os, resource, select, socket, time

for name in ("fdatasync", "memfd_create", "sched_getaffinity", "eventfd", "pipe2", "posix_fadvise", "O_TMPFILE"):
    delattr(os, name)
del time.CLOCK_BOOTTIME, select.epoll, socket.TCP_KEEPIDLE, socket.TCP_USER_TIMEOUT, socket.TCP_QUICKACK


def refuse_a_high_limit(kind, limits):
    if limits[0] > 10240:
        raise ValueError("current limit exceeds maximum limit")


resource.setrlimit = refuse_a_high_limit
"""


def fail_to_serve(folder, *options):
    command = ["slkv", "serve", "--port=0", "--etcd-port=0", *options]
    done = subprocess.run(
        command, cwd=folder, env=build_environ(), capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, done.stdout) == (1, "")
    [line] = [each for each in done.stderr.splitlines() if "port 0 is not used" not in each]
    return line


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_it_serves_every_kind_of_write_and_keeps_the_data(tmp_path, capfd, number):
    with serving(tmp_path) as (process, address):
        advice = process.stdout.readline().removeprefix("Try: ")
        assert run_in_one_shell([advice], build_environ())[0].endswith("hello")
        for line in ("put b 1 --ttl 60", "put c 1 --if-absent", "del --prefix c", "lease grant 60"):
            assert run(line.split(), {"SLKV_URL": address}) is ExitStatus.OK
        with socket.create_connection(("127.0.0.1", int(address.partition(":")[2]))) as watch:
            watch.sendall(b"GET /v1/watch HTTP/1.1\r\nHost: store\r\n\r\n")
            assert watch.recv(12) == b"HTTP/1.1 200"
            process.send_signal(number)
            assert process.wait(30) == (-number if number == signal.SIGKILL else 0)
        assert process.stderr.read() == ""
    if number != signal.SIGKILL:
        assert [path.name for path in tmp_path.iterdir()] == ["default.slkv"]
    capfd.readouterr()
    with serving(tmp_path) as (_, address):
        assert run(["ls", "--keys-only"], {"SLKV_URL": address}) is ExitStatus.OK
    assert capfd.readouterr() == ("b\ngreeting\n", "")


def test_a_second_store_on_the_same_port_or_file_says_so_and_disturbs_nothing(tmp_path):
    (tmp_path / "link").symlink_to("my data")
    with serving(tmp_path, "--log", "./my data") as (_, address):
        port = address.partition(":")[2]
        assert f"can't listen on {address}: it is in use" in fail_to_serve(tmp_path, f"--port={port}")
        assert fail_to_serve(tmp_path, f"--etcd-port={port}").endswith("choose another --etcd-port")
        for _ in range(2):
            assert f"already serves {tmp_path}/my data at http://{address}" in fail_to_serve(tmp_path, "--log=link")
        assert run(["put", "a", "1"], {"SLKV_URL": address}) is ExitStatus.OK
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.2", int(port)))


@pytest.mark.parametrize(
    ("log", "message"),
    [
        ("notes.txt", "notes.txt is not a log of SharedLogKV"),
        ("missing/data", "can't write to the folder of"),
        ("127.0.0.1:1/topic", "--log must be a file"),
    ],
)
def test_an_unusable_log_ends_it_with_one_line(tmp_path, log, message):
    (tmp_path / "notes.txt").write_text("my notes")
    assert message in fail_to_serve(tmp_path, f"--log={log}")
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"notes.txt": "my notes"}


@pytest.mark.parametrize(
    ("is_free", "options", "line"),
    [
        (True, [], "With etcd's API: etcdctl --endpoints=http://127.0.0.1:{port} get greeting"),
        (False, [], "etcd's API is off: can't listen on 127.0.0.1:{port}: it is in use"),
        (True, ["--etcd-port=none"], "etcd's API is off."),
    ],
)
def test_the_default_port_of_etcd_is_opened_only_if_it_is_free(is_free, options, line):
    # Other tests and a real etcd may use port 2379, so the program gets another default.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # until it listens, the store can share it
        reserved.bind(("127.0.0.1", 0))
        if not is_free:
            reserved.listen()
        port = reserved.getsockname()[1]
        script = f"from sharedlogkv.cli import __main__, serve; serve.DEFAULT_ETCD_PORT = {port}; __main__.main()"
        command = [sys.executable, "-c", script, "serve", "--port=0", "--log=memory:", *options]
        with subprocess.Popen(command, env=build_environ(), stdout=subprocess.PIPE, text=True) as process:
            try:
                lines = [process.stdout.readline() for _ in range(3)]
            finally:
                process.kill()
    assert lines[2].startswith(line.format(port=port))


@pytest.mark.asyncio
async def test_etcds_api_follows_the_given_options_and_lists_its_own_url(tmp_path):
    with serving(tmp_path, "--log=memory:", "--max-txn-ops=200", "--etcd-user-management") as (process, _):
        url = re.search(r"--endpoints=(\S+)", process.stdout.readline() + process.stdout.readline())[1]
        async with aclosing(GrpcClient(int(url.rpartition(":")[2]))) as client:
            assert (await client.call("Txn", compare=[{"key": b"a"}] * 200)).succeeded
            assert "too many operations" in (await refused(client.call("Txn", compare=[{"key": b"a"}] * 201)))[1]
            assert (await client.call("MemberList")).members[0].clientURLs == [url]
            await enable_auth(client)
            assert (await client.call("UserList")).users == ["root"]


def test_it_serves_at_another_address_also_without_the_calls_that_only_linux_has(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(AS_ON_MACOS)
    with serving(tmp_path, "--host=127.0.0.2", PYTHONPATH=str(tmp_path)) as (process, address):
        assert address.startswith("127.0.0.2:")
        assert run(["put", "a", "1"], {"SLKV_URL": address}) is ExitStatus.OK
        assert "--endpoints=http://127.0.0.2:" in process.stdout.readline() + process.stdout.readline()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", int(address.partition(":")[2])))


def test_an_address_of_another_machine_is_refused(capfd):
    assert run(["serve", "--host=192.0.2.1", "--port=0"], {}) is ExitStatus.FAILED
    assert "this machine has no such address; choose another --host" in capfd.readouterr().err


@pytest.mark.parametrize("host", ["", "localhost:8080", "http://localhost"])
def test_a_host_is_only_a_name_or_an_address(host, capfd):
    with pytest.raises(SystemExit, match="2"):
        run(["serve", "--host", host], {})
    assert "give the port with --port" in capfd.readouterr().err


def test_it_refuses_the_url_of_another_store(capfd):
    with pytest.raises(SystemExit, match="2"):
        run(["--url=127.0.0.1:9000", "serve"], {})
    assert "`serve` takes only the options of `serve --help`" in capfd.readouterr().err


def test_without_a_url_slkv_uses_the_local_store_or_fails_without_a_retry(tmp_path, monkeypatch, capfd):
    with serving(tmp_path, "--log=memory:") as (_, address):
        monkeypatch.setattr(serve, "DEFAULT_PORT", int(address.partition(":")[2]))
        assert run(["put", "a", "1"], {}) is ExitStatus.OK
    capfd.readouterr()
    assert run(["get", "a", "--timeout=1h"], {}) is ExitStatus.UNAVAILABLE
    [line] = capfd.readouterr().err.splitlines()
    assert f"nothing listens at {address}; start a store with `slkv serve`" in line


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("slkv se", "serve"),
        ("slkv lease k", "keepalive"),
        ("slkv put a --if-a", "--if-absent"),
        ("slkv ls -o j", "json"),
    ],
)
def test_bash_completes_commands_options_and_values(line, words):
    script = f"""
        source <(slkv completion bash)
        read -r -a definition < <(complete -p slkv)
        COMP_LINE='{line}' COMP_POINT={len(line)} COMP_TYPE=9
        "${{definition[-2]}}" slkv 2>/dev/null
        echo "${{COMPREPLY[@]}}"
    """
    done = subprocess.run(["bash", "-c", script], env=build_environ(), capture_output=True, text=True, check=True)
    assert done.stdout.split() == words.split()


@pytest.mark.parametrize("name", ["SLKV_REPLICA_ENCRYPTION_KEYS_DIR", "SLKV_REPLICA_ENCRYPTION_KEY"])
def test_a_variable_of_encryption_is_named_as_unused(tmp_path, name):
    command, environ = ["slkv", "serve", "--port=0", "--etcd-port=0"], build_environ(**{name: "first"})
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, cwd=tmp_path, env=environ, **pipes) as process:
        welcome = process.stdout.readline()
        process.terminate()
        notes = process.communicate(timeout=30)[1]
    assert ("The store runs" in welcome, f"warning: {name} is not used" in notes) == (True, True)

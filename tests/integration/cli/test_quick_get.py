"""The fast path of `slkv get` prints a whole value of the store, or nothing."""

import socket
import subprocess
import sys
import threading

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.quick_get import try_plain_get
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.cli import build_environ
from tests.support.replica.http import serving_in_a_thread


@pytest.fixture(scope="module")
def url():
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        url = f"127.0.0.1:{service.server.port}"
        assert run(["put", "../a b?%", "value"], {"SLKV_URL": url}) == 0
        yield url


def attempt(words, **environ):
    return try_plain_get(words, parse_arguments(words, environ, is_plugin=False), environ)


def test_a_plain_get_needs_no_event_loop(url):
    # On a busy machine, the store may need more than the second that the fast path waits.
    script = "from sharedlogkv.cli import __main__, quick_get; quick_get.TIMEOUT_SECONDS = 60; __main__.main()"
    command = [sys.executable, "-X", "importtime", "-c", script, "get", "../a b?%"]
    done = subprocess.run(command, env=build_environ(SLKV_URL=url), capture_output=True, text=True, check=True)
    assert done.stdout == "value"
    assert "asyncio" not in done.stderr


@pytest.mark.parametrize(
    ("words", "suffix"),
    [(["absent"], ""), (["../a b?%", "--revision=1"], ""), (["../a b?%", "-o", "json"], ""), (["../a b?%"], "/proxy")],
)
def test_all_else_is_left_to_the_usual_path(url, words, suffix, capfd):
    assert not attempt(["get", *words], SLKV_URL=url + suffix)
    assert capfd.readouterr() == ("", "")


@pytest.mark.parametrize(
    "answer",
    [
        b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nlogin page",
        b"HTTP/1.1 200 OK\r\nSLKV-Token: a:1\r\nContent-Length: 10\r\n\r\ncut",
        b"SSH-2.0\r\n",
    ],
)
def test_an_answer_of_another_server_or_a_cut_one_is_not_printed(answer, capfd):
    def serve_once():
        with server.accept()[0] as connection:
            connection.recv(4096)
            connection.sendall(answer)

    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve_once)
        thread.start()
        assert not attempt(["get", "a"], SLKV_URL=str(server.getsockname()[1]))
        thread.join()
    assert capfd.readouterr().out == ""

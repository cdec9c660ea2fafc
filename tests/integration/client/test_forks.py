"""`BlockingStore` in processes that fork: a plain program, and Flask under gunicorn."""

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from sharedlogkv.client import BlockingStore
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.everyday import list_blocks
from tests.support.replica.http import serving_in_a_thread
from tests.support.replica.tls_port import TlsPort
from tests.support.waiting import wait_until

APP = """
import asyncio, logging, os
from flask import Flask

logging.getLogger("sharedlogkv.client").setLevel(logging.ERROR)  # On a busy machine, a watch may have to resume.
app = Flask(__name__)
store = BlockingStore()
store.mirror("flags/", decode=str, on_change=lambda _: store.put(f"told/{os.getpid()}", ""))

@app.get("/")
def show():
    assert asyncio._get_running_loop() is None  # Django would refuse to query its database.
    return [os.getpid(), choose_theme(), store.get("flags/dark").value.decode()]

@app.get("/wait")
def wait():
    with store.lock("web"):
        return [True]
"""
SLOW_EXIT = """
import gevent, sys
from gevent._hub_local import get_hub_if_exists
from sharedlogkv.client import BlockingStore

class Slow:
    def __del__(self, sleep=monkey.get_original("time", "sleep")):
        sleep(2.5)  # Each background thread wakes within this time.

store, hubs = BlockingStore(), []
store.mirror("exits/", on_change=lambda _: hubs.append(store.get("exits/a") and get_hub_if_exists()))
store.put("exits/a", "1")
while not hubs:
    gevent.sleep(0.01)
print(hubs)  # A thread that wakes in a hub crashes the process, but only sometimes.
sys.slow = Slow()
"""
AWAY = """
import logging, os, time
from sharedlogkv.client import BlockingStore

def read_token():
    if is_away:
        raise OSError
    return ""

logging.disable()
is_away, store = False, BlockingStore(bearer_token=read_token, timeout_seconds=5)
store.put("away/dark", "off")
flags = store.mirror("away/", decode=str)
is_away = True
if os.fork():
    os.wait()
else:
    BlockingStore().put("away/dark", "on")
    while flags.error is None:
        time.sleep(0.01)
    old = flags["dark"]
    is_away = False
    while flags["dark"] == old:
        time.sleep(0.01)
    print(old, flags["dark"])
"""
PATCH = "from gevent import monkey; monkey.patch_all()\n"
slow = pytest.mark.slow


@pytest.fixture(scope="module")
def variables(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The variables for a store with TLS. A child that used its parent's connection would break the session."""
    tls = TlsPort(tmp_path_factory.mktemp("tls"))
    with serving_in_a_thread(write_mode=WriteMode.LEADER, tls=tls) as service:
        yield {"SLKV_URL": f"https://localhost:{service.server.port}", "SLKV_CA": tls.ca.pem}


@contextlib.contextmanager
def started(words: list, variables: dict, **options) -> Iterator[subprocess.Popen]:
    """Yield a Python process for the store, and kill it with its children."""
    environ = {name: value for name, value in os.environ.items() if not name.startswith("SLKV_")} | variables
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    command = [sys.executable, *map(str, words)]
    with subprocess.Popen(command, env=environ, text=True, process_group=0, **streams, **options) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


@pytest.mark.parametrize("forks", [3, pytest.param(30, marks=slow)])
def test_a_program_forks_and_ends_without_a_hang_or_a_warning(variables: dict, forks: int) -> None:
    words = ["-W", "error", Path(__file__).with_name("forking_program.py"), forks]
    with started(words, variables) as program:
        assert program.communicate(timeout=100)[0] == "at exit: b'late'\n"
        assert program.returncode == 0


@slow
def test_a_child_reads_the_inherited_flags_until_the_store_answers(variables: dict) -> None:
    with started(["-W", "ignore", "-c", AWAY], variables) as program:
        assert program.communicate(timeout=100)[0] == "off on\n"


@slow
def test_threads_that_wake_during_the_exit_do_not_crash_under_gevent(variables: dict) -> None:
    with started(["-c", PATCH + SLOW_EXIT], variables) as program:
        assert program.communicate(timeout=100)[0] == "[None]\n"
        assert program.returncode == 0


@pytest.mark.parametrize(
    ("options", "head"),
    [
        pytest.param("--preload --threads=2", "", id="preload"),
        pytest.param("--preload --worker-class=gevent", PATCH, id="gevent-patches-before-the-fork", marks=slow),
        pytest.param("--preload --worker-class=gevent", "", id="gevent-patches-after-the-fork", marks=slow),
        pytest.param("--worker-class=gevent", "", id="gevent", marks=slow),
    ],
)
def test_the_recipe_s_flags_follow_changes_in_each_worker(
    variables: dict, tmp_path: Path, options: str, head: str
) -> None:
    [recipe] = list_blocks("Read flags in Python", "python")
    assert len([line for line in recipe.splitlines() if line]) <= 5
    (tmp_path / "web.py").write_text(head + recipe + APP)
    (tmp_path / "gunicorn.conf.py").write_text(
        "control_socket_disable = True\n"
        "def post_worker_init(worker):\n"
        "    with open('workers', 'a') as file: print(worker.pid, file=file)\n"
    )
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(BlockingStore(variables["SLKV_URL"], ca=variables["SLKV_CA"]))
        store.delete_in_parts("")
        store.put("flags/dark", "off")
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        words = [
            "-m",
            "gunicorn",
            "web:app",
            "--workers=2",
            "--timeout=600",
            f"--bind=fd://{listener.fileno()}",
            *options.split(),
        ]
        server = stack.enter_context(started(words, variables, cwd=tmp_path, pass_fds=[listener.fileno()]))

        def until(probe) -> None:
            wait_until(probe, what="the workers", timeout_seconds=60, every_seconds=0.005)

        def list_workers() -> set[int]:
            return set(map(int, (tmp_path / "workers").read_text().split()))

        def ask() -> list:
            with urllib.request.urlopen(f"http://127.0.0.1:{listener.getsockname()[1]}/", timeout=60) as answer:
                return json.load(answer)

        until(lambda: len(list_workers()) == 2)
        store.put("flags/dark", "on")
        until(lambda: {int(item.key.removeprefix("told/")) for item in store.list("told/")} >= list_workers())

        first, second = list_workers()
        for active, stopped in ((first, second), (second, first)):
            os.kill(stopped, signal.SIGSTOP)
            until(lambda stopped=stopped: ") T " in Path(f"/proc/{stopped}/stat").read_text())
            until(lambda active=active: ask() == [active, "black", "on"])
            # A request that waits for a lock does not stop its worker.
            with socket.create_connection(listener.getsockname(), timeout=60) as waiting:
                with store.lock("web"):
                    waiting.sendall(b"GET /wait HTTP/1.0\r\n\r\n")
                    until(lambda: len(store.list("web/")) == 2)
                    assert ask()[0] == active
                assert b" 200 " in waiting.recv(100)
            os.kill(stopped, signal.SIGCONT)

        server.terminate()
        output = server.communicate(timeout=60)[0]
        assert server.returncode == 0
        expected = ("[INFO]", "MonkeyPatchWarning", "monkey.patch_all()")  # gevent's advice to patch early
        assert all(any(word in line for word in expected) for line in output.splitlines()), output

"""`slkv run` with real commands, against a replica on the test's event loop."""

import asyncio
import contextlib
import os
import pty
import re
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
import pytest_asyncio

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.connection import parse_connection
from sharedlogkv.cli.errors import CommandExited, CommandFailed, ExitStatus
from sharedlogkv.cli.run.command import run_with_settings
from sharedlogkv.cli.run.process_group import ProcessGroup
from sharedlogkv.cli.run.settings import Settings
from sharedlogkv.cli.run.signal_relay import DELAY_SECONDS
from sharedlogkv.cli.run.variables import Variables
from sharedlogkv.client import Delete, Put, Store, Unavailable
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.integration.client.client_stores import leading, proxied, refusing_url, url_of
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.cli import build_environ, list_examples, run_in_one_shell
from tests.support.replica.everyday import read_recipe
from tests.support.replica.http import serving
from tests.support.tcp_proxy import tcp_proxy

pytestmark = pytest.mark.asyncio

SERVER = 'echo "start $A"; exec sleep 100'


@pytest_asyncio.fixture
async def replica():
    async with leading() as started:
        yield started


@pytest_asyncio.fixture
async def store(replica):
    async with Store(url_of(replica), bearer_token=token_of("admin")) as opened:
        replica.set_policy(build_policy(build_user("admin", "admin"), open=True))
        await opened.put("app/a", "1")
        yield opened


class Output:
    """The lines of the commands, and the notes of `slkv`."""

    def __init__(self, folder: Path, capsys) -> None:
        self.folder = folder
        self.file = folder / "output"
        self.file.touch()
        self._capsys = capsys
        self._notes = ""

    def read_notes(self) -> str:
        self._notes += self._capsys.readouterr().err
        return self._notes

    async def expect(self, *lines: str) -> None:
        await eventually(lambda: self.file.read_text().count("\n") >= len(lines), timeout_seconds=60)
        assert tuple(self.file.read_text().splitlines()) == lines

    async def expect_note(self, text: str) -> None:
        await eventually(lambda: text in self.read_notes(), timeout_seconds=60, what=text)


@pytest.fixture
def output(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("A", raising=False)
    return Output(tmp_path, capsys)


@contextlib.asynccontextmanager
async def running(url, script, *options, prefix="app"):
    """Run `slkv run` as a task. The script's output goes to the file `output`."""
    words = ["run", "--url", url, "--prefix", prefix, "--pause", "0", *options]
    arguments = parse_arguments([*words, "--", "sh", "-c", f"exec >> output; {script}"], {}, is_plugin=False)
    async with parse_connection(arguments, {}).build_store() as client:
        task = asyncio.create_task(run_with_settings(client, arguments))
        try:
            yield task
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError, CommandExited):
                await task


@contextlib.asynccontextmanager
async def started(url, *words, **settings):
    """Run a program that calls `slkv`."""
    environ = build_environ(SLKV_URL=url)
    process = await asyncio.create_subprocess_exec(*words, env=environ, stdout=subprocess.PIPE, **settings)
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


def is_alive(pid: str) -> bool:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return "zombie" not in Path(f"/proc/{pid}/status").read_text()
    return False


async def test_the_recipe_works_as_written(replica, output):
    commands, expected = zip(*list_examples(read_recipe("Give settings to a process"), of_plugin=False), strict=True)
    printed = await asyncio.to_thread(run_in_one_shell, commands, build_environ(SLKV_URL=url_of(replica)))
    assert [text.strip() for text in printed] == [text.strip() for text in expected]


async def test_only_a_usable_change_of_a_variable_restarts_the_command(replica, store, output):
    async with running(url_of(replica), SERVER):
        await output.expect("start 1")
        no_change = [Delete("app/a"), Put("app/A", "1"), Put("app/db/", ""), Put("apple", "1"), Put("app/path", "/")]
        await store.transaction(then=no_change)
        await output.expect_note("'app/path' is left out")
        for value, note in (("\0", "zero byte"), ("x" * 200_000, "200,000 bytes")):
            await store.transaction(then=[Put("app/A", "bad"), Put("app/b", value)])
            await output.expect_note(note)
        await store.transaction(then=[Put("app/A", "s3cret"), Delete("app/b")])
        await output.expect("start 1", "start s3cret")
        assert "1 setting changed (A); restarting the command" in output.read_notes()
        assert "s3cret" not in output.read_notes()


async def test_the_old_command_may_finish_before_the_new_one_starts(replica, store, output):
    script = """trap 'echo stopping; until test -e done; do sleep 0.01; done; echo stopped; exit 9' TERM
        echo "start $A"; test $A = 2 && exit 3; while :; do sleep 0.01; done"""
    async with running(url_of(replica), script, "--grace", "100") as task:
        await output.expect("start 1")
        await store.put("app/a", "2")
        await output.expect("start 1", "stopping")
        (output.folder / "done").touch()
        with pytest.raises(CommandExited) as exited:
            await task
        await output.expect("start 1", "stopping", "stopped", "start 2")
        assert exited.value.status == 3


async def test_a_restart_kills_what_ignores_sigterm_after_the_grace_time(replica, store, output):
    script = f"trap '' TERM; sleep 100 & echo $$ $! > pids$A; {SERVER}"
    async with running(url_of(replica), script, "--grace", "0.05"):
        await output.expect("start 1")
        await store.put("app/a", "2")
        await output.expect("start 1", "start 2")
        await eventually(
            lambda: not any(map(is_alive, (output.folder / "pids1").read_text().split())), timeout_seconds=60
        )


@pytest.fixture(params=[signal.SIG_DFL, signal.SIG_IGN], ids=["plain", "nohup"])
def with_and_without_nohup(request):
    before = signal.signal(signal.SIGHUP, request.param)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.mark.usefixtures("with_and_without_nohup")
async def test_a_signal_tells_only_the_command_that_its_files_have_changed(replica, store, output):
    script = """sleep 100 & echo $! > child; trap 'echo "$(cat d/a) $(ls d)"' HUP
        echo "start $A"; while :; do sleep 0.01; done"""
    await store.put("app/gone", "")
    async with running(url_of(replica), script, "--dir", "d", "--on-change", "HUP"):
        await output.expect("start ")
        await store.transaction(then=[Put("app/a", "2"), Delete("app/gone")])
        await output.expect("start ", "2 a")
        assert is_alive((output.folder / "child").read_text().strip())


async def test_a_command_that_dies_of_the_signal_is_restarted(replica, store, output):
    async with running(url_of(replica), "cat d/a; echo; exec sleep 100", "--dir", "d", "--on-change", "USR1"):
        await output.expect("1")
        await store.put("app/a", "2")
        await output.expect("1", "2")


async def test_files_can_change_without_a_restart_or_a_signal(replica, store, output):
    script = 'echo start; until test "$(cat d/a)" = 2; do sleep 0.01; done'
    async with running(url_of(replica), script, "--dir", "d", "--on-change", "none") as task:
        await output.expect("start")
        await store.put("app/a", "2")
        await task
        await output.expect("start")


@pytest.mark.parametrize(("options", "seen"), [((), "none"), (("--pass-credentials",), "token")])
async def test_the_command_gets_the_token_only_on_request(replica, store, output, monkeypatch, options, seen):
    monkeypatch.setenv("SLKV_TOKEN", "token")
    async with running(url_of(replica), "echo ${SLKV_TOKEN-none}", *options) as task:
        await task
        await output.expect(seen)


@pytest.mark.parametrize(
    ("variable", "options", "warned"),
    [
        (token_of("admin"), (), ["COPY", "HEADER"]),
        (token_of("admin"), ("--pass-credentials",), []),
        ("", ("--token-file", "token", "--dir", "d"), ["COPY", "HEADER"]),
        ("own", ("--token-file", "token"), ["COPY", "HEADER", "SHORT"]),
    ],
    ids=["variable", "on request", "file", "both"],  # PYTEST_CURRENT_TEST would be another copy.
)
async def test_a_copy_of_the_token_is_passed_on_with_a_warning(replica, store, output, variable, options, warned):
    token = token_of("admin")
    (output.folder / "token").write_text(f"{token}\n")
    variables = f"SLKV_TOKEN={variable}", f"COPY={token}", f"HEADER=Bearer {token}", "SHORT=own", "OTHER=unknown"
    words = "env", *variables, "slkv", "run", "--prefix", "app/", *options, "--", "printenv", "COPY"
    async with started(url_of(replica), *words, stderr=subprocess.PIPE) as slkv, asyncio.timeout(60):
        printed, notes = map(bytes.decode, await slkv.communicate())
    assert (printed, re.findall(r"token in (\w+)", notes), token in notes) == (f"{token}\n", warned, False)


async def test_the_command_outlasts_an_outage_and_a_lost_history(output, monkeypatch):
    monkeypatch.setattr("sharedlogkv.cli.run.command.CHECK_SECONDS", 0.01)
    async with leading(history_bytes=100_000) as replica, Store(url_of(replica)) as store, proxied(replica) as way:
        proxy, url = way
        await store.put("app/a", "1")
        async with running(url, SERVER):
            await output.expect("start 1")
            proxy.is_closing = True
            proxy.cut()
            await store.put("app/a", "2")
            for _ in range(10):
                await store.put("other", bytes(50_000))
            with monkeypatch.context() as patch:
                patch.setattr("sharedlogkv.cli.run.settings.STALE_SECONDS", 0)
                await output.expect_note("the store has not confirmed the keys")
            proxy.is_closing = False
            await output.expect("start 1", "start 2")
            await output.expect_note("the store confirms the keys again")


async def test_the_command_keeps_its_settings_while_a_new_store_at_the_address_is_empty(replica, store, output):
    async with tcp_proxy() as proxy, leading() as other, Store(url_of(other)) as new_store:
        url = f"http://127.0.0.1:{await proxy.port_to('127.0.0.1', replica.server.port)}"
        async with running(f"{url},{url_of(other)}", SERVER, "--timeout", "600"):
            await output.expect("start 1")
            proxy.is_closing = True
            proxy.cut()
            await output.expect_note("keeps its settings: no key begins with 'app/'")
            await new_store.put("app/a", "restored")
            await output.expect("start 1", "start restored")


async def test_a_change_that_could_not_be_written_is_tried_again(replica, store, output, monkeypatch):
    monkeypatch.setattr("sharedlogkv.cli.run.command.CHECK_SECONDS", 0.01)
    async with running(url_of(replica), "echo $(cat d/*); exec sleep 100", "--dir", "d"):
        await output.expect("1")
        (output.folder / "d/b").write_text("theirs")
        await store.put("app/b", "2")
        await output.expect_note("d/b is in the way")
        (output.folder / "d/b").unlink()
        await output.expect("1", "12")


async def test_an_empty_prefix_can_be_allowed(replica, store, output):
    async with running(url_of(replica), SERVER, "--allow-empty"):
        await output.expect("start 1")
        await store.delete("app/a")
        await output.expect("start 1", "start ")


async def test_the_command_outlasts_a_refused_a_rotated_and_a_narrowed_token(replica, store, output, caplog):
    def allow(name, prefix):
        replica.set_policy(build_policy(build_user("admin", "admin"), build_user(name, "read", prefix=prefix)))

    await store.put("app/b", "1")
    allow("first", "app/")
    (output.folder / "token").write_text(token_of("first"))
    async with running(url_of(replica), SERVER, "--token-file", "token"):
        await output.expect("start 1")
        allow("second", "app/b")
        await eventually(lambda: "unauthenticated" in caplog.text, timeout_seconds=60)
        (output.folder / "token").write_text(token_of("second"))
        await output.expect_note("keeps its settings: the user's rights have changed")
        await store.put("app/a", "2")
        allow("second", "app/")
        await output.expect("start 1", "start 2")


@pytest.mark.parametrize(
    ("prefix", "status", "advice"),
    [("none/", ExitStatus.NOT_FOUND, "pass --allow-empty"), ("app/", ExitStatus.FAILED, "--dir gives keys as files")],
)
async def test_the_command_does_not_start_without_usable_settings(replica, store, output, prefix, status, advice):
    await store.put("app/binary", b"\0")
    with pytest.raises(CommandFailed, match=advice) as failed:
        async with running(url_of(replica), SERVER, prefix=prefix) as task:
            await task
    assert (failed.value.status, output.file.read_text()) == (status, "")


async def test_the_command_does_not_start_while_the_store_is_away(output):
    with refusing_url() as url, pytest.raises(Unavailable):
        async with running(url, SERVER, "--timeout", "0.05") as task:
            await task
    assert output.file.read_text() == ""


async def test_sigterm_during_a_restart_starts_no_new_command(replica, store, output):
    script = """trap 'trap "exit 5" TERM; echo stopping' TERM; echo "start $A"; while :; do sleep 0.01; done"""
    async with running(url_of(replica), script, "--grace", "100") as task:
        await output.expect("start 1")
        await store.put("app/a", "2")
        await output.expect("start 1", "stopping")
        os.kill(os.getpid(), signal.SIGTERM)
        with pytest.raises(CommandExited) as exited:
            await task
        await output.expect("start 1", "stopping")
        assert exited.value.status == 5


async def test_a_restarted_command_and_its_children_end_with_a_killed_slkv(replica, store):
    words = "slkv", "run", "--prefix", "app/", "--pause", "0", "--", "sh", "-c", "sleep 100 & echo $A; wait"
    async with started(url_of(replica), *words) as slkv, asyncio.timeout(60):
        assert await slkv.stdout.readline() == b"1\n"
        await store.put("app/a", "2")
        assert await slkv.stdout.readline() == b"2\n"
        slkv.kill()
        assert await slkv.stdout.read() == b""  # `sleep` would keep the pipe open


async def test_each_command_can_read_the_terminal_and_the_shell_gets_it_back(replica, store):
    script = """slkv run --prefix app/ --pause 0 -- sh -c 'read line; echo $A $line; test $A = 2 || exec sleep 100'
        read line; echo shell $line"""
    keyboard, terminal = pty.openpty()
    with os.fdopen(keyboard, "wb", buffering=0) as keys, os.fdopen(terminal) as stdin:
        keys.write(b"x\ny\nz\n")
        words = "setsid", "--ctty", "--wait", "sh", "-c", script
        async with started(url_of(replica), *words, stdin=stdin) as shell, asyncio.timeout(60):
            assert await shell.stdout.readline() == b"1 x\n"
            await store.put("app/a", "2")
            assert (await shell.stdout.read(), await shell.wait()) == (b"2 y\nshell z\n", 0)


async def test_as_process_1_it_reaps_orphans_and_passes_sigterm_on(replica, store):
    script = """trap 'exit 4' TERM; orphan=$(sleep 100 > /dev/null & echo $!); kill -9 $orphan
        while kill -0 $orphan 2> /dev/null; do sleep 0.01; done
        echo reaped by $PPID; kill $PPID; while :; do sleep 0.01; done"""
    container = "unshare", *(["--map-root-user"] if os.geteuid() else []), "--pid", "--fork", "--kill-child"
    words = *container, "slkv", "run", "--prefix", "app/", "--", "sh", "-c", script
    async with started(url_of(replica), *words) as slkv, asyncio.timeout(60):
        assert (await slkv.stdout.read(), await slkv.wait()) == (b"reaped by 1\n", 4)


@pytest.mark.parametrize(("options", "values"), [((), "$A$B"), (("--dir", "d"), "$(cat d/a d/b)")])
async def test_a_later_prefix_wins_and_may_be_empty(replica, store, output, options, values):
    replica.set_policy(build_policy(build_user("admin", "admin"), build_user("reader", "read", prefix="app")))
    (output.folder / "token").write_text(token_of("reader"))
    await store.put("app/b", "1")
    options = "--prefix", "app-prod", "--token-file", "token", *options
    async with running(url_of(replica), f"echo {values}; exec sleep 100", *options):
        await output.expect("11")
        await output.expect_note("no key begins with 'app-prod/'")
        await store.transaction(then=[Put("app/a", "2"), Put("app-prod/b", "2")])
        await output.expect("11", "22")
        await store.delete("app-prod/b")
        await output.expect("11", "22", "21")
        await store.transaction(then=[Delete("app/a"), Delete("app/b"), Put("app-prod/b", "3")])
        await output.expect_note("keeps its settings: no key begins with 'app/'")


async def test_a_transaction_on_two_prefixes_arrives_whole_while_one_mirror_lags(store):
    async with store.mirror("prod/") as lagging:
        pass
    await store.transaction(then=[Put("app/a", "2"), Put("prod/b", "2")])
    async with store.mirror("app/") as fresh:
        settings = Settings(store, {b"app/": fresh, b"prod/": lagging}, Variables({}, []), allows_empty=False)
        await settings.update()
    assert settings.target.environ == {"A": "2", "B": "2"}


WARM_SERVER = """trap 'echo stopping' TERM
    sh -c 'echo "start $A"; until test -e done$A; do sleep 0.01; done; echo finished' & wait; wait"""
"""As in Celery, the main process waits for its worker on SIGTERM, and the worker has no handler."""


@pytest.mark.parametrize("script", ["exec sh server", "sh server; :", "sh -c 'sh server; :'; :"])
async def test_a_restart_lets_a_server_stop_its_own_workers(replica, store, output, script):
    (output.folder / "server").write_text(WARM_SERVER)
    async with running(url_of(replica), script, "--grace", "100"):
        await output.expect("start 1")
        await store.put("app/a", "2")
        await output.expect("start 1", "stopping")
        (output.folder / "done1").touch()
        await output.expect("start 1", "stopping", "finished", "start 2")


async def test_a_stop_kills_no_server_behind_a_shell(replica, store, output, monkeypatch):
    monkeypatch.setattr("sharedlogkv.cli.options.programs.GRACE_SECONDS", 0)
    (output.folder / "server").write_text(WARM_SERVER)
    async with running(url_of(replica), "sh server; :") as task:
        await output.expect("start 1")
        os.kill(os.getpid(), signal.SIGTERM)
        await output.expect_note("waiting for the command's children")
        await output.expect("start 1", "stopping")
        (output.folder / "done1").touch()
        with pytest.raises(CommandExited, match="143"):
            await task
        await output.expect("start 1", "stopping", "finished")


TRAPPING_SCRIPT = "trap 'echo trap' TERM INT QUIT; $PYTHON -S server.py"
"""The shell runs its trap only when the server has ended."""

STOPPING_SERVER = """import os, signal, subprocess
signals = signal.SIGTERM, signal.SIGINT, signal.SIGQUIT
worker = subprocess.Popen(["sh", "-c", "read line; echo finished"], stdin=subprocess.PIPE)
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print("start", os.environ["A"], flush=True)
print(signal.Signals(signal.sigwait(signals)).name, flush=True)
worker.communicate()
"""


@pytest.fixture
def start_script(output, monkeypatch):
    monkeypatch.setenv("PYTHON", sys.executable)
    monkeypatch.setattr("sharedlogkv.cli.options.programs.GRACE_SECONDS", 0)
    (output.folder / "server.py").write_text(STOPPING_SERVER)
    (output.folder / "start").write_text(TRAPPING_SCRIPT)


@pytest.mark.usefixtures("start_script")
@pytest.mark.parametrize(
    ("script", "name"),
    [
        ("exec env --default-signal bash start", "SIGTERM"),
        ("exec env --default-signal sh start", "SIGINT"),
        ("exec env --ignore-signal=INT sh start", "SIGTERM"),
        ("sh start; :", "SIGTERM"),
    ],
)
async def test_a_stop_reaches_the_server_of_a_script_with_a_trap_but_no_worker(replica, store, output, script, name):
    async with running(url_of(replica), script):
        await output.expect("start 1")
        os.kill(os.getpid(), signal.Signals[name])
        await output.expect("start 1", name, "finished", "trap")


@pytest.mark.usefixtures("start_script")
@pytest.mark.parametrize(("options", "name"), [((), "SIGTERM"), (("--grace", "0"), "SIGQUIT")])
async def test_sigquit_reaches_the_server_of_a_script_only_with_a_grace_time(replica, store, output, options, name):
    async with running(url_of(replica), "exec env --default-signal sh start", *options):
        await output.expect("start 1")
        os.kill(os.getpid(), signal.SIGQUIT)
        if not options:
            asyncio.get_running_loop().call_later(3 * DELAY_SECONDS, os.kill, os.getpid(), signal.SIGTERM)
        await output.expect("start 1", name, "finished", *["trap"] * (1 if options else 2))


@pytest.mark.parametrize("redirection", ["", "</dev/null", "<server"])
@pytest.mark.parametrize("job", ["sh server &", "exec > >(cat); sh server &"])
async def test_a_stop_leaves_a_job_and_its_logger_to_the_trap(replica, store, output, monkeypatch, job, redirection):
    monkeypatch.setattr("sharedlogkv.cli.options.programs.GRACE_SECONDS", 0)
    (output.folder / "server").write_text("echo start; until [ -e done ]; do sleep 0.01; done; echo finished")
    job = job.replace("sh server", "env --default-signal sh server")  # as Node.js does
    (output.folder / "start").write_text(f"trap 'echo trap; wait $!; exit' TERM; {job} wait $!")
    async with running(url_of(replica), f"exec bash start {redirection}"):
        await output.expect("start")
        os.kill(os.getpid(), signal.SIGTERM)
        await output.expect("start", "trap")
        asyncio.get_running_loop().call_later(3 * DELAY_SECONDS, (output.folder / "done").touch)
        await output.expect("start", "trap", "finished")


@pytest.mark.usefixtures("start_script")
async def test_a_restart_gives_the_server_of_a_script_with_a_trap_its_own_grace_time(
    replica, store, output, monkeypatch
):
    wait_for_all, elapsed = ProcessGroup.wait_for_all, iter([0])  # The first grace time is over at once.
    monkeypatch.setattr(
        ProcessGroup, "wait_for_all", lambda group, seconds, **rest: wait_for_all(group, next(elapsed, seconds), **rest)
    )
    async with running(url_of(replica), "exec sh start", "--grace", "100"):
        await output.expect("start 1")
        await store.put("app/a", "2")
        await output.expect("start 1", "SIGTERM", "finished", "trap", "start 2")
    assert "ending all its processes" not in output.read_notes()


@pytest.mark.parametrize("has_grace", [False, True])
async def test_a_stop_reaches_workers_only_after_a_grace_time_of_the_user(
    replica, store, output, monkeypatch, has_grace
):
    monkeypatch.setattr("sharedlogkv.cli.options.programs.GRACE_SECONDS", 0)
    (output.folder / "server").write_text(WARM_SERVER)
    options = ("--grace", "0") if has_grace else ()
    async with running(url_of(replica), "exec env --default-signal sh server", *options) as task:
        await output.expect("start 1")
        os.kill(os.getpid(), signal.SIGTERM)
        await output.expect("start 1", "stopping")
        if not has_grace:  # This timer is later than that of the relay, on the same loop.
            asyncio.get_running_loop().call_later(3 * DELAY_SECONDS, (output.folder / "done1").touch)
        await asyncio.wait_for(task, 60)
    assert ("finished" in output.file.read_text()) != has_grace


async def test_a_command_that_outlives_sigquit_still_gets_changes(replica, store, output):
    (output.folder / "server").write_text('trap "echo stacks" QUIT; echo $A; while :; do sleep 0.01; done')
    async with running(url_of(replica), "exec env --default-signal sh server", "--grace", "0"):
        await output.expect("1")
        os.kill(os.getpid(), signal.SIGQUIT)
        await output.expect("1", "stacks")
        await store.put("app/a", "2")
        await output.expect("1", "stacks", "2")


REPORTER = """import os, signal
signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
role = b"main" if os.fork() else b"worker"
os.write(1, b"%d\\n" % os.getpgrp())
while True:
    os.write(1, b"%s %d\\n" % (role, signal.sigwait(signal.valid_signals())))
"""


async def test_each_signal_reaches_the_same_processes_as_without_slkv_once(replica, store):
    async def expect(numbers, *roles):
        lines = sorted(f"{role} {number:d}\n".encode() for number in numbers for role in roles)
        assert sorted([await slkv.stdout.readline() for _ in lines]) == lines

    names = "TERM INT HUP QUIT USR1 USR2 WINCH TTIN TTOU ALRM ABRT PWR URG RTMIN"
    numbers = [signal.Signals[f"SIG{name}"] for name in names.split()]
    command = "env --ignore-signal=HUP --block-signal=USR1 slkv run --prefix app --"
    words = *command.split(), sys.executable, "-Sc", REPORTER
    async with started(url_of(replica), *words, start_new_session=True) as slkv, asyncio.timeout(60):
        [group] = {int(await slkv.stdout.readline()) for _ in range(2)}
        for targets in ([slkv.pid], [-slkv.pid], [-slkv.pid], [-group, -slkv.pid]):
            for number in numbers:
                for target in targets:
                    os.kill(target, number)
            await expect(numbers, "main", *(["worker"] if targets[0] < 0 else []))
            # A surplus signal would arrive before this one. It also keeps the kernel from merging two rounds.
            os.killpg(slkv.pid, signal.SIGRTMAX)
            await expect([signal.SIGRTMAX], "main", "worker")


@pytest.mark.parametrize("command", ["slkv run --prefix app --", "slkv lock job --ttl 600 --"])
async def test_the_command_inherits_the_same_state_as_without_slkv(replica, store, output, command):
    async def describe(wrapper):
        script = f"""exec env -u LC_ALL -u LC_CTYPE --ignore-signal=HUP,CHLD --block-signal=USR1 LANG=C LISTEN_PID=$$ \\
            {wrapper} cat /proc/self/status /proc/self/environ /dev/fd/3 3< output"""
        async with started(url_of(replica), "sh", "-c", script) as process, asyncio.timeout(60):
            text = (await process.stdout.read()).decode().replace("\0", "\n")
            assert await process.wait() == 0
        [pid] = re.findall(r"(?m)^Pid:\t(\d+)", text)
        return sorted(re.findall(r"(?m)^(?:SigIgn|SigBlk|Umask|L\w+=).*", text.replace(f"={pid}\n", "=own\n")))

    assert await describe(command) == await describe("")


async def test_job_control_stops_continues_and_interrupts_slkv_with_its_command(replica, store):
    words = "env", "--default-signal", "slkv", "run", "--prefix", "app", "--", "sh", "-c", "echo $$; exec sleep 100"
    async with started(url_of(replica), *words, process_group=0) as slkv, asyncio.timeout(60):
        states = [Path(f"/proc/{pid}/status") for pid in (slkv.pid, int(await slkv.stdout.readline()))]
        os.killpg(slkv.pid, signal.SIGTSTP)
        await eventually(lambda: all("(stopped)" in state.read_text() for state in states), timeout_seconds=60)
        os.killpg(slkv.pid, signal.SIGCONT)
        await eventually(lambda: not any("(stopped)" in state.read_text() for state in states), timeout_seconds=60)
        os.killpg(slkv.pid, signal.SIGINT)
        assert await slkv.wait() == -signal.SIGINT


@pytest.mark.parametrize("options", [(), ("--dir", "d", "--on-change", "HUP")])
async def test_sigterm_does_not_wait_for_the_splay(replica, store, output, monkeypatch, options):
    delays = []
    monkeypatch.setattr("sharedlogkv.cli.run.bursts.random", Mock(uniform=lambda _, most: delays.append(most) or most))
    async with running(url_of(replica), "echo start; exec sleep 100", "--splay", "1h", *options) as task:
        await output.expect("start")
        await store.put("app/a", "2")
        await eventually(lambda: delays == [3600], timeout_seconds=60)
        os.kill(os.getpid(), signal.SIGTERM)
        with pytest.raises(CommandExited, match="143"):
            await asyncio.wait_for(task, 60)
    assert (output.file.read_text(), output.read_notes()) == ("start\n", "")


@contextlib.asynccontextmanager
async def lagging_and_current(write_mode):
    """Yield the URLs of two replicas of one log. The first has `app/a=old`, and gets no further records."""
    settings = {"write_mode": write_mode}
    async with serving(**settings) as lagging, serving(broker=lagging.broker, **settings) as current:
        await lagging.put("app/a", b"old")
        with lagging.replica.log.stalled_reader():
            await current.put("app/a", b"new")
            yield url_of(lagging), url_of(current)


@pytest.mark.parametrize("write_mode", [WriteMode.LEADERLESS, WriteMode.READ_ONLY])
async def test_the_command_starts_with_the_keys_of_a_current_replica(output, monkeypatch, write_mode):
    monkeypatch.setattr("sharedlogkv.client.transport.READ_HEDGE_FRACTION", 0.001)
    async with lagging_and_current(write_mode) as urls, running(",".join(urls), SERVER, "--timeout", "100"):
        await output.expect("start new")
    assert "warning" not in output.read_notes()


async def test_without_a_current_replica_the_command_starts_with_the_age_of_its_keys(output):
    async with lagging_and_current(WriteMode.LEADERLESS) as (url, _), Store(url) as store:
        words = ["run", "--prefix", "app/", "--timeout", "0.1", "--", "sh", "-c", "echo $A > output"]
        await run_with_settings(store, parse_arguments(words, {}, is_plugin=False))
    await output.expect("old")
    assert re.search(r"warning: starting with settings that are up to \d+s old", output.read_notes())

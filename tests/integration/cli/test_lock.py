"""`slkv lock` with real commands, signals and a terminal."""

import contextlib
import json
import os
import pty
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.errors import ExitStatus
from tests.integration.client.client_stores import refusing_url
from tests.support.replica.cli import build_environ
from tests.support.replica.everyday import list_blocks
from tests.support.replica.process import Running, leading
from tests.support.waiting import wait_until

WITHOUT_GRACE = (
    "from sharedlogkv.cli import __main__; from sharedlogkv.cli.run import lock; "
    "lock.STOP_SECONDS = lock.GRACE_FRACTION = 0.001; __main__.main()"
)


@pytest.fixture(scope="module")
def replica() -> Iterator[Running]:
    with leading() as started:
        yield started


@pytest.fixture
def settings(replica: Running) -> dict[str, str]:
    return {"SLKV_URL": f"http://127.0.0.1:{replica.http_port}"}


@contextlib.contextmanager
def locking(settings: dict[str, str], *words: str, program=("slkv",)) -> Iterator[subprocess.Popen[str]]:
    command, pipe = ["env", "--default-signal=INT", *program, "lock", "--ttl", "60", *words], subprocess.PIPE
    with subprocess.Popen(command, env=build_environ(**settings), stdout=pipe, stderr=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def count_keys(replica: Running, name: str) -> int:
    return len(json.loads(replica.get(f"/v1/kv?prefix={name}/")[1])["items"])


@pytest.mark.parametrize(
    ("command", "status"),
    [(["sh", "-c", "exit $#", "sh", "--", "-o"], 2), (["sh", "-c", "kill $$"], 143), (["/none"], 127), (["/"], 126)],
)
def test_the_status_is_that_of_the_command(replica: Running, settings, command: list[str], status: int) -> None:
    assert run(["lock", "status", "--ttl", "60", "--", *command], settings) == status
    assert count_keys(replica, "status") == 0


def test_a_holder_without_a_command_keeps_others_waiting_until_it_is_interrupted(replica, settings, capfd) -> None:
    with locking(settings, "held", "-o", "json") as holder:
        number = json.loads(holder.stdout.readline())["fencingNumber"]
        assert run(["lock", "held", "--wait", "0", "--", "true"], settings) is ExitStatus.LOCK_TIMEOUT
        assert f"the lock 'held' is held by {socket.gethostname()}:{holder.pid}," in capfd.readouterr().err
        assert run(["lock", "held", "--cron", "1h", "--", "echo", "ran"], settings) is ExitStatus.OK
        assert capfd.readouterr() == ("", "")
        with locking(settings, "held", "--", "printenv", "SLKV_FENCING_NUMBER") as waiter:
            wait_until(lambda: count_keys(replica, "held") == 2, what="the waiter's key", timeout_seconds=60)
            holder.send_signal(signal.SIGINT)
            output, errors = holder.communicate(timeout=30)
            assert (output, "Traceback" in errors) == ("", False)
            assert int(waiter.communicate(timeout=30)[0]) > number
    assert (holder.returncode, waiter.returncode, count_keys(replica, "held")) == (-signal.SIGINT, 0, 0)


def test_a_signal_goes_to_the_command_which_keeps_the_lock_until_it_ends(settings) -> None:
    script = """trap 'curl -so /dev/null -w "%{http_code}" $SLKV_URL/v1/kv/$SLKV_LOCK_KEY; exit 3' TERM
        echo ready; while :; do sleep 0.05; done"""
    with locking(settings, "signalled", "--", "sh", "-c", script) as holder:
        assert holder.stdout.readline() == "ready\n"
        holder.terminate()
        assert (holder.communicate(timeout=30)[0], holder.returncode) == ("200", 3)


@pytest.mark.parametrize("cause", ["TERM", "USR1", "lost"])
def test_a_signal_ends_the_foreground_child_of_a_shell_that_traps_it(settings, cause: str) -> None:
    script = "trap 'echo cleaned; exit 3' TERM USR1; sh -c 'echo $SLKV_LOCK_KEY; exec sleep 100'"
    with locking(settings, f"trap-{cause}", "--ttl", "1h", "--", "sh", "-c", script) as holder:
        key = holder.stdout.readline().strip()
        if cause == "lost":
            assert run(["del", key], settings) is ExitStatus.OK
        else:
            holder.send_signal(signal.Signals[f"SIG{cause}"])
        assert holder.communicate(timeout=30)[0] == "cleaned\n"
    assert holder.returncode == (ExitStatus.LOCK_LOST if cause == "lost" else 3)


def test_a_child_that_handles_sigterm_and_goes_on_does_not_keep_the_lock(settings) -> None:
    script = "(trap : TERM; echo ready; while :; do sleep 0.05; done) & wait"
    program = "setsid", sys.executable, "-c", WITHOUT_GRACE
    with locking(settings, "handler", "--", "sh", "-c", script, program=program) as holder:
        assert holder.stdout.readline() == "ready\n"
        os.killpg(holder.pid, signal.SIGTERM)
        holder.communicate(timeout=30)  # The child would keep the pipes open.
    assert holder.returncode == 143


@pytest.mark.parametrize("cause", ["key deleted", "slkv killed", "slkv stopped"])
def test_the_command_and_its_children_end_with_the_lock(settings, cause: str) -> None:
    script = "(trap '' TERM; echo $SLKV_LOCK_KEY; exec sleep 100) & wait"
    with locking(settings, cause, "--", "sh", "-c", script, program=(sys.executable, "-c", WITHOUT_GRACE)) as holder:
        key = holder.stdout.readline().strip()
        if cause == "key deleted":
            assert run(["del", key], settings) is ExitStatus.OK
        else:
            holder.send_signal(signal.SIGTERM if cause == "slkv stopped" else signal.SIGKILL)
        holder.communicate(timeout=30)  # `sleep` would keep the pipes open
    assert holder.returncode == {"key deleted": ExitStatus.LOCK_LOST, "slkv killed": -9, "slkv stopped": 143}[cause]


@pytest.mark.parametrize(("ending", "status"), [("true", 0), ("kill $$", 143)])
def test_the_command_can_read_the_terminal_and_the_shell_gets_it_back(settings, ending: str, status: int) -> None:
    script = f"""slkv lock terminal --ttl 60 -- sh -c 'read a; test $a = first && {ending}'
        test $? = {status} && read b && test $b = second"""
    keyboard, terminal = pty.openpty()
    with os.fdopen(keyboard, "wb", buffering=0) as keys, os.fdopen(terminal) as stdin:
        keys.write(b"first\nsecond\n")
        command = ["setsid", "--ctty", "--wait", "sh", "-c", script]
        subprocess.run(command, env=build_environ(**settings), stdin=stdin, timeout=60, check=True)


WORKER = """trap 'sleep 0.3; curl -so /dev/null -w "%{http_code}" $SLKV_URL/v1/kv/$SLKV_LOCK_KEY; exit' TERM INT
    echo $SLKV_LOCK_KEY; while :; do sleep 0.05; done"""
"""Takes a while to end, and then prints 200 if the lock is still held."""


@pytest.mark.parametrize(("cause", "output"), [("stopped", "200"), ("lost", "404")])
def test_a_child_may_finish_its_work_after_its_shell_has_ended(settings, cause: str, output: str) -> None:
    with locking(settings, cause, "--", "sh", "-c", 'sh -c "$0"; :', WORKER) as holder:
        key = holder.stdout.readline().strip()
        if cause == "lost":
            assert run(["del", key], settings) is ExitStatus.OK
        else:
            holder.terminate()
        assert holder.communicate(timeout=30)[0] == output


def test_children_end_with_a_slkv_that_is_killed_while_it_waits_for_them(settings) -> None:
    script = "(trap '' TERM; echo $$; exec sleep 100) & wait"
    with locking(settings, "impatient", "--", "sh", "-c", script) as holder:
        shell = Path("/proc", holder.stdout.readline().strip())
        holder.terminate()
        wait_until(lambda: not shell.exists(), what="the shell's end", timeout_seconds=30)
        holder.kill()
        holder.communicate(timeout=30)  # `sleep` would keep the pipes open


def test_a_user_signal_does_not_end_the_children_of_a_command_that_ends_normally(settings) -> None:
    script = "trap 'exit 0' USR1; (trap '' USR1; exec sh -c 'echo $$; exec sleep 100') & wait"
    with locking(settings, "user", "--", "sh", "-c", script) as holder:
        child = int(holder.stdout.readline())
        holder.send_signal(signal.SIGUSR1)
        holder.wait(timeout=30)
        assert "zombie" not in Path(f"/proc/{child}/status").read_text()
        os.kill(child, signal.SIGKILL)


def test_children_end_under_the_lock_if_a_signal_reaches_the_group_directly(settings) -> None:
    """A terminal sends Ctrl-C in this way. The shell starts a background job with SIGINT ignored."""
    with locking(settings, "direct", "--", "sh", "-c", 'echo $$; sh -c "$0" & wait', WORKER) as holder:
        group = os.getpgid(int(holder.stdout.readline()))
        holder.stdout.readline()
        os.killpg(group, signal.SIGINT)
        try:
            assert (holder.communicate(timeout=30)[0], holder.returncode) == ("200", 130)
        except subprocess.TimeoutExpired:
            os.killpg(group, signal.SIGKILL)
            raise


@pytest.mark.parametrize("words", ["job ls", "job ls -l", "job sort -o file", "job --cron 1h"])
def test_a_command_without_the_two_dashes_gets_a_hint(words: str, capfd) -> None:
    with pytest.raises(SystemExit, match="2"):
        run(["lock", *words.split()], {})
    assert capfd.readouterr().err.count("after `--`: lock NAME -- COMMAND") == 1


@pytest.mark.parametrize("interval", ["5", "0 * * * *", "@daily", "0s"])
def test_an_interval_that_could_be_misread_is_refused(interval: str, capfd) -> None:
    with pytest.raises(SystemExit, match="2"):
        run(["lock", "job", "--cron", interval, "--", "true"], {})
    assert f"--cron: {interval!r} must be" in capfd.readouterr().err


def test_the_recipe_for_cron_runs_a_short_job_once_and_the_other_hosts_are_silent(settings, tmp_path: Path) -> None:
    [crontab] = list_blocks("Run a cron job once", "crontab")
    (tmp_path / "make-report").write_text("#!/bin/sh\necho report; exit 7\n")
    (tmp_path / "make-report").chmod(0o755)
    environ = build_environ(**settings)
    environ["PATH"] += f":{tmp_path}"

    def start() -> subprocess.Popen[bytes]:
        line = crontab.split(maxsplit=5)[5]
        return subprocess.Popen(["sh", "-c", line], env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def finish(host: subprocess.Popen[bytes]) -> tuple[bytes, int]:
        return host.communicate(timeout=60)[0], host.returncode

    assert sorted(map(finish, [start(), start()])) == [(b"", 0), (b"report\n", 7)]
    assert finish(start()) == (b"", 0)


@pytest.mark.parametrize(("minutes_ago", "runs"), [(-5, 0), (25, 0), (35, 1), (59, 1), (None, 1)])
def test_a_start_belongs_to_the_nearest_turn_of_the_schedule(settings, capfd, minutes_ago, runs: int) -> None:
    time = "damaged" if minutes_ago is None else (datetime.now(UTC) - timedelta(minutes=minutes_ago)).isoformat()
    run(["put", "turns/lock-last-run", json.dumps({"time": time, "holder": "other:1"})], settings)
    capfd.readouterr()
    for _ in range(2):
        assert run(["lock", "turns", "--ttl", "60", "--cron", "1h", "--", "echo", "ran"], settings) is ExitStatus.OK
    assert capfd.readouterr() == ("ran\n" * runs, "")


def test_a_cron_job_does_not_hide_that_the_store_is_away(capfd) -> None:
    with refusing_url() as url:
        status = run(["lock", "job", "--cron", "1h", "--timeout", "0.05", "--", "echo", "ran"], {"SLKV_URL": url})
    output, errors = capfd.readouterr()
    assert (status, output, url in errors) == (ExitStatus.UNAVAILABLE, "", True)


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 143), (signal.SIGKILL, -9)])
def test_a_command_that_moves_to_its_own_process_group_ends_too(settings, number: int, status: int) -> None:
    script = "trap 'echo relayed' CONT; sleep 100 & echo ready; while :; do sleep 0.01; done"
    with locking(settings, f"moved{number}", "--", "timeout", "100", "sh", "-c", script) as holder:
        assert holder.stdout.readline() == "ready\n"
        holder.send_signal(signal.SIGCONT)
        assert holder.stdout.readline() == "relayed\n"
        holder.send_signal(number)
        holder.communicate(timeout=30)  # `sleep` would keep the pipes open
    assert holder.returncode == status

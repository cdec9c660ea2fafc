"""`slkv` without the modules and names that only POSIX has, as on Windows."""

import subprocess
import sys

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.cli import build_environ
from tests.support.replica.http import serving_in_a_thread

WITHOUT_POSIX = """
import asyncio, os, select, shlex, signal, sys
for module, names in {
    signal: "SIGHUP SIGPIPE SIGKILL SIGSTOP SIGQUIT SIGCHLD SIGUSR1 SIGUSR2 SIGWINCH SIGTSTP SIGALRM pthread_sigmask",
    os: "O_NOFOLLOW O_NONBLOCK O_DIRECTORY fork register_at_fork killpg getuid geteuid chown fchmod sysconf environb",
    select: "poll",
    asyncio.SelectorEventLoop: "add_signal_handler",
}.items():
    for name in names.split():
        delattr(module, name)
sys.modules.update(dict.fromkeys(["fcntl", "termios", "pwd", "grp", "resource", "uvloop"]))

from sharedlogkv.cli.__main__ import main
for line in sys.argv[1:]:
    is_plugin = line.startswith("kubectl ")
    sys.argv[1:] = shlex.split(line.removeprefix("kubectl "))
    try:
        main(is_plugin=is_plugin)
    except SystemExit as end:
        print(end.code, file=sys.stderr)
"""


@pytest.fixture
def run_lines(tmp_path):
    """Runs command lines in one process. Its errors have a line with the exit status or the last message of each."""
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        environ = build_environ(SLKV_URL=f"127.0.0.1:{service.server.port}")
        yield lambda *lines: subprocess.run(
            [sys.executable, "-c", WITHOUT_POSIX, *lines],
            env=environ,
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
        )


def test_the_plain_commands_work(run_lines):
    lines = (
        "--version",
        "--help",
        "put a one",
        "put a two",
        "history a",
        "undo a --yes",
        "ls",
        "lease grant 60",
        "get a",
    )
    done = run_lines(*lines)
    assert (done.stderr.splitlines().count("0"), done.stdout.endswith("one")) == (len(lines), True), done.stderr


def test_the_other_commands_name_wsl_in_one_line(run_lines):
    lines = ["run --prefix a/ -- true", "lock a -- true", "serve --port 0", "check-kafka", "kubectl status"]
    lines += ["import a --all", "export a --prefix a/", "backup a", "backups a/", "restore a"]
    assert [line.endswith("in WSL") for line in run_lines(*lines).stderr.splitlines()] == [True] * len(lines)

"""Commands that hold a lock name each other, and a command that is killed leaves no processes."""

import signal
import subprocess
import sys
from pathlib import Path

from tests.support.waiting import wait_until
from tools.testbed import layout, processes


def start(code: str, *arguments: str) -> "subprocess.Popen[str]":
    program = f"import sys; from tools.testbed import processes; {code}"
    return subprocess.Popen(
        [sys.executable, "-c", program, *arguments], cwd=layout.REPOSITORY, stdout=subprocess.PIPE, text=True
    )


def test_a_command_that_waits_for_a_lock_names_the_holder(tmp_path: Path) -> None:
    path = tmp_path / "lock"
    with processes.lock(path):
        waiting = start("processes.lock(processes.Path(sys.argv[1])).__enter__()", str(path))
        with waiting:
            assert waiting.stdout
            line = waiting.stdout.readline()
            waiting.kill()
    assert line.startswith("Waiting for `testbed ")
    assert line.endswith(f"` of {layout.REPOSITORY}\n")


def test_a_contained_command_ends_with_the_program_that_runs_it() -> None:
    script = "echo started; exec sleep 86399"
    with start(f"processes.run_contained('sh', '-c', {script!r})") as program:
        assert program.stdout
        assert program.stdout.readline() == "started\n"
        assert sleeps()
        program.send_signal(signal.SIGKILL)
        wait_until(lambda: not sleeps(), what="the command to end", timeout_seconds=10)


def sleeps() -> list[Path]:
    return [path for path in Path("/proc").glob("[0-9]*/cmdline") if read(path) == b"sleep\x0086399\x00"]


def read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:  # the process has ended
        return b""

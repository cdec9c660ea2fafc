"""The demo's terminal shows each command, and stops at the first failure."""

from pathlib import Path

import pytest

from demo.terminal import DemoFailed, Terminal, require_programs


def test_a_command_is_shown_with_its_output(capfd: pytest.CaptureFixture[str]) -> None:
    with Terminal({"GREETING": "hello"}) as terminal:
        assert terminal.run("echo $GREETING") == "hello\n"
    assert capfd.readouterr().out == "$ echo $GREETING\nhello\n"


def test_a_question_of_the_demo_itself_is_not_shown(capfd: pytest.CaptureFixture[str]) -> None:
    with Terminal({}) as terminal:
        assert terminal.run_quietly("echo hidden; echo warning >&2") == "hidden\n"
    assert capfd.readouterr().out == ""


@pytest.mark.parametrize("command", ["echo reason >&2; false", "false | cat"])
def test_a_failure_anywhere_in_a_command_stops_the_demo(command: str) -> None:
    with Terminal({}) as terminal, pytest.raises(DemoFailed, match="exit status 1"):
        terminal.run(command)


def test_a_forward_ends_with_the_terminal(tmp_path: Path) -> None:
    with Terminal({}) as terminal:
        script = f"echo Warning; echo Forwarding from 127.0.0.1:4711; echo $$ > {tmp_path}/pid; exec sleep 60"
        assert terminal.start_port_forward(f"bash -c '{script}'") == 4711
        assert terminal.run_quietly(f"until [ -s {tmp_path}/pid ]; do :; done; kill -0 $(cat {tmp_path}/pid)") == ""
    with Terminal({}) as terminal, pytest.raises(DemoFailed):
        terminal.run_quietly(f"kill -0 $(cat {tmp_path}/pid)")


def test_a_forward_that_ends_at_once_stops_the_demo() -> None:
    with Terminal({}) as terminal, pytest.raises(DemoFailed, match="address already in use"):
        terminal.start_port_forward("echo address already in use")


def test_a_long_step_shows_its_name_and_writes_its_output_to_the_log(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with Terminal({}) as terminal:
        terminal.run_step("Install", ("echo", "details"), log=tmp_path / "log", usual_seconds=1)
    assert capfd.readouterr().out.startswith("Install: done after ")
    assert (tmp_path / "log").read_text() == "details\n"


def test_a_failed_step_names_its_last_line_and_its_log(tmp_path: Path) -> None:
    log = tmp_path / "log"
    with Terminal({}) as terminal, pytest.raises(DemoFailed) as failed:
        terminal.run_step("Install", ("sh", "-c", "echo first; echo reason >&2; exit 3"), log=log, usual_seconds=1)
    assert str(failed.value) == f"Install failed: reason (log: {log})"


def test_a_slow_start_shows_the_state_each_time_and_the_hint_once(tmp_path, monkeypatch, capfd):
    monkeypatch.setattr("demo.terminal.HINT_SECONDS", 0)
    monkeypatch.setattr("demo.terminal.RETRY_SECONDS", 0)
    third_try = f"printf x >> {tmp_path}/tries; grep -q xxx {tmp_path}/tries && true"
    with Terminal({}) as terminal:
        terminal.await_pods(third_try, progress="echo Pending", hint="Add memory.")
    lines = capfd.readouterr().out.splitlines()
    assert (lines.count("Pending"), lines.count("# Add memory.")) == (2, 1)


def test_pods_that_never_start_stop_the_demo(monkeypatch):
    monkeypatch.setattr("demo.terminal.START_SECONDS", 0)
    with Terminal({}) as terminal, pytest.raises(DemoFailed, match="`false` succeeds within 0 s"):
        terminal.await_pods("false", progress="true", hint="Add memory.")


def test_missing_programs_are_named() -> None:
    require_programs("sh")
    with pytest.raises(DemoFailed, match="please install no-such-program and no-such-tool"):
        require_programs("sh", "no-such-program", "no-such-tool")

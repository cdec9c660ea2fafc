"""The stages of `make test` and similar targets: their order, failures, interrupts, and the table of times."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.waiting import wait_until
from tools import pipeline
from tools.pipeline import Stage, TestbedInUse, execute_stage, format_table, groups_of, plan, run


def run_with_failures(stages: list[Stage], *failing: str) -> tuple[list[str], list[str]]:
    """Return the names of the stages that were executed, and each stage's result."""
    executed: list[str] = []

    def execute(stage: Stage) -> int:
        executed.append(stage.name)
        return int(stage.name in failing)

    outcomes = run(stages, execute=execute, clock=lambda: float(len(executed)))
    return executed, [outcome.result for outcome in outcomes]


def stages_of(target: str, *, own_cluster: bool = False, keep: bool = False) -> list[Stage]:
    groups = groups_of(target, arguments=("-x",), own_cluster=own_cluster)
    return plan(groups, image="registry/image:1", own_cluster=own_cluster, keep=keep)


CHECKS = ["venv", "format-check", "lint", "layers", "types", "models", "fuzz-short"]
TESTS = ["unit", "property", "integration"]


def test_the_tests_for_newcomers_need_no_testbed() -> None:
    assert [stage.name for stage in stages_of("test")] == [*CHECKS, *TESTS]


def test_all_tests_run_quickest_first_and_the_testbeds_are_removed() -> None:
    names = [stage.name for stage in stages_of("test-all")]
    start = ["gitops", "promtool", "sslscan", "clear testbed", "testbed-build", "image", "testbed up", "load image"]
    chaos = ["chaos prepare", "clear testbed", "testbed up", "chaos", "testbed down"]
    page = ["broker image", "clear testbed", "testbed up", "load image", "getting_started", "testbed down"]
    assert names == [
        *CHECKS,
        "workflows",
        "compiled",
        *TESTS,
        "recipes",
        *start,
        "system",
        "e2e",
        "testbed down",
        *page,
        "demo",
        "demo-down",
        *chaos,
    ]


def test_a_failure_stops_what_follows_but_for_the_clean_up() -> None:
    executed, results = run_with_failures(stages_of("test-all"), "system")
    assert executed[-2:] == ["system", "testbed down"]
    assert results[-16:] == ["FAILED", "not run", "ok", *["not run"] * 13]


def test_a_testbed_that_was_not_begun_is_not_removed() -> None:
    executed, results = run_with_failures(stages_of("test-all"), "unit")
    assert executed[-1] == "unit"
    assert set(results[executed.index("unit") + 1 :]) == {"not run"}


def test_a_testbed_that_failed_to_come_up_is_removed() -> None:
    executed, _ = run_with_failures(stages_of("e2e"), "testbed up")
    assert executed[-2:] == ["testbed up", "testbed down"]


def test_system_tests_run_inside_the_testbed_with_the_arguments_of_pytest() -> None:
    commands = {stage.name: stage.command for stage in stages_of("e2e")}
    assert commands["e2e"][:4] == ("tools/testbed/testbed", "--name", "test", "sh")
    assert commands["e2e"][-2:] == ("tests/e2e", "-x")


def test_system_tests_alone_need_no_nodes_and_no_image() -> None:
    names = [stage.name for stage in stages_of("system")]
    tools = ["venv", "gitops", "promtool", "sslscan"]
    assert names == [*tools, "clear testbed", "testbed-build", "testbed up", "system", "testbed down"]


def test_on_the_user_s_cluster_no_testbed_is_touched_and_no_broker_is_broken() -> None:
    stages = stages_of("e2e", own_cluster=True)
    assert [stage.name for stage in stages] == ["venv", "e2e"]
    assert stages[-1].command[-3:] == ("-m", "not faults and not secured", "-x")


def test_the_tests_of_other_versions_exist() -> None:
    assert [path for path in pipeline.VERSION_TESTS if not (pipeline.REPOSITORY / path).exists()] == []


def test_a_testbed_that_is_to_be_kept_is_not_removed() -> None:
    assert "testbed down" not in [stage.name for stage in stages_of("test-all", keep=True)]


@pytest.mark.parametrize("target", ["system", "e2e", "test-all", "chaos", "bench"])
@pytest.mark.parametrize("keep", [False, True])
def test_no_test_runs_on_a_testbed_that_an_earlier_run_has_left(target: str, *, keep: bool) -> None:
    commands = [stage.command for stage in stages_of(target, keep=keep)]
    starts = [index for index, command in enumerate(commands) if command[3:4] == ("up",)]
    assert starts
    for start in starts:
        assert (*commands[start][:3], "down") in commands[:start]


def test_a_testbed_that_can_t_be_taken_down_is_not_used() -> None:
    executed, results = run_with_failures(stages_of("system"), "clear testbed")
    assert executed[-1] == "clear testbed"
    assert results[-5:] == ["FAILED", *["not run"] * 4]


def test_a_testbed_is_not_taken_down_while_another_run_works_on_it(tmp_path: Path) -> None:
    for _ in range(2):  # it is free again afterwards
        with pipeline.reserve_testbeds(["test", "chaos"], folder=tmp_path):
            with pipeline.reserve_testbeds(["bench"], folder=tmp_path):
                pass
            with pytest.raises(TestbedInUse, match="another run works on the testbed 'chaos'"):
                pipeline.reserve_testbeds(["demo", "chaos"], folder=tmp_path).__enter__()


def test_benchmarks_are_prepared_outside_and_run_inside_a_testbed_of_their_own() -> None:
    stages = {stage.name: stage.command for stage in stages_of("bench")}
    assert stages["bench prepare"][0] == ".venv/bin/python"
    assert stages["testbed up"][-2:] == ("--brokers", "3")
    assert stages["bench run"][:4] == ("tools/testbed/testbed", "--name", "bench", "sh")
    assert stages["bench run"][-2:] == ("run", "-x")


def test_chaos_has_a_testbed_of_its_own_with_hosts_for_the_replicas_and_its_checker_is_built_outside() -> None:
    stages = {stage.name: stage.command for stage in stages_of("chaos")}
    before = ["venv", "compiled", "chaos prepare", "clear testbed", "testbed-build"]
    assert list(stages) == [*before, "testbed up", "chaos", "testbed down"]
    assert stages["testbed up"][2:] == ("chaos", "up", "--nodes", "0", "--brokers", "3", "--hosts", "4")
    assert stages["chaos"][:4] == ("tools/testbed/testbed", "--name", "chaos", "sh")
    assert stages["chaos"][-2:] == ("run", "-x")


def test_on_the_user_s_cluster_there_is_no_chaos() -> None:
    assert stages_of("chaos", own_cluster=True) == []
    assert stages_of("test-all", own_cluster=True)[-1].name == "e2e"


def test_the_table_shows_each_stage_that_ran_with_its_seconds_and_the_sum() -> None:
    stages = [Stage("first", ("true",)), Stage("second", ("false",)), Stage("third", ("never",))]
    times = iter([0.0, 1.5, 2.0, 4.0])
    outcomes = run(stages, execute=lambda stage: int(stage.name == "second"), clock=lambda: next(times))
    assert [line.split() for line in format_table(outcomes).splitlines()] == [
        ["first", "ok", "1.5", "s"],
        ["second", "FAILED", "2.0", "s"],
        ["total", "3.5", "s"],
    ]


def test_the_failed_tests_are_found_in_the_output_of_pytest(tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text(
        "def test_passes(): pass\n"
        "def test_fails(): print('FAILED in the captured output'); raise OSError('why')\n"
        "def test_lacks_a_fixture(absent): pass\n"
    )
    configuration = ("--config-file", str(pipeline.REPOSITORY / "pyproject.toml"), "--rootdir=.")
    command = [sys.executable, "-m", "pytest", *configuration, "test_a.py"]
    environ = {"PYTEST_PLUGINS": "pytest_asyncio.plugin,pytest_timeout", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False).stdout
    assert pipeline.find_failed_tests(output) == [
        "ERROR test_a.py::test_lacks_a_fixture",
        "FAILED test_a.py::test_fails - OSError: why",
    ]


def test_the_output_of_a_stage_is_shown_and_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(pipeline, "LOGS", tmp_path)
    stage = Stage("some tests", ("sh", "-c", "echo one; echo two >&2; exit 3"))
    assert execute_stage(stage, []) == 3
    assert capfd.readouterr().out == (tmp_path / "some-tests.log").read_text() == "one\ntwo\n"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_stage_ends_before_its_clean_up_begins(tmp_path: Path, number: signal.Signals) -> None:
    traps = tmp_path / "traps.sh"
    traps.write_text("trap 'echo caught; exit 1' INT; echo waiting; while :; do sleep 0.05; done")
    program = f"""if True:
        import time
        from pathlib import Path
        from tools import pipeline
        pipeline.LOGS = Path({str(tmp_path)!r})
        signals = pipeline.collect_signals()
        begun = pipeline.Stage("begun", ("sh", {str(traps)!r}))
        clean = pipeline.Stage("clean", ("echo", "cleaned"), cleans_up=begun.command)
        outcomes = pipeline.run(
            [begun, clean], execute=lambda stage: pipeline.execute_stage(stage, signals), clock=time.monotonic
        )
        for outcome in outcomes:
            print(outcome.stage.name, outcome.result)
    """
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True) as process:
        log = tmp_path / "begun.log"
        wait_until(lambda: log.exists() and "waiting" in log.read_text(), what="the stage", timeout_seconds=30)
        process.send_signal(number)
        output, _ = process.communicate(timeout=30)
    assert output.splitlines()[-2:] == ["begun interrupted", "clean ok"]
    assert log.read_text() == "waiting\ncaught\n"

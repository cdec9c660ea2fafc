"""The stages of `make test` and similar targets: their order, failures, interrupts, and the table of times."""

import json
import signal
import subprocess
import sys
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.waiting import wait_until
from tools.pipeline import stages, targets
from tools.pipeline.long_targets import list_long_stages
from tools.pipeline.report import find_failed_tests, format_table
from tools.pipeline.runner import INTERRUPTED, execute_stage, run
from tools.pipeline.stages import Options, SideBySide, Stage, list_stages
from tools.pipeline.targets import OWN_CLUSTER_TARGETS, TARGETS
from tools.project import REPOSITORY
from tools.testbed_reservation import TestbedInUse, reserve_testbeds

OPTIONS = Options(("-x",), "registry/image:1", keep=False)
LONG = {f"long {stage.name}": [*stage.builds, *stage.tests] for stage in list_long_stages(OPTIONS)}


def plan(target, *, table=TARGETS, keep=False):
    if target == "test-long":
        return [part for pipeline in LONG.values() for part in pipeline]
    return LONG.get(target) or table[target](replace(OPTIONS, keep=keep))


def commands_of(pipeline):
    return {stage.name: stage.command for stage in list_stages(pipeline)}


def run_with_failure(pipeline, failing, *, status=1, keep_going=False):
    """Return the result of each stage that ran, by name."""

    def execute(stage, *, is_alone):
        return status if stage.name == failing else 0

    outcomes = run(pipeline, execute=execute, clock=lambda: 0.0, keep_going=keep_going)
    return {outcome.stage.name: outcome.result for outcome in outcomes if outcome.result != "not run"}


def test_the_tests_for_newcomers_need_no_testbed_and_no_compiler():
    assert {stage.testbed for stage in list_stages(plan("test"))} == {None}
    assert {*commands_of(plan("test"))} == {"venv", "format-check", "lint", "layers", "unit", "Kafka", "store on Kafka"}


def select_source_tests(table):
    """Return pytest's arguments in each stage of `test` and `test-rest` that tests the sources on the usual Python."""
    commands = commands_of([*plan("test"), *plan("test-rest", table=table)]).values()
    start = f"env UNCOMPILED=1 {stages.PYTHON} -m pytest"
    return sorted(command[command.index("pytest") + 1 :] for command in commands if start in " ".join(command))


@pytest.mark.timeout(600)
def test_the_two_targets_run_each_quick_test_of_the_sources_exactly_once(tmp_path):
    # Pytest selects from files with the real names. Importing the real tests would take half a minute.
    expected = []
    for suite in ("unit", "property", "integration", "simulation"):
        for path in REPOSITORY.glob(f"tests/{suite}/**/test_*.py"):
            name = path.relative_to(REPOSITORY)
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text("import pytest\ndef test_a(): ...\n@pytest.mark.slow\ndef test_b(): ...")
            expected.append(f"{name}::test_a")
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = slow\naddopts = --import-mode=importlib --assert=plain")
    environ = {
        "PYTEST_PLUGINS": "xdist.plugin,pytest_timeout",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": str(REPOSITORY),
    }
    selected = []
    for arguments in select_source_tests(TARGETS):
        command = [sys.executable, "-m", "pytest", *arguments, "--collect-only", "--verbosity=-1"]
        output = subprocess.check_output(command, cwd=tmp_path, env=environ, text=True)
        selected += [line for line in output.splitlines() if "::" in line]
    assert sorted(selected) == sorted(expected)
    assert select_source_tests(OWN_CLUSTER_TARGETS) == select_source_tests(TARGETS)


@pytest.mark.parametrize("table", [TARGETS, OWN_CLUSTER_TARGETS])
def test_the_rest_repeats_no_stage_and_has_the_other_checks(table):
    rest = plan("test-rest", table=table)
    assert commands_of(rest).keys() & commands_of(plan("test")).keys() == {"venv"}
    assert {"types", "fuzz-short", "simulator"} <= commands_of(rest).keys()
    assert "simulator" not in run_with_failure(rest, "checkers")


def test_each_model_is_checked():
    assert commands_of(plan("long models"))["largest model"][-3:] == ("tests.models", "only", "Completeness")
    assert commands_of(plan("test-rest"))["models"][-3:] == ("tests.models", "except", "Completeness")


def test_the_nightly_matrix_has_each_long_stage_and_needs_no_installed_package():
    output = subprocess.check_output([sys.executable, "-S", "-m", "tools.pipeline", "test-long-stages"], cwd=REPOSITORY)
    assert [f"long {name}" for name in json.loads(output)] == list(LONG)


def test_each_suite_is_in_a_target_of_the_pipeline():
    commands = [command for name in ("test", "test-rest", "test-long") for command in commands_of(plan(name)).values()]
    makefile = (REPOSITORY / "Makefile").read_text()
    made = [
        makefile.partition(f"\n{command[-1]}:")[2].partition("\n\n")[0] for command in commands if "make" in command
    ]
    text = " ".join([*made, *map(" ".join, commands)])
    suites = {path.relative_to(REPOSITORY).parts[1] for path in REPOSITORY.glob("tests/*/**/test_*.py")}
    assert {suite for suite in suites if f"tests/{suite}" not in text} == set()


def test_the_long_tests_have_what_the_rest_leaves_out():
    rest, long = commands_of(plan("test-rest")), commands_of(plan("test-long"))
    suites = {"e2e": "e2e slow", "system": "system slow", "etcd clients": "etcd slow", "chaos": "chaos slow"}
    for quick, slow in suites.items():
        assert rest[quick][-2].startswith("not slow")
        assert long[slow][-2].startswith("slow")
    assert long["simulation slow"][-4:-1] == ("tests/simulation", "-m", "slow")
    for path in REPOSITORY.glob("tests/control_plane/test_*.py"):
        is_named = any(str(path.relative_to(REPOSITORY)) in command for command in long.values())
        assert is_named == ("mark.slow" in path.read_text()), path


@pytest.mark.parametrize("table", [TARGETS, OWN_CLUSTER_TARGETS])
@pytest.mark.parametrize("target", ["test-rest", "e2e"])
def test_etcdctl_is_built_before_the_end_to_end_tests(table, target):
    assert "e2e" in commands_of(plan(target, table=table))
    results = run_with_failure(plan(target, table=table), "etcdctl")
    assert (results["etcdctl"], results.get("e2e")) == ("FAILED", None)


def test_the_rest_tests_the_upgrade_from_the_newest_release_and_the_long_run_from_all():
    rest, long = commands_of(plan("test-rest")), commands_of(plan("long upgrade"))
    assert long == commands_of(plan("test-upgrade"))
    for name in ("upgrade processes", "upgrade cluster"):
        assert rest[name] == (*long[name][:-1], "-m", "not slow", "-x")
    assert rest["release image"] == (*long["release images"], "--newest")


@pytest.mark.parametrize("target", [*TARGETS, *LONG])
def test_an_image_is_built_from_the_compiled_replica_before_it_is_loaded(target):
    ended = set()

    def execute(stage, *, is_alone):
        if "--image" in stage.command:
            assert "compiled" in ended
        if stage.testbed and stage.command[3] == "load":
            assert "testbed and image" in ended
        ended.add(stage.name)
        return 0

    assert {outcome.result for outcome in run(plan(target), execute=execute, clock=lambda: 0.0)} == {"ok"}


@pytest.mark.parametrize("target", [*TARGETS, *LONG])
def test_stages_have_names_of_their_own_and_each_testbed_is_cleared_started_and_removed(target):
    found = list(list_stages(plan(target)))
    assert len({stage.name for stage in found}) == len(found)
    for testbed in {stage.testbed for stage in found} - {None}:
        actions = [stage.command[3] for stage in found if stage.testbed == testbed]
        assert (actions[:2], actions[-1]) == (["down", "up"], "down")


def test_suites_side_by_side_share_no_testbed_and_tests_with_short_deadlines_run_alone():
    pipeline = plan("test-rest")
    for part in (part for part in pipeline if isinstance(part, SideBySide)):
        testbeds = [name for lane in part.lanes for name in {stage.testbed for stage in lane} - {None}]
        assert len(testbeds) == len(set(testbeds))
    alone = {part.name for part in pipeline if isinstance(part, Stage)}
    assert {"etcd kubernetes", "system exclusive", "control plane"} <= alone
    [[chaos_lane]] = [part.lanes for part in pipeline if "chaos" in commands_of([part])]
    assert {stage.testbed for stage in chaos_lane} == {"chaos"}


def test_only_the_compiler_runs_beside_the_integration_tests_and_with_a_low_priority():
    [part] = [part for part in plan("test-rest") if "integration" in commands_of([part])]
    ends = {lane[-1].name: lane[-1] for lane in part.lanes}
    assert set(ends.pop("integration").after) == ends.keys()
    assert [stage.name for stage in part.background] == ["compiled"]


def test_lanes_run_at_the_same_time():
    both_started = threading.Barrier(2, timeout=30)

    def execute(stage, *, is_alone):
        assert not is_alone
        both_started.wait()
        return 0

    lanes = SideBySide([[Stage("a", (), 1)], [Stage("b", (), 1)]])
    assert [outcome.result for outcome in run([lanes], execute=execute, clock=lambda: 0.0)] == ["ok", "ok"]


def test_the_background_runs_with_a_low_priority_and_a_stage_can_wait_for_it():
    first_ended, ran = threading.Event(), []

    def execute(stage, *, is_alone):
        if stage.name == "build":
            assert first_ended.wait(30)
        ran.append((stage.command, is_alone))
        first_ended.set()
        return 0

    lane = [Stage("first", ("first",), 1), Stage("second", ("second",), 1, after=("build",))]
    run([SideBySide([lane], background=[Stage("build", ("build",), 1)])], execute=execute, clock=lambda: 0.0)
    assert ran == [(("first",), True), (("nice", "-n", "15", "build"), False), (("second",), True)]


def test_a_stage_does_not_start_if_the_build_that_it_waits_for_fails():
    assert "empty up" not in run_with_failure(plan("test-rest"), "broker image")


def test_a_program_that_can_t_be_started_leaves_no_lane_waiting():
    def execute(stage, *, is_alone):
        raise FileNotFoundError(stage.name)

    lanes = SideBySide([[Stage("test", (), 1, after=("second",))], [Stage("first", (), 1), Stage("second", (), 1)]])
    with pytest.raises(FileNotFoundError, match="first"):
        run([lanes], execute=execute, clock=lambda: 0.0)


def test_a_run_that_is_to_keep_going_stops_only_at_an_interrupt():
    pipeline = plan("test-rest")
    assert list(run_with_failure(pipeline, "system", keep_going=True)) == list(commands_of(pipeline))
    assert "chaos" not in run_with_failure(pipeline, "system", status=INTERRUPTED, keep_going=True)


def test_a_failure_stops_what_follows_but_for_the_clean_up():
    results = run_with_failure(plan("test-rest"), "system")
    assert (results["system"], results["system down"]) == ("FAILED", "ok")
    assert ("test up" in results) == ("test down" in results)
    assert not {"system exclusive", "control plane", "chaos down"} & results.keys()


def test_after_a_failure_no_stage_starts_in_another_lane():
    lanes = SideBySide([[Stage("failing", (), 1)], [Stage("waiting", (), 1, after=("failing",)), Stage("next", (), 1)]])
    assert run_with_failure([lanes], "failing") == {"failing": "FAILED"}


def test_a_testbed_that_failed_to_come_up_is_removed():
    assert list(run_with_failure(plan("e2e"), "test up"))[-2:] == ["test up", "test down"]


def test_a_testbed_that_can_t_be_taken_down_is_not_used():
    assert list(run_with_failure(plan("system"), "system clear"))[-1] == "system clear"


def test_a_testbed_that_is_to_be_kept_is_not_removed():
    assert list(commands_of(plan("e2e", keep=True)))[-1] == "e2e"


def test_end_to_end_tests_run_inside_the_testbed_with_the_arguments_of_pytest():
    command = commands_of(plan("e2e"))["e2e"]
    assert (command[:4], command[-2:]) == (("tools/testbed/testbed", "--name", "test", "sh"), ("tests/e2e", "-x"))


def test_system_tests_alone_need_no_image():
    assert not [command for command in commands_of(plan("system")).values() if {"--image", "load"} & {*command}]


@pytest.mark.parametrize(
    ("target", "outside", "inside"), [("bench", "prepare", "bench run"), ("chaos", "programs", "all nemeses")]
)
def test_programs_are_built_outside_and_run_inside_a_testbed_with_three_brokers(target, outside, inside):
    commands = commands_of(plan(target))
    assert commands[f"{target} {outside}"][0] == ".venv/bin/python"
    assert "--brokers 3" in " ".join(commands[f"{target} up"])
    assert (commands[inside][:4], commands[inside][-1]) == (("tools/testbed/testbed", "--name", target, "sh"), "-x")


def test_on_the_user_s_cluster_no_testbed_is_touched_and_no_broker_is_broken():
    assert "chaos" not in OWN_CLUSTER_TARGETS
    for target in OWN_CLUSTER_TARGETS:
        assert {stage.testbed for stage in list_stages(plan(target, table=OWN_CLUSTER_TARGETS))} == {None}
    command = commands_of(plan("e2e", table=OWN_CLUSTER_TARGETS))["e2e"]
    assert command[-3:] == ("-m", "not faults and not secured", "-x")


def test_the_selected_tests_exist():
    assert [
        path for path in (*targets.VERSION_TESTS, *targets.COMPILED_TESTS) if not (REPOSITORY / path).exists()
    ] == []


def test_a_testbed_is_not_taken_down_while_another_run_works_on_it(tmp_path: Path) -> None:
    for _ in range(2):  # it is free again afterwards
        with reserve_testbeds(["test", "chaos"], folder=tmp_path):
            with reserve_testbeds(["bench"], folder=tmp_path):
                pass
            with pytest.raises(TestbedInUse, match="another run works on the testbed 'chaos'"):
                reserve_testbeds(["demo", "chaos"], folder=tmp_path).__enter__()


def test_the_table_shows_each_stage_that_ran_and_names_a_stage_over_its_budget():
    pipeline = [Stage("first", (), 1), Stage("second", (), 5), Stage("third", (), 5)]
    times = iter([0.0, 3.0, 3.0, 5.0])
    outcomes = run(pipeline, execute=lambda stage, is_alone: int(stage.name == "second"), clock=lambda: next(times))
    assert [
        " ".join(line.split()) for line in format_table(outcomes, total_seconds=5, with_budgets=True).splitlines()
    ] == [
        "stage result start seconds budget",
        "first ok 0 3.0 1",
        "second FAILED 3 2.0 5",
        "total 5.0",
        "OVER BUDGET: first took 3 s, and its budget is 1 s",
    ]


def test_the_failed_tests_are_found_in_the_output_of_pytest(tmp_path: Path) -> None:
    (tmp_path / "test_a.py").write_text(
        "def test_passes(): pass\n"
        "def test_fails(): print('FAILED in the captured output'); raise OSError('why')\n"
        "def test_lacks_a_fixture(absent): pass\n"
    )
    configuration = ("--config-file", str(REPOSITORY / "pyproject.toml"), "--rootdir=.")
    command = [sys.executable, "-m", "pytest", *configuration, "test_a.py"]
    environ = {"PYTEST_PLUGINS": "pytest_asyncio.plugin,pytest_timeout", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, check=False).stdout
    assert find_failed_tests(output) == [
        "ERROR test_a.py::test_lacks_a_fixture",
        "FAILED test_a.py::test_fails - OSError: why",
    ]


@pytest.mark.parametrize("is_alone", [True, False])
def test_the_output_of_a_stage_is_shown_and_kept(tmp_path, monkeypatch, capfd, is_alone):
    monkeypatch.setattr(stages, "LOGS", tmp_path)
    stage = Stage("some tests", ("sh", "-c", "echo one; echo two >&2; exit 3"), 1)
    assert execute_stage(stage, is_alone=is_alone, signals=[]) == 3
    assert capfd.readouterr().out == (tmp_path / "some-tests.log").read_text() == "one\ntwo\n"


def test_after_a_signal_between_two_stages_only_a_clean_up_starts(tmp_path, monkeypatch):
    monkeypatch.setattr(stages, "LOGS", tmp_path)
    stage = Stage("next", ("echo", "ran"), 1)
    assert execute_stage(stage, is_alone=True, signals=[signal.SIGINT]) == INTERRUPTED
    assert stage.log.read_text() == ""
    assert execute_stage(replace(stage, cleans_up="up"), is_alone=True, signals=[signal.SIGINT]) == 0


def start_waiting_pipeline(folder):
    """Return a process whose first stage waits for SIGINT. Its second stage cleans up."""
    traps = folder / "traps.sh"
    traps.write_text("trap 'echo caught; exit 1' INT; echo waiting; while :; do sleep 0.05; done")
    program = f"""if True:
        import functools, signal, time
        from pathlib import Path
        from tools.pipeline import runner, stages
        signal.signal(signal.SIGHUP, signal.SIG_DFL)  # pytest may run under nohup
        stages.LOGS = Path({str(folder)!r})
        execute = functools.partial(runner.execute_stage, signals=runner.collect_signals())
        begun = stages.Stage("begun", ("sh", {str(traps)!r}), 1)
        clean = stages.Stage("clean", ("echo", "cleaned"), 1, cleans_up="begun")
        outcomes = runner.run([stages.SideBySide([[begun]]), clean], execute=execute, clock=time.monotonic)
        for outcome in outcomes:
            print(outcome.stage.name, outcome.result)
    """
    process = subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True)
    log = folder / "begun.log"
    wait_until(lambda: log.exists() and "waiting" in log.read_text(), what="the stage", timeout_seconds=30)
    return process


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_an_interrupted_stage_ends_before_its_clean_up_begins(tmp_path: Path, number: signal.Signals) -> None:
    with start_waiting_pipeline(tmp_path) as process:
        process.send_signal(number)
        output, _ = process.communicate(timeout=30)
    assert output.splitlines()[-2:] == ["begun interrupted", "clean ok"]
    assert (tmp_path / "begun.log").read_text() == "waiting\ncaught\n"


def test_the_clean_up_runs_although_nobody_reads_the_output(tmp_path):
    with start_waiting_pipeline(tmp_path) as process:
        process.stdout.close()
        process.send_signal(signal.SIGINT)
    assert (tmp_path / "clean.log").read_text() == "cleaned\n"
    assert process.returncode == 0, "printing to the closed pipe must not fail the pipeline"

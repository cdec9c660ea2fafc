"""The end of the output of `make test`, with the real pipeline and pytest on a few small tests."""

import os
import re
import subprocess
import sys

import pytest

from tools.project import REPOSITORY

PIPELINE = """
import os, sys
from tools.pipeline import __main__, counts, stages, targets
os.environ["PIPELINE_PID"] = str(os.getpid())
pytest = (sys.executable, "-m", "pytest", *counts.PYTEST_OPTIONS)
targets.TARGETS["test"] = lambda options: [
    stages.Stage(name, (*pytest, f"test_{name}.py", *options.arguments), 0) for name in ("first", "second")
]
sys.exit(__main__.main())
"""
PASSING = "import os, signal, time, pytest\ndef test_a(): print('99 passed in 1.0s')\n"
BAD_TEARDOWN = "@pytest.fixture\ndef bad():\n yield\n raise OSError\ndef test_b(bad): ...\ndef test_c(bad): assert 0"
INTERRUPT = "def test_b(): os.kill(int(os.environ['PIPELINE_PID']), signal.SIGINT); time.sleep(100)"
CRASH = "def test_b(): os._exit(1)"


def run_pipeline(folder, tests, **variables):
    (folder / "test_first.py").write_text(PASSING + tests)
    (folder / "test_second.py").write_text(PASSING)
    environ = {"PATH": os.defpath, "PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
    command = [sys.executable, "-c", PIPELINE, "test"]
    return subprocess.run(
        command, cwd=folder, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )


@pytest.mark.parametrize(
    ("tests", "variables", "line"),
    [
        ("def test_b(): pytest.skip()", {}, "OK: 2 tests passed, 1 skipped."),
        (BAD_TEARDOWN, {"KEEP_GOING": "1"}, "FAILED in first: 2 tests passed, 2 failed."),
        ("import absent", {}, "FAILED in first: 0 tests passed, 1 failed. Not run: second."),
        (INTERRUPT, {}, "INTERRUPTED in first: 1 test passed. Not run: second."),
        (CRASH, {}, "FAILED in first: 1 test passed. Not run: second."),
        (CRASH, {"ARGS": "-p xdist.plugin -n 1"}, "FAILED in first: 1 test passed, 1 failed. Not run: second."),
    ],
    ids=["skip", "teardown", "import", "interrupt", "crash", "crash of a worker"],
)
def test_the_last_line_counts_each_finished_test_once(tmp_path, tests, variables, line):
    done = run_pipeline(tmp_path, tests, **variables)
    assert re.sub(r" in \d+ min \d+ s", "", done.stdout.splitlines()[-1]) == line
    assert (done.returncode == 0) == line.startswith("OK")
    assert "budget" not in done.stdout.lower()


def test_ci_shows_the_budgets(tmp_path):
    assert "OVER BUDGET: first took" in run_pipeline(tmp_path, "", CI="true").stdout

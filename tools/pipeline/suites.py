"""The stages of the suites that several targets run."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from tools.pipeline.stages import PYTHON, Options, Stage, python
from tools.project import NEWEST_VENV, REPOSITORY

LARGEST_MODEL: Final = "Completeness"
"""`make test-long` checks this TLA+ model, and `make test-rest` the others."""


def compiled(stage: Stage) -> Stage:
    """Return the stage with the compiled replica in the process of the tests."""
    return replace(stage, command=("env", f"PYTHONPATH={REPOSITORY}/build/compiled", *stage.command))


def uncompiled(stage: Stage) -> Stage:
    """Return the stage on the sources that `pip install` gives to users, even if `build/compiled` exists."""
    return replace(stage, command=("env", "UNCOMPILED=1", *stage.command))


def with_broker(stage: Stage) -> Stage:
    """Return the stage with a Kafka broker of its own."""
    return replace(stage, command=(PYTHON, "-m", "tests.support.log.kafka_broker", *stage.command))


def list_all_upgrade_tests(options: Options) -> list[Stage]:
    """Return the stages that test the upgrade from each release."""
    processes = options.pytest("upgrade processes", 300, "tests/upgrade/processes", "-n", "2")
    cluster = options.pytest("upgrade cluster", 900, "tests/upgrade/cluster")
    return [with_broker(processes), *options.testbed("upgrade", nodes=1).around(cluster)]


def list_chaos_stages(options: Options, stage: Stage) -> list[Stage]:
    """Return the stages that run `stage` on the testbed of a chaos run."""
    return options.testbed("chaos", brokers=3, hosts=4).around(stage)


def run_all_nemeses(arguments: Sequence[str]) -> Stage:
    """Return a run of all nemeses for half an hour, or for the duration in `arguments`."""
    return python("all nemeses", 2700, "tests.chaos", "run", "--seconds", "1800", *arguments)


def on_newest_python(stage: Stage) -> Stage:
    """Return a stage of pytest that tests the sources in the environment of `builds.NEWEST_VENV`."""
    return uncompiled(replace(stage, command=(f"{NEWEST_VENV}/bin/python", *stage.command[1:])))

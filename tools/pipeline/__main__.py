"""Run the stages of one target: `python3 -m tools.pipeline TARGET`.

Each stage also writes its output to `build/log/STAGE.log`, and the table of stages goes to `build/log/TARGET.txt`.
The table has budgets only if `CI` is set. The target `test-long-stages` prints the matrix of the nightly workflow.
"""

import json
import os
import shlex
import sys
import time
from collections import Counter
from collections.abc import Callable
from functools import partial

from tools.environment import EnvironmentIncomplete, has_own_cluster
from tools.pipeline import long_run
from tools.pipeline.counts import count_tests
from tools.pipeline.long_targets import list_long_stages
from tools.pipeline.report import describe_failures, format_closing_line, format_table
from tools.pipeline.runner import Outcome, collect_signals, execute_stage, run
from tools.pipeline.stages import LOGS, Options, Pipeline, list_stages
from tools.pipeline.targets import OWN_CLUSTER_TARGETS, TARGETS
from tools.project import DEFAULT_IMAGE
from tools.testbed_reservation import TestbedInUse, reserve_testbeds


def main() -> int:
    """Run the target that the command line names, and return the exit status."""
    target, environ = sys.argv[1], os.environ
    options = Options(shlex.split(environ.get("ARGS", "")), environ.get("IMAGE") or DEFAULT_IMAGE, _is_on("KEEP"))
    if target == "test-long-status":
        print(long_run.Results().format_table(list_long_stages(options)))
        return 0
    if target == "test-long-stages":
        print(json.dumps([stage.name for stage in list_long_stages(options)]))
        return 0
    begin = time.monotonic()
    execute = partial(execute_stage, signals=collect_signals())

    def run_pipeline(pipeline: Pipeline) -> list[Outcome]:
        return run(pipeline, execute=execute, clock=lambda: time.monotonic() - begin, keep_going=_is_on("KEEP_GOING"))

    counts: Counter[str] = Counter()
    try:
        is_own_cluster = target not in ("test", "test-etcd") and has_own_cluster(environ)
        if is_own_cluster and target not in OWN_CLUSTER_TARGETS:
            print(f"{target} runs on a testbed of its own, not on your cluster", file=sys.stderr)
            return 2
        if target == "test-long":
            outcomes = _run_long(environ.get("STAGES", ""), options, run_pipeline)
        else:
            pipeline = (OWN_CLUSTER_TARGETS if is_own_cluster else TARGETS)[target](options)
            with reserve_testbeds(_list_testbeds(pipeline)), count_tests(counts):
                outcomes = run_pipeline(pipeline)
    except (EnvironmentIncomplete, TestbedInUse, long_run.UnknownStage) as error:
        print(error, file=sys.stderr)
        return 2
    total_seconds = time.monotonic() - begin
    table = format_table(outcomes, total_seconds=total_seconds, with_budgets=_is_on("CI"))
    LOGS.mkdir(parents=True, exist_ok=True)
    (LOGS / f"{target}.txt").write_text(f"{table}\n")
    print(f"\n{table}", flush=True)
    if target == "test-long":
        print(f"\n{long_run.Results().format_table(list_long_stages(options))}", flush=True)
    failures = list(describe_failures(target, outcomes))
    for line in failures:
        print(line, file=sys.stderr)
    if target == "test":
        print(f"\n{format_closing_line(outcomes, counts, total_seconds=total_seconds)}", flush=True)
    return 1 if failures else 0


def _run_long(selection: str, options: Options, run_pipeline: Callable[[Pipeline], list[Outcome]]) -> list[Outcome]:
    results = long_run.Results()
    chosen = long_run.select(list_long_stages(options), selection, results)
    if options.arguments:
        print("The results are not saved: with ARGS, pytest may leave tests out.", flush=True)
    # Reserve the testbeds at the start, so that one in use does not end the run after hours.
    with reserve_testbeds(_list_testbeds([step for stage in chosen for step in stage.tests])):
        return long_run.run_stages(chosen, run_pipeline, results=None if options.arguments else results)


def _list_testbeds(pipeline: Pipeline) -> set[str]:
    return {stage.testbed for stage in list_stages(pipeline) if stage.testbed}


def _is_on(variable: str) -> bool:
    return os.environ.get(variable, "") not in ("", "0", "false")


if __name__ == "__main__":
    sys.exit(main())

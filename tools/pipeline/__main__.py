"""Run the stages of one target: `python3 -m tools.pipeline TARGET`. Each stage also writes to a file in `build/log`."""

import os
import shlex
import sys
import time
from functools import partial

from tools.environment import EnvironmentIncomplete, has_own_cluster
from tools.pipeline.report import describe_failures, format_table
from tools.pipeline.runner import collect_signals, execute_stage, run
from tools.pipeline.stages import list_stages
from tools.pipeline.targets import OWN_CLUSTER_TARGETS, TARGETS, Options
from tools.project import DEFAULT_IMAGE
from tools.testbed_reservation import TestbedInUse, reserve_testbeds


def main() -> int:
    """Run the target that the command line names, and return the exit status."""
    target, environ = sys.argv[1], os.environ
    options = Options(
        shlex.split(environ.get("ARGS", "")), environ.get("IMAGE") or DEFAULT_IMAGE, bool(environ.get("KEEP"))
    )
    begin = time.monotonic()
    try:
        needs_cluster = target not in ("test", "test-etcd")
        targets = OWN_CLUSTER_TARGETS if needs_cluster and has_own_cluster(environ) else TARGETS
        if target not in targets:
            print(f"{target} runs on a testbed of its own, not on your cluster", file=sys.stderr)
            return 2
        pipeline = targets[target](options)
        with reserve_testbeds({stage.testbed for stage in list_stages(pipeline) if stage.testbed}):
            outcomes = run(pipeline, execute=partial(execute_stage, signals=collect_signals()), clock=time.monotonic)
    except (EnvironmentIncomplete, TestbedInUse) as error:
        print(error, file=sys.stderr)
        return 2
    print(f"\n{format_table(outcomes, total_seconds=time.monotonic() - begin)}", flush=True)
    failures = list(describe_failures(target, outcomes))
    print(*failures, sep="\n", file=sys.stderr)
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())

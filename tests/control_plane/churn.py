"""Load on the testbed's API server that checks its own writes (go/load/churn.go)."""

import json
import re
import subprocess
import tempfile
import uuid
from contextlib import contextmanager
from pathlib import Path

from tests.control_plane import programs
from tests.support.waiting import wait_until


class Churn:
    """The running load. It adds a line to the file `output` for every 50 acknowledged writes."""

    def __init__(self, output):
        self._output = output

    def read_lines(self):
        return self._output.read_text().splitlines()

    def count_failed_writes(self):
        return int(self.read_lines()[-1].split()[-2])

    def await_writes(self):
        """Return after at least 50 further writes."""
        goal = len(self.read_lines()) + 2
        wait_until(lambda: len(self.read_lines()) >= goal, what="further writes", timeout_seconds=120)


@contextmanager
def churning(cluster, *, writes_per_second):
    """Yield a `Churn`. Afterwards, check that no write was lost, and that no watch cache had to list again."""
    command = [programs.LOAD, f"-namespace=churn-{uuid.uuid4().hex[:8]}", f"-rate={writes_per_second}", "churn"]
    with (
        tempfile.NamedTemporaryFile() as output,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output) as load,
    ):
        try:
            churn = Churn(Path(output.name))
            churn.await_writes()
            lists_before = _count_cache_lists(cluster)
            yield churn
            churn.await_writes()
            load.communicate(timeout=600)
            assert load.returncode == 0, "the load has failed"
            result = json.loads(churn.read_lines()[-1])
        finally:
            load.kill()
    print(result)
    assert (result["lost"], result["informerEqualsList"]) == ([], True), result
    # The cache of a custom resource begins with its first use.
    again = [name for name, count in _count_cache_lists(cluster).items() if count > lists_before.get(name, 1)]
    assert not again, f"these caches have listed again: {again}"


def _count_cache_lists(cluster):
    """Return how often the watch cache of each resource has listed its objects."""
    metrics = cluster.kubectl("get", "--raw", "/metrics")
    counts = re.findall(r"^apiserver_watch_cache_initializations_total\{(.+)\} (\d+)$", metrics, re.MULTILINE)
    assert counts, "the API server lacks the metric"
    return {labels: int(count) for labels, count in counts}

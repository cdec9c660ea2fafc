"""clientv3's source of endpoints for gRPC keeps its watch, while other keys push it out of the history."""

import pytest

from tests.etcd.support import programs, suites
from tests.etcd.support.cluster import running_cluster
from tests.support.server_process import ENVIRONMENT
from tools.commands import run


@pytest.mark.slow
def test_the_watch_of_a_quiet_service_resumes(tmp_path):
    program = programs.require(programs.program_of(suites.RESOLVER))
    with running_cluster(tmp_path, variables={"SLKV_REPLICA_HISTORY_BYTES": "1Mi"}) as cluster:
        output = run(str(program), "-test.v", "-test.timeout=120s", environ={**ENVIRONMENT, "ETCD_URL": cluster.url})
    assert output.count("--- PASS") == suites.RESOLVER.passes

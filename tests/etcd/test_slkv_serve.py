"""The store of `slkv serve` answers the etcdctl command that it prints."""

import pytest

from tests.etcd.support import programs
from tests.support.replica.cli import build_environ, run_in_one_shell
from tests.support.replica.serve import serving


@pytest.mark.parametrize("variables", [{}, {"ETCDCTL_ENDPOINTS": "127.0.0.1:1"}])
def test_the_printed_etcdctl_command_reads_what_slkv_has_written(tmp_path, variables):
    environ = build_environ(**variables)
    environ["PATH"] = f"{programs.require(programs.ETCDCTL).parent}:{environ['PATH']}"
    with serving(tmp_path, "--log=memory:", **variables) as (process, _):
        commands = [process.stdout.readline().partition(": ")[2] for _ in range(2)]
        assert run_in_one_shell(commands, environ)[1] == "greeting\nhello\n"

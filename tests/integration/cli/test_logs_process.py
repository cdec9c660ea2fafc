"""`kubectl slkv logs --follow` ends at once, and ends its kubectl. A script stands in for kubectl."""

import json
import signal
import subprocess
from pathlib import Path

import pytest

from tests.support.replica.cli import build_environ

CONTAINER = {"name": "replica", "restartCount": 0, "state": {"running": {}}}
PODS = {"items": [{"metadata": {"name": "shop-a"}, "status": {"containerStatuses": [CONTAINER]}}]}
KUBECTL = f"""#!/bin/sh
case "$*" in
  *--follow=true) seq -f "2026-03-01T12:00:00Z %g $$" "$COUNT"; exec sleep 600;;
  *--follow=false) ;;
  *--selector*) echo '{json.dumps(PODS)}';;
  *) echo '{json.dumps({"metadata": {"name": "shop", "namespace": "a"}})}';;
esac
"""


@pytest.mark.parametrize(("number", "lines"), [(signal.SIGPIPE, 1), (signal.SIGTERM, 3_000)])
def test_a_closed_quiet_pipe_or_a_signal_at_a_full_pipe_leaves_no_kubectl(tmp_path, number, lines):
    (tmp_path / "kubectl").write_text(KUBECTL)
    (tmp_path / "kubectl").chmod(0o755)
    environ = build_environ(COUNT=str(lines))
    environ["PATH"] = f"{tmp_path}:{environ['PATH']}"
    words = ["kubectl-slkv", "logs", "shop", "-f"]
    with subprocess.Popen(words, env=environ, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        kubectl = Path("/proc", process.stdout.readline().split()[-1])
        assert kubectl.exists()
        if number == signal.SIGPIPE:
            process.stdout.close()
        else:
            process.send_signal(number)
        assert (process.wait(timeout=60), process.stderr.read()) == (-number, "")
    assert not kubectl.exists()

"""The examples of docs/etcd.md print what the page shows."""

import json
import os
from pathlib import Path

from tests.etcd.support import programs
from tests.etcd.support.cluster import Server, running_cluster
from tests.support.replica.cli import list_examples, run_in_one_shell
from tests.support.waiting import wait_until
from tools.project import REPOSITORY


def test_the_examples_print_what_the_page_shows(tmp_path: Path) -> None:
    examples = list_examples((REPOSITORY / "docs/etcd.md").read_text(), of_plugin=False)
    commands = [command for command, _ in examples]
    assert len(commands) >= 5
    with running_cluster(tmp_path, Server.REPLICA) as cluster:
        log = cluster.members[0].output
        (started,) = wait_until(
            lambda: [json.loads(line) for line in log.read_text().splitlines() if '"replica started"' in line],
            what="the replica logs its ports",
            timeout_seconds=60,
        )
        environ = {
            "PATH": f"{programs.require(programs.ETCDCTL).parent}:{os.environ['PATH']}",
            "URL": f"http://127.0.0.1:{started['http_port']}",
            "ETCDCTL_ENDPOINTS": cluster.url,
            "ETCDCTL_DIAL_TIMEOUT": "30s",
            "ETCDCTL_COMMAND_TIMEOUT": "30s",
        }

        outputs = run_in_one_shell(commands, environ)

    assert list(zip(commands, outputs, strict=True)) == examples

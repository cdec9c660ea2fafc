"""The commands of docs/getting-started.md, as written, lead to a store that serves.

The test needs a cluster on which nothing is installed: a testbed without brokers (`make getting-started` starts one).
"""

import os
import re
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.getting_started.broker_image import TAG
from tests.support.cluster.kubectl import Cluster
from tools.commands import run
from tools.diagnosis import sections
from tools.environment import Environment
from tools.project import DEFAULT_IMAGE, REPOSITORY

PAGE = REPOSITORY / "docs/getting-started.md"

REPLACEMENTS = {
    # The testbed has no Docker. `make image` has built the image.
    f"docker build --build-arg COMMIT=$(git describe --always --dirty) --tag {DEFAULT_IMAGE} .": (
        f"$TESTBED load {DEFAULT_IMAGE}"
    ),
    # A person waits until kubectl prints "Forwarding from 127.0.0.1:8080".
    "kubectl port-forward service/first-store 8080:443 &": """\
kubectl port-forward service/first-store 8080:443 &
until (: < /dev/tcp/127.0.0.1/8080) 2> /dev/null; do sleep 0.1; done""",
}
"""The commands that cannot run on the testbed as they are, and what runs instead."""


def read_commands(page: str) -> str:
    """Return the commands of the page's `sh` blocks, with the replacements."""
    commands = "".join(re.findall(r"^```sh\n(.*?)^```$", page, re.MULTILINE | re.DOTALL))
    for command, replacement in REPLACEMENTS.items():
        assert command in commands, f"the page no longer has this command: {command}"
        commands = commands.replace(command, replacement)
    return commands


def diagnose() -> str:
    """Return the objects, events and logs of the store, the operator and the broker."""
    cluster = Cluster(Environment(os.environ["KUBECONFIG"], kafka="", image=""))
    shown = dict(sections(cluster.environment, namespace="default", operator_namespace="sharedlogkv-system"))
    shown["broker"] = cluster.kubectl("describe", "pods", namespace="sharedlogkv-kafka")
    return "\n".join(f"--- {title}\n{text}" for title, text in shown.items())


@pytest.mark.timeout(900)
def test_the_commands_of_the_page_lead_to_a_store_that_serves(tmp_path: Path) -> None:
    assert "TESTBED" in os.environ, "run `make getting-started`, or run this test inside `tools/testbed/testbed sh`"
    run(os.environ["TESTBED"], "load", TAG, timeout_seconds=120)
    script = f"set -euxo pipefail\n{read_commands(PAGE.read_text())}"
    log = tmp_path / "log"
    with log.open("w") as output:
        shell = subprocess.Popen(
            ["bash", "-c", script], cwd=REPOSITORY, stdout=output, stderr=subprocess.STDOUT, start_new_session=True
        )
    try:
        with suppress(subprocess.TimeoutExpired):
            shell.wait(timeout=800)
    finally:
        with suppress(ProcessLookupError):  # raised when `kubectl port-forward` has ended too
            os.killpg(shell.pid, signal.SIGKILL)
    shown = log.read_text()
    assert shell.returncode == 0, f"{shown}\n{diagnose()}"
    assert re.search(r"^first-store +3/3 +Serving +first-store-", shown, re.MULTILINE), shown
    # The value has no line end, and `kubectl port-forward` may print anything after it.
    assert re.search(r"^hello", shown, re.MULTILINE), shown

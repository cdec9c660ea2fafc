"""Builds the Go programs of these tests into the user's cache.

python -m tests.control_plane.programs load           the load on an API server
python -m tests.control_plane.programs conformance    Kubernetes' end-to-end tests
"""

import os
import sys
from pathlib import Path
from typing import Final

from tests.support.go_program import cached
from tools.commands import run
from tools.testbed import toolchain

LOAD: Final = cached("sharedlogkv-tests/control-plane/load")
CONFORMANCE: Final = cached("sharedlogkv-tests/control-plane/e2e.test")

_COMMANDS: Final = {
    "load": ("build", f"-o={LOAD}", "./load"),
    "conformance": ("test", "-c", "-vet=off", f"-o={CONFORMANCE}", "k8s.io/kubernetes/test/e2e"),
}


def build(name):
    """Build a program without cgo, so that it shares the packages in Go's cache with tests/etcd."""
    command, *words = _COMMANDS[name]
    go = (str(toolchain.go()), "-C", str(Path(__file__).with_name("go")))
    environ = {**os.environ, "GOGC": "400", "CGO_ENABLED": "0"}
    run(*go, command, *toolchain.GO_FLAGS, "-ldflags=-s -w", *words, environ=environ, timeout_seconds=3600)


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1] not in _COMMANDS:
        sys.exit(__doc__)
    build(sys.argv[1])

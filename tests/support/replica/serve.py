"""Runs `slkv serve` on free ports."""

import re
import subprocess
from contextlib import contextmanager

from tests.support.replica.cli import build_environ


@contextmanager
def serving(folder, *options, **variables):
    """Yield the process and the address of `slkv serve`, as soon as it has printed its URL."""
    command = ["slkv", "serve", "--port=0", "--etcd-port=0", *options]
    pipe, environ = subprocess.PIPE, build_environ(SLKV_REPLICA_WRITE_MODE="ReadOnly", **variables)
    with subprocess.Popen(command, cwd=folder, env=environ, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            line = process.stdout.readline()
            assert line, process.stderr.read()
            yield process, re.search(r"http://(\S+:\d+),", line)[1]
        finally:
            process.kill()

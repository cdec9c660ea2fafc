"""Processor time of a whole `slkv get`: on its fast path, and on the path of all other commands."""

import resource
import statistics
import subprocess

from tests.bench.figures import Figure, paired_ratio
from tests.support.replica.cli import build_environ
from tests.support.replica.serve import serving

PAIRS = 21


def measure(site):
    """Yield one figure."""
    with serving(site.folder, "--log=memory:") as (_, address):
        environ = build_environ(SLKV_URL=address)
        _measure_ms(environ, "put", "key", "value")
        _, *pairs = [
            (_measure_ms(environ, "get", "key"), _measure_ms(environ, "get", "key", "-o", "json"))
            for _ in range(1 + PAIRS)
        ]
    plain_ms, usual_ms = zip(*pairs, strict=True)
    yield Figure(
        name="command-start",
        title="processor time of `slkv get`",
        unit="ms",
        ours=statistics.median(plain_ms),
        peer="with `-o json`",
        peers=statistics.median(usual_ms),
        ratio=paired_ratio(plain_ms, usual_ms),
    )


def _measure_ms(environ, *words):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run(["slkv", *words], env=environ, stdout=subprocess.DEVNULL, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)

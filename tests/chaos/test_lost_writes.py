"""The brokers lose acknowledged records, and no revision gets a second meaning."""

import os
import random

import pytest

from tests.chaos import wall_clock
from tests.chaos.__main__ import RESULTS
from tests.chaos.lost_writes.nemeses import choose_losses
from tests.chaos.lost_writes.run import run_losses
from tests.chaos.run import Options

pytestmark = [pytest.mark.faults, pytest.mark.asyncio]


@pytest.mark.parametrize(
    "is_short_run",
    [
        pytest.param(True, id="short", marks=pytest.mark.timeout(600)),
        pytest.param(False, id="all", marks=[pytest.mark.slow, pytest.mark.timeout(1800)]),
    ],
)
async def test_no_client_sees_one_revision_with_two_meanings(environment, is_short_run):
    assert environment.testbed, "this breaks brokers, so it needs a testbed, with `--brokers 3 --hosts 4`"
    wall_clock.build()
    seed = int(os.environ.get("SEED") or random.SystemRandom().randrange(1 << 32))
    options = Options(
        testbed=environment.testbed,
        bootstrap_servers=environment.kafka,
        folder=RESULTS,
        seed=seed,
        seconds=None,
        nemeses=choose_losses(is_short_run=is_short_run),
    )
    report = await run_losses(options)
    print(*report.summary(), sep="\n")
    assert report.breaches == [], f"SEED={seed} repeats this run; the replicas' output is in {report.folder}"

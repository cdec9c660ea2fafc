"""A short run with a random seed and some quick nemeses. `make chaos` makes a long run.

Other tests show that the checks find faults: replicas that break a promise on purpose, and a nemesis that does nothing.
`make test-long` runs them.
"""

import os
import random
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos import linearizability, wall_clock
from tests.chaos.__main__ import RESULTS, conclude
from tests.chaos.faulty_replica import command
from tests.chaos.nemeses.table import NEMESES, Nemesis
from tests.chaos.nemesis_runner import Report
from tests.chaos.robustness import validator
from tests.chaos.run import Options, run
from tests.chaos.scene import Scene
from tools.environment import Environment

_SHOWN = 3
STALE_READ = re.compile(
    r"operation \d+ \(linearizable read .*\): its token \d+ lacks \d+, which was acknowledged before"
)
STALE_RANGE = re.compile(r"etcd's validator rejects \S+/grpc-\d+: linearization: Failure: illegal")
LOST_KEY = re.compile(
    r"operation \d+ \(eventual read of session.*\): below its token \d+ there is \d+, and no client has deleted it"
)
LATE_BATCH = re.compile(r"batch \d+ of term (\d+) is at (\d+), in term (\d+)")

pytestmark = [pytest.mark.faults, pytest.mark.timeout(600), pytest.mark.asyncio]


Say = Callable[[str], None]


@pytest.fixture
def say(capsys: pytest.CaptureFixture[str]) -> Say:
    """Return a function that prints a message, also if the test passes. The output shows the effects of the nemeses."""

    def tell(what: str) -> None:
        with capsys.disabled():
            print(what, flush=True)

    return tell


async def run_chaos(environment: Environment, say: Say, **options: Any) -> Report:
    linearizability.build()
    validator.build()
    wall_clock.build()
    assert environment.testbed, "this breaks brokers, so it needs a testbed, with `--brokers 3 --hosts 4`"
    seed = int(os.environ.get("SEED") or random.SystemRandom().randrange(1 << 32))
    defaults = Options(
        testbed=environment.testbed,
        bootstrap_servers=environment.kafka,
        folder=RESULTS,
        seed=seed,
        seconds=None,
        say=say,
    )
    say(f"\nseed {seed}: SEED={seed} repeats this run")
    report = await run(replace(defaults, **options))
    for line in (*report.summary(), *report.breaches[:_SHOWN], f"all results are in {report.folder}"):
        say(line)
    return report


async def breaches_of(
    environment: Environment, say: Say, *, fault: str, nemeses: Sequence[str], write_mode: WriteMode = WriteMode.LEADER
) -> list[str]:
    """Run replicas that break a promise on purpose, and return the breaches that the checks find."""
    folder, program = RESULTS / fault, command(fault)
    options = {"folder": folder, "program": program, "nemeses": nemeses, "compaction": False, "recreation": False}
    return (await run_chaos(environment, say, write_mode=write_mode, **options)).breaches


async def test_all_promises_hold_while_replicas_and_brokers_fail(environment: Environment, say: Say) -> None:
    report = await run_chaos(environment, say)
    assert report.breaches == []
    assert all(report.judged.values()), report.judged


@pytest.mark.slow
async def test_replicas_whose_linearizable_reads_are_stale_are_caught(environment: Environment, say: Say) -> None:
    breaches = await breaches_of(environment, say, fault="stale-reads", nemeses=["pause-leader"])
    assert any(STALE_READ.fullmatch(breach) for breach in breaches), breaches
    assert any(re.match(r"key \S+ is violated", breach) for breach in breaches), breaches
    assert any(STALE_RANGE.fullmatch(breach) for breach in breaches), breaches


@pytest.mark.slow
async def test_leaders_that_are_not_fenced_are_caught(environment: Environment, say: Say) -> None:
    breaches = await breaches_of(environment, say, fault="unfenced", nemeses=["cut-leader-from-brokers"] * 2)
    late = [tuple(map(int, found.groups())) for breach in breaches if (found := LATE_BATCH.fullmatch(breach))]
    assert late, breaches
    for of, offset, term in late:
        assert of < term < offset, "a batch of the term before, behind the claim that ended it"


@pytest.mark.slow
async def test_replicas_that_lack_compacted_writes_are_caught(environment: Environment, say: Say) -> None:
    # With a leader, this fault can't be seen with a token: compaction also removes the batch headers between the two
    # writes to a key. So the map gets the revision of the first write only together with the second one.
    breaches = await breaches_of(
        environment,
        say,
        fault="gaps-ignored",
        nemeses=["cut-follower-from-brokers"],
        write_mode=WriteMode.LEADERLESS,
    )
    assert any(LOST_KEY.fullmatch(breach) for breach in breaches), breaches


@pytest.mark.slow
async def test_a_run_fails_if_its_nemesis_does_nothing(
    environment: Environment, say: Say, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def do_nothing(scene: Scene) -> None:
        # Return at once. On a busy machine, a write may fail without a nemesis.
        scene.note("SIGKILL no replica")

    monkeypatch.setitem(NEMESES, "kill-leader", Nemesis("kill-leader", do_nothing))
    folder, nemeses = RESULTS / "no-trouble", ["kill-leader"]
    report = await run_chaos(environment, say, folder=folder, nemeses=nemeses, compaction=False, recreation=False)
    assert [breach.partition(":")[0] for breach in report.breaches] == ["kill-leader had no effect"]
    assert conclude(report, say=say) == 1
    assert "BREACH: kill-leader had no effect: " in capsys.readouterr().err

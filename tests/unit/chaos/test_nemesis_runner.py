"""A run fails if one of its nemeses had no effect, because it then proves nothing."""

import asyncio
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    ProducerIdentity,
    Resignation,
    Term,
)
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.__main__ import conclude
from tests.chaos.history import End, EndKind, Invocation, Recorder
from tests.chaos.log_watch import Seen
from tests.chaos.nemeses.table import Nemesis
from tests.chaos.nemesis_runner import Report, order, run_nemeses
from tests.chaos.scene import OUTAGE_SECONDS, NoEffect, Scene
from tests.unit.chaos.bare_scene import bare_scene

pytestmark = pytest.mark.asyncio
Act = Callable[[Scene], None]


def recovered_scene(recorder: Recorder, **parts: Any) -> Scene:
    """Return a scene without replicas, whose three brokers are in sync, unless `parts` says otherwise."""
    recovered = {"kafka": SimpleNamespace(in_sync=lambda _: 3), "brokers": 3}
    return replace(bare_scene(recorder, watch=SimpleNamespace(seen=[], term=7)), **(recovered | parts))


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    """A scene without brokers and replicas. The tests write its history."""
    with Recorder(tmp_path / "history.jsonl") as recorder:
        yield recovered_scene(recorder)


def write(scene: Scene, outcome: EndKind = "ok", *, after_seconds: float = 0.0) -> None:
    """Record a write with this outcome, `after_seconds` after the outcome of the previous write."""
    recorder = scene.recorder
    ends = recorder.writes_ended("ok", "fail", "info")
    at = (ends[-1].at if ends else time.monotonic_ns()) + round(after_seconds * 1e9)
    number = recorder.next_operation()
    recorder.write(Invocation(operation=number, process=0, at=at, kind="put", key="k", value=str(number)))
    recorder.write(End(operation=number, at=at, event=outcome))


def see(scene: Scene, record: ControlRecord) -> None:
    """Add a control record to the log."""
    scene.watch.seen.append(Seen(0, 0, record))


CLAIM = Claim(ProducerIdentity(1, 1), "replica1", "", 3000)
RESIGN = Resignation(Term(0), CLAIM, "")


def nemesis(name: str, *acts: Act) -> Nemesis:
    """Return a nemesis that calls these functions."""

    async def act(scene: Scene) -> None:
        for do in acts:
            do(scene)

    return Nemesis(name, act)


async def run(scene: Scene, *nemeses: Nemesis) -> Report:
    """Return the report of a run with these nemeses and without other problems."""
    for outcome in ("ok", "fail", "info", "ok"):  # before the first nemesis
        write(scene, outcome, after_seconds=OUTAGE_SECONDS)
    see(scene, RESIGN)
    report = Report(Path())
    await run_nemeses(scene, nemeses, report)
    return report


def told(_: str) -> None:
    """Ignore a message."""


def one_write(scene: Scene) -> None:
    write(scene)


def one_failure(scene: Scene) -> None:
    write(scene, "fail")


def one_doubt(scene: Scene) -> None:
    write(scene, "info")


def an_outage(scene: Scene) -> None:
    write(scene)
    write(scene, after_seconds=OUTAGE_SECONDS)


def a_resignation(scene: Scene) -> None:
    see(scene, RESIGN)


def a_claim(scene: Scene) -> None:
    see(scene, CLAIM)


@pytest.mark.parametrize("act", [one_failure, one_doubt, an_outage, a_resignation, a_claim])
async def test_a_run_succeeds_if_its_nemesis_had_an_effect(scene: Scene, act: Act) -> None:
    report = await run(scene, nemesis("n", act))
    assert report.breaches == []
    assert [fact.partition(":")[0] for fact in report.facts] == ["n"]
    assert conclude(report, say=told) == 0


async def test_a_nemesis_that_clients_do_not_notice_passes_by_its_own_evidence(scene: Scene) -> None:
    async def act(scene: Scene) -> str:
        write(scene)
        return "a follower was behind"

    report = await run(scene, Nemesis("n", act))
    assert report.breaches == []
    assert report.facts == ["n: a follower was behind"]


async def test_failed_reads_are_an_effect_only_if_the_replicas_take_no_writes(tmp_path: Path) -> None:
    def a_failed_read(scene: Scene) -> None:
        number = scene.recorder.next_operation()
        at = time.monotonic_ns()
        scene.recorder.write(Invocation(operation=number, process=0, at=at, kind="get", key="k", level="eventual"))
        scene.recorder.write(End(operation=number, at=at, event="fail"))

    found = {}
    for mode in WriteMode:
        with Recorder(tmp_path / mode.value) as recorder:
            scene = recovered_scene(recorder, write_mode=mode)
            found[mode] = (await run(scene, nemesis("n", a_failed_read))).breaches
    assert found[WriteMode.READ_ONLY] == []
    assert found[WriteMode.LEADER]
    assert found[WriteMode.LEADERLESS]


@pytest.mark.parametrize(("part", "broken", "recovered"), [("copies", 2, 3), ("term", 6, 7)])
async def test_the_next_nemesis_waits_for_the_brokers_and_for_a_leader_that_all_know(
    tmp_path: Path, part: str, broken: int, recovered: int
) -> None:
    state = SimpleNamespace(copies=3, term=7)
    found = []

    def break_for_a_while(_: Scene) -> None:
        setattr(state, part, broken)
        asyncio.get_running_loop().call_later(0.2, setattr, state, part, recovered)

    def look(_: Scene) -> None:
        found.append(getattr(state, part))

    with Recorder(tmp_path / "history.jsonl") as recorder:
        scene = recovered_scene(recorder, kafka=SimpleNamespace(in_sync=lambda _: state.copies), replicas=[state])
        await run(scene, nemesis("a", one_failure, break_for_a_while), nemesis("b", one_failure, look))
    assert found == [recovered]


async def test_the_summary_has_the_longest_outage_of_each_nemesis(scene: Scene) -> None:
    def outage(seconds: float) -> Act:
        def act(scene: Scene) -> None:
            write(scene)
            write(scene, after_seconds=seconds)

        return act

    report = await run(scene, nemesis("a", outage(2)), nemesis("b", outage(9)), nemesis("a", outage(4)))
    assert report.summary()[-2:] == ["   9.0 s  b", "   4.0 s  a"]


def nothing(scene: Scene) -> None:
    del scene


def writes_that_go_on(scene: Scene) -> None:
    for _ in range(100):
        write(scene, after_seconds=OUTAGE_SECONDS / 10)


def batches_of_the_same_leader(scene: Scene) -> None:
    for batch in range(10):
        see(scene, BatchHeader(Term(0), batch, 1, Revision(1 + batch)))


@pytest.mark.parametrize("act", [nothing, one_write, writes_that_go_on, batches_of_the_same_leader])
async def test_a_run_fails_if_a_nemesis_had_no_effect(
    scene: Scene, act: Act, capsys: pytest.CaptureFixture[str]
) -> None:
    report = await run(scene, nemesis("works", one_failure), nemesis("idle", act), nemesis("never", one_failure))
    assert conclude(report, say=told) == 1
    printed = capsys.readouterr()
    assert "BREACH: idle had no effect: the leader did not change, and no request failed" in printed.err
    assert "no breach" not in printed.out
    assert [fact.partition(":")[0] for fact in report.facts] == ["works"]


async def test_a_run_fails_if_a_nemesis_reports_no_effect_although_a_request_failed(
    scene: Scene, capsys: pytest.CaptureFixture[str]
) -> None:
    def miss(scene: Scene) -> None:
        write(scene, "fail")
        raise NoEffect("not seen: a new term after a kill")

    report = await run(scene, nemesis("kill", miss))
    assert conclude(report, say=told) == 1
    assert "BREACH: kill had no effect: not seen: a new term after a kill" in capsys.readouterr().err


@pytest.mark.parametrize("seconds", [None, 0.0, 60.0])
async def test_a_run_without_a_nemesis_fails(scene: Scene, seconds: float | None) -> None:
    until = None if seconds is None else time.monotonic() + seconds
    report = await run(scene, *order([], scene.chance, until=until))
    assert conclude(report, say=told) == 1

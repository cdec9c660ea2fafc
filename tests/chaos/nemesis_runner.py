"""Runs the nemeses one after the other, and checks that each of them had an effect.

Each nemesis waits for evidence of its effect, and raises `NoEffect` if there is none. A nemesis that clients don't
notice returns its evidence. For every other nemesis, the run itself requires that clients or the election were
disturbed. So a nemesis that does nothing fails the run.
"""

import random
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from operator import itemgetter
from pathlib import Path

from tests.chaos.nemeses.table import Nemesis
from tests.chaos.releases import describe_mix, mix_releases
from tests.chaos.scene import NoEffect, Scene


@dataclass(slots=True)
class Report:
    """Results of a run.

    Attributes:
        folder: folder with the history.
        breaches: descriptions of broken promises; empty after a successful run.
        facts: descriptions of the nemeses and their effects.
        outages: longest time without an acknowledged write in seconds, by nemesis.
        judged: number of judged transactions, watch events and so on, by kind.
    """

    folder: Path
    breaches: list[str] = field(default_factory=list)
    facts: list[str] = field(default_factory=list)
    outages: dict[str, float] = field(default_factory=dict)
    judged: dict[str, int] = field(default_factory=dict)

    def summary(self) -> list[str]:
        """Return the facts, and the longest outage of each nemesis, as lines of text."""
        outages = sorted(self.outages.items(), key=itemgetter(1), reverse=True)
        lines = [f"{seconds:6.1f} s  {name}" for name, seconds in outages]
        return [*self.facts, *(["longest time without an acknowledged write, by nemesis:", *lines] if lines else [])]


def order(nemeses: Sequence[Nemesis], chance: random.Random, *, until: float | None) -> Iterator[Nemesis]:
    """Yield the nemeses in rounds, each in a random order. Nemeses that must be last come at the end.

    Args:
        nemeses: the nemeses. If the sequence contains a nemesis twice, it acts twice in each round.
        chance: decides the order.
        until: end of the rounds, by the monotonic clock in seconds. None: one round.
    """
    repeated = [nemesis for nemesis in nemeses if not nemesis.is_last]
    while repeated:
        for nemesis in chance.sample(repeated, len(repeated)):
            if until is not None and time.monotonic() > until:
                repeated = []
                break
            yield nemesis
        if until is None:
            break
    yield from (nemesis for nemesis in nemeses if nemesis.is_last)


async def run_nemeses(scene: Scene, nemeses: Iterable[Nemesis], report: Report, *, is_mixed: bool = False) -> None:
    """Run the nemeses. Stop after the first one without an effect, because something may still be broken.

    With `is_mixed`, the replicas that run an earlier release are chosen again before each nemesis.
    """
    acted = 0
    await _until_recovered(scene)
    for nemesis in nemeses:
        scene.say(f"== {nemesis.name}")
        if is_mixed:
            await mix_releases(scene, earlier=0 if nemesis.needs_present_release else scene.chance.choice((1, 2)))
        mark, known = scene.recorder.mark, len(report.breaches)
        try:
            evidence = await _act(scene, nemesis)
        except NoEffect as error:
            report.breaches.append(f"{nemesis.name} had no effect: {error}")
            return
        finally:
            if is_mixed:
                report.breaches[known:] = [f"{breach} [{describe_mix(scene)}]" for breach in report.breaches[known:]]
        report.facts.append(f"{nemesis.name}: {evidence}")
        report.outages[nemesis.name] = max(report.outages.get(nemesis.name, 0.0), scene.longest_outage(mark))
        acted += 1
        await _until_recovered(scene)
    if not acted:
        report.breaches.append("no nemesis acted: such a run proves nothing")


async def _until_recovered(scene: Scene) -> None:
    """Wait for more than acknowledged writes. Else a nemesis could hit a former leader, or a broker out of sync."""
    await scene.until_in_sync()
    await scene.until_leader_is_known()


async def _act(scene: Scene, nemesis: Nemesis) -> str:
    """Run a nemesis, and return the evidence of its effect.

    Raises:
        NoEffect: there is none.
    """
    mark, seen = scene.recorder.mark, len(scene.watch.seen)
    evidence = await nemesis.act(scene)
    found = [*([evidence] if evidence else []), *scene.disturbances(mark, seen)]
    if not found:
        raise NoEffect("the leader did not change, and no request failed, was in doubt or had to wait")
    return ", ".join(found)

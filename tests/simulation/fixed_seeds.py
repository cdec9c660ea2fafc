"""The seeds of every test run, and their choice.

Any change of the replica's code gives each seed other timings. So the choice prefers seeds that reach a goal often, and
takes several seeds for each goal.
"""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.simulation.rare_states import DRAWN, GOALS
from tests.simulation.run import Outcome

CHOOSE_COMMAND: Final = "make simulate-replicas SECONDS=900 ARGS=--choose"
BUDGET_CPU_SECONDS: Final = 100.0

_FILE: Final = Path(__file__).with_suffix(".txt")


def read_seeds() -> list[int]:
    """Return the fixed seeds."""
    return [int(line.split()[0]) for line in _FILE.read_text().splitlines() if not line.startswith("#")]


def write_seeds(outcomes: Sequence[Outcome]) -> None:
    """Make the seeds of these runs the fixed ones. The longest runs come first, so that parallel runs end together."""
    lines = [f"{each.seed} {each.settings.summary}" for each in sorted(outcomes, key=lambda each: -each.cpu_seconds)]
    _FILE.write_text("\n".join([f"# Written by `{CHOOSE_COMMAND}`.", *lines, ""]))


def choose_seeds(outcomes: Sequence[Outcome]) -> list[Outcome]:
    """Return runs within the budget that are likely to reach all goals again."""
    candidates = list({outcome.seed: outcome for outcome in outcomes}.values())
    best = _fill([], candidates)
    for _ in range(len(best)):
        trials = [
            _fill([each for each in best if each is not dropped], [each for each in candidates if each is not dropped])
            for dropped in best
        ]
        best = min([best, *trials], key=_estimate_misses)
    return best


def _fill(chosen: list[Outcome], candidates: Sequence[Outcome]) -> list[Outcome]:
    """Add the run with the best gain for its time, until none fits."""
    room_seconds, misses = BUDGET_CPU_SECONDS - sum(each.cpu_seconds for each in chosen), _estimate_misses(chosen)
    fitting = [each for each in candidates if each.cpu_seconds <= room_seconds and each not in chosen]
    if not fitting:
        return chosen
    best = max(fitting, key=lambda each: (misses - _estimate_misses([*chosen, each])) / each.cpu_seconds)
    return _fill([*chosen, best], fitting)


def _estimate_misses(outcomes: Sequence[Outcome]) -> float:
    """Return the expected number of goals that these seeds miss with other timings."""

    def miss_chance(goal: str, count: int) -> float:
        return 0.05 if count and goal in DRAWN else max(0.15, 0.5**count)

    return sum(math.prod(miss_chance(goal, each.counts.get(goal, 0)) for each in outcomes) for goal in GOALS)

"""Runs the sides of a comparison in turns. A round has one run of each side."""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, TypeAlias, TypeVar

S = TypeVar("S")
T = TypeVar("T")
Runs: TypeAlias = Mapping[str, Sequence[T]]
"""The result of each round, by the name of the side."""

OURS: Final = "ours"
ETCD: Final = "etcd"
BASELINE: Final = "baseline"


def run_rounds(sides: Mapping[str, S], run: Callable[[S], T], *, rounds: int, warms_up: bool = True) -> Runs[T]:
    """Return the results of all rounds. With `warms_up`, a further round before them is not counted.

    Every second round has the reverse order, so that a gradual change of the machine's speed favours no side.
    """
    runs: dict[str, list[T]] = {name: [] for name in sides}
    for number in range(warms_up + rounds):
        for name in reversed(runs) if number % 2 else runs:
            runs[name].append(run(sides[name]))
    return {name: results[warms_up:] for name, results in runs.items()}


def run_together(sides: Mapping[str, S], run: Callable[[S], T]) -> dict[str, T]:
    """Return the result of one run of each side, all at the same time. Use it for work that is not timed."""
    with ThreadPoolExecutor() as threads:
        return dict(zip(sides, threads.map(run, sides.values()), strict=True))


def select(runs: Runs[T], read: Callable[[T], float]) -> Runs[float]:
    """Return one number of each run."""
    return {name: [read(result) for result in results] for name, results in runs.items()}

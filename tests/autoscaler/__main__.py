"""`python -m tests.autoscaler` runs every scenario and writes the results into the README.md of this folder."""

import functools
from pathlib import Path

from tests.autoscaler.foresight import Bounds, find_bounds
from tests.autoscaler.report import draw, render_table, render_waste
from tests.autoscaler.scenarios import SCALERS, SCENARIOS, Result, play

PAGE = Path(__file__).with_name("README.md")
PICTURE = Path(__file__).with_name("autoscaling.svg")
MARKS = ("<!-- {}: begin -->\n", "<!-- {}: end -->\n")
NAMES = {scenario.name: scenario for scenario in SCENARIOS}


@functools.cache
def result(scenario: str, scaler: str, seed: int) -> Result:
    """Returns the cached result of a scenario."""
    return play(NAMES[scenario], SCALERS[scaler](), seed=seed)


@functools.cache
def bounds(scenario: str, seed: int) -> Bounds:
    """Returns the cached lower bounds of a scenario."""
    return find_bounds(NAMES[scenario], seed=seed)


def main() -> None:
    """Writes the tables and the picture."""
    text = PAGE.read_text()
    for name, table in (("simulated", render_table(result, bounds)), ("waste", render_waste(result, bounds))):
        begin, end = (mark.format(name) for mark in MARKS)
        before, rest = text.split(begin)
        text = f"{before}{begin}{table}{end}{rest.split(end)[1]}"
        print(table)
    PAGE.write_text(text)
    PICTURE.write_text(draw(result, bounds))


if __name__ == "__main__":
    main()

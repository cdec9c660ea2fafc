"""Runs `make test-long` in parts, and remembers which parts have passed on the present product code."""

import hashlib
import json
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tools.pipeline.runner import Outcome
from tools.pipeline.stages import Pipeline, Stage
from tools.project import REPOSITORY
from tools.testbed import layout

PRODUCT: Final = (
    *("client", "operator", "replica", "server-common", "charts", "crds", "dist"),
    *("Dockerfile", "constraints.txt", "pyproject.toml", "setup.py"),
)
"""The files that users get. A change of the tests or the manual keeps the results."""
_DOWNLOADED: Final = "console/libraries"  # `make venv` fills it from a lock file, which the digest covers
PENDING: Final = "pending"
"""In a selection, this word stands for all stages that have not passed."""


class UnknownStage(Exception):
    """A selection has a name that is no stage."""


@dataclass(frozen=True, slots=True)
class LongStage:
    """An independent part of `make test-long`, at most about half an hour long.

    Attributes:
        name: The name in `STAGES=`.
        builds: The downloads and builds that it needs. A run makes each of them once.
        tests: The tests, with the stages that start and remove their testbeds.
    """

    name: str
    builds: Sequence[Stage]
    tests: Pipeline


def compute_product_digest(checkout: Path) -> str:
    """Return a digest of the product's files as they are on the disk, committed or not."""
    digest = hashlib.sha256()
    for file in sorted(file for name in PRODUCT for file in _list_files(checkout / name)):
        digest.update(f"{file.relative_to(checkout)}\n".encode())
        digest.update(hashlib.sha256(file.read_bytes()).digest())
    return digest.hexdigest()[:16]


def _list_files(path: Path) -> Iterator[Path]:
    if path.is_file():
        yield path
    elif path.is_dir() and not any(map(path.match, ("__pycache__", "*.egg-info", _DOWNLOADED))):
        for child in path.iterdir():
            yield from _list_files(child)


class Results:
    """The last result of each stage on the product code that a checkout has now.

    The results are in the testbed's cache, which all clones share. Each has its own file, so runs may overlap.
    """

    def __init__(self, checkout: Path = REPOSITORY, folder: Path = layout.CACHE / "long-tests") -> None:
        self._checkout = checkout
        self._digest = compute_product_digest(checkout)
        self._folder = folder / self._digest

    def record(self, name: str, *, has_passed: bool, seconds: float) -> None:
        """Save a result, unless the product's files have changed since this object was made."""
        if compute_product_digest(self._checkout) != self._digest:
            print(f"The result of {name} is not saved: the product's files changed during the run.")
            return
        self._folder.mkdir(parents=True, exist_ok=True)
        ended = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime())
        new = self._folder / f"{name}.new"
        new.write_text(json.dumps({"result": "passed" if has_passed else "FAILED", "ended": ended, "seconds": seconds}))
        new.rename(new.with_suffix(".json"))

    def has_passed(self, name: str) -> bool:
        """Return whether the last run of a stage has passed."""
        return self._read(name).get("result") == "passed"

    def format_table(self, stages: Sequence[LongStage]) -> str:
        """Return a table with the result of each stage."""
        lines = [f"{'long stage':26} {'result':11} {'ended':20} {'seconds':>8}"]
        for stage in stages:
            last = self._read(stage.name)
            result = f"{last['result']:11} {last['ended']:20} {last['seconds']:8.0f}" if last else "not run"
            lines.append(f"{stage.name:26} {result}")
        passed = sum(self.has_passed(stage.name) for stage in stages)
        lines.append(f"{passed} of {len(stages)} stages have passed on the product code {self._digest}.")
        if passed < len(stages):
            lines.append(f"`make test-long STAGES={PENDING}` runs the others.")
        return "\n".join(lines)

    def _read(self, name: str) -> dict[str, str | float]:
        file = self._folder / f"{name}.json"
        return json.loads(file.read_text()) if file.exists() else {}


def select(stages: Sequence[LongStage], selection: str, results: Results) -> list[LongStage]:
    """Return the stages that a selection names, in its order. Spaces or commas separate names; no name means all.

    Raises:
        UnknownStage: A name is unknown. The message lists the choices.
    """
    choices = {stage.name: [stage] for stage in stages}
    choices[PENDING] = [stage for stage in stages if not results.has_passed(stage.name)]
    names = selection.replace(",", " ").split()
    if unknown := [name for name in names if name not in choices]:
        raise UnknownStage(f"STAGES: there is no stage {', '.join(unknown)}. Choose from: {' '.join(choices)}")
    return list({stage.name: stage for name in names for stage in choices[name]}.values() if names else stages)


def run_stages(
    stages: Sequence[LongStage], run_pipeline: Callable[[Pipeline], list[Outcome]], *, results: Results | None
) -> list[Outcome]:
    """Run the stages one after the other, also after a failure, and return all outcomes. An interrupt ends the run."""
    outcomes: list[Outcome] = []
    for stage in stages:
        built = {outcome.stage for outcome in outcomes if outcome.result == "ok"}
        own = run_pipeline([*(build for build in stage.builds if build not in built), *stage.tests])
        outcomes += own
        if any(outcome.result == "interrupted" for outcome in own):
            break
        if results:
            seconds = max(outcome.begin + outcome.seconds for outcome in own) - own[0].begin
            results.record(stage.name, has_passed=all(outcome.result == "ok" for outcome in own), seconds=seconds)
    return outcomes

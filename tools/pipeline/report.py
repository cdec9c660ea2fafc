"""The report at the end of a pipeline: the durations, the stages over their budget, and the failed tests."""

from collections.abc import Iterator, Sequence
from typing import Final

from tools.pipeline.runner import Outcome

REASON_CHARACTERS: Final = 600
"""The report of a failure cuts each line of pytest's summary to this length."""


def format_table(outcomes: Sequence[Outcome], *, total_seconds: float) -> str:
    """Return the table of the stages that ran. Stages may overlap, so the total can be less than their sum."""
    ran = [outcome for outcome in outcomes if outcome.result != "not run"]
    lines = [f"{'stage':26} {'result':11} {'start':>6} {'seconds':>8} {'budget':>7}"]
    lines += [
        f"{each.stage.name:26} {each.result:11} {each.begin:6.0f} {each.seconds:8.1f} {each.stage.budget_seconds:7.0f}"
        for each in ran
    ]
    lines.append(f"{'total':26} {'':11} {'':6} {total_seconds:8.1f}")
    lines += [
        f"OVER BUDGET: {each.stage.name} took {each.seconds:.0f} s, and its budget is {each.stage.budget_seconds:.0f} s"
        for each in ran
        if each.seconds > each.stage.budget_seconds
    ]
    return "\n".join(lines)


def describe_failures(target: str, outcomes: Sequence[Outcome]) -> Iterator[str]:
    """Yield a line for each stage that failed or was interrupted, and for each of its failed tests."""
    for outcome in outcomes:
        if outcome.result in ("FAILED", "interrupted"):
            result = "was interrupted" if outcome.result == "interrupted" else "failed"
            yield f"\n`make {target}`: {outcome.stage.name} {result}. Its output is in {outcome.stage.log}"
            yield from find_failed_tests(outcome.stage.log.read_text(errors="replace"))


def find_failed_tests(output: str) -> list[str]:
    """Return the lines of pytest's summary that name a failed test and its reason."""
    _, _, summary = output.partition(" short test summary info ")
    return [line[:REASON_CHARACTERS] for line in summary.splitlines() if line.startswith(("FAILED ", "ERROR "))]

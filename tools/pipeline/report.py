"""The report at the end of a pipeline: the durations, the budgets, the failed tests, and the count of tests."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from tools.pipeline.runner import Outcome

REASON_CHARACTERS: Final = 600
"""The report of a failure cuts each line of pytest's summary to this length."""


def format_table(outcomes: Sequence[Outcome], *, total_seconds: float, with_budgets: bool) -> str:
    """Return the table of the stages that ran. Stages may overlap, so the total can be less than their sum."""
    ran = [outcome for outcome in outcomes if outcome.result != "not run"]
    lines = [f"{'stage':26} {'result':11} {'start':>6} {'seconds':>8}"]
    lines += [f"{each.stage.name:26} {each.result:11} {each.begin:6.0f} {each.seconds:8.1f}" for each in ran]
    if with_budgets:
        budgets = ["budget", *(f"{each.stage.budget_seconds:.0f}" for each in ran)]
        lines = [f"{line} {budget:>7}" for line, budget in zip(lines, budgets, strict=True)]
    lines.append(f"{'total':26} {'':11} {'':6} {total_seconds:8.1f}")
    lines += [
        f"OVER BUDGET: {each.stage.name} took {each.seconds:.0f} s, and its budget is {each.stage.budget_seconds:.0f} s"
        for each in ran
        if with_budgets and each.seconds > each.stage.budget_seconds
    ]
    return "\n".join(lines)


def format_closing_line(outcomes: Sequence[Outcome], counts: Counter[str], *, total_seconds: float) -> str:
    """Return one line with the verdict, the counts of `count_tests`, and the stages that did not run."""

    def list_names(result: str) -> str:
        return ", ".join(outcome.stage.name for outcome in outcomes if outcome.result == result)

    problems = [f"{result.upper()} in {names}" for result in ("FAILED", "interrupted") if (names := list_names(result))]
    tests = [f"{counts['passed']:,} {'test' if counts['passed'] == 1 else 'tests'} passed"]
    tests += [f"{counts[result]:,} {result}" for result in ("failed", "skipped") if counts[result]]
    minutes, seconds = divmod(round(total_seconds), 60)
    line = f"{'; '.join(problems) or 'OK'}: {', '.join(tests)} in {minutes} min {seconds} s."
    return f"{line} Not run: {names}." if (names := list_names("not run")) else line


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

"""The operator's tables, from the results of one run of `make bench-operator`.

The results have a *run* for each side, state and number of stores, with its figures by name.
"""

import json
import textwrap
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from tools.generate.markdown import format_table
from tools.project import REPOSITORY

RESULTS: Final = REPOSITORY / "docs/operator-performance.json"
"""`python -m tests.bench.operator publish` writes it."""

Document = Mapping[str, Any]

OURS: Final = "ours"
BASELINE: Final = "baseline"
RUNNING: Final = "running"
SUSPENDED: Final = "suspended"

_BASELINE_LIMIT_MIB: Final = 256
_BASELINE_PASSES_PER_MINUTE: Final = 3.6
"""Four passes of each store, less a tenth for the random deviation of the interval."""

_LABELS: Final = {
    "cpu_percent": "CPU at rest, % of a core",
    "rest_mib": "memory at rest, MiB",
    "restart_peak_mib": "peak memory after a restart, MiB",
    "created_stores": "stores created at once",
    "creation_seconds": "time until they are Ready, s",
    "creation_mib": "memory after the creation, MiB",
    "creation_peak_mib": "peak memory during the creation, MiB",
    "creation_warnings": "Warning events of the new stores",
    "restart_seconds": "restart until all stores had a pass, s",
    "restart_cpu_seconds": "CPU time of that restart, s",
    "passes": "passes in a minute at rest",
    "completed_passes": "passes and checks in that minute that need no early repetition",
    "failed_passes": "failed passes in that minute",
    "kafka_requests": "requests to Kafka in that minute",
    "kubernetes_requests": "requests to Kubernetes in that minute",
    "replica_requests": "requests to replicas in that minute",
    "replica_connections": "connections to replicas in that minute",
    "rest_warnings": "Warning events at rest",
    "edit_ms": "median time from an edit to its Deployment, ms",
    "longest_edit_ms": "longest time from an edit to its Deployment, ms",
    "loss_seconds": "median time until a deleted topic shows, s",
    "longest_loss_seconds": "longest time until a deleted topic shows, s",
}
_PUBLISHED: Final = (
    *("cpu_percent", "rest_mib", "restart_peak_mib", "creation_peak_mib"),
    *("restart_seconds", "edit_ms", "loss_seconds"),
)


class Comparison(NamedTuple):
    """A figure, the figure that it is divided by, and the upper bound of that ratio."""

    label: str
    measured: float
    reference: float
    bound: float


def format_details(results: Document) -> str:
    """Return the table of all figures, with a column for each run."""
    return _format_runs(results, results["runs"], list(_LABELS))


def format_published(results: Document) -> str:
    """Return the manual's table, which has only this checkout's runs, and its conditions."""
    table = _format_runs(results, [run for run in results["runs"] if run["side"] == OURS], _PUBLISHED)
    text = "These figures are from {date}, on a machine with {machine}, with {versions}.".format(
        **results["conditions"]
    )
    text += " No client wrote to the stores." if results["is_idle"] else " Each running store had a write every 3 s."
    return f"{table}\n\n{textwrap.fill(text, 120, break_on_hyphens=False)}"


def format_targets(results: Document) -> str:
    """Return the table of the targets that the runs can judge, and name each size that the baseline has not held."""
    rows = [
        (
            label,
            *map(_format_number, (measured, reference)),
            f"{measured / reference:.2f}",
            f"≤ {bound:g}",
            "met" if measured / reference <= bound else "**missed**",
        )
        for label, measured, reference, bound in (*_compare_with_baseline(results), *_compare_sizes(results))
    ]
    table = format_table(("", "Measured", "Against", "Ratio", "Target", ""), rows)
    return "\n\n".join([table, *_list_baseline_overloads(results)])


def _compare_with_baseline(results: Document) -> Iterator[Comparison]:
    for state, bound in ((SUSPENDED, 0.2), (RUNNING, 0.4)):
        ours = _find_runs(results, OURS, state)
        for size, theirs in _find_runs(results, BASELINE, state).items():
            label = f"CPU at rest against {results['baseline']}, {size:,} {state} stores, % of a core"
            yield Comparison(label, ours[size]["cpu_percent"], theirs["cpu_percent"], bound)


def _compare_sizes(results: Document) -> Iterator[Comparison]:
    runs = _find_runs(results, OURS, RUNNING)
    size = max(runs)
    if 100 in runs and size > 100:
        for name, what, factor in (("cpu_percent", "CPU, ms a minute", 600), ("rest_mib", "memory, KiB", 1024)):
            large, small = (factor * runs[each][name] / each for each in (size, 100))
            yield Comparison(f"for each store, {size:,} against 100: {what}", large, small, 1.2)
    label = f"peak memory with {size:,} running stores against the chart's limit, MiB"
    yield Comparison(label, _find_peak_mib(runs[size]), results["limit_mib"], 1)
    if 1 in runs and size > 1:
        label = f"time from an edit to its Deployment, {size:,} stores against 1, ms"
        yield Comparison(label, runs[size]["edit_ms"], runs[1]["edit_ms"], 2)


def _list_baseline_overloads(results: Document) -> Iterator[str]:
    for run in (run for run in results["runs"] if run["side"] == BASELINE):
        subject = f"With {run['stores']:,} {run['state']} stores, {results['baseline']}"
        if _find_peak_mib(run) > _BASELINE_LIMIT_MIB:
            yield f"{subject} needs more than {_BASELINE_LIMIT_MIB} MiB."
        if run["completed_passes"] < _BASELINE_PASSES_PER_MINUTE * run["stores"]:
            yield f"{subject} does not keep its interval of 15 s."


def _find_runs(results: Document, side: str, state: str) -> dict[int, Document]:
    return {run["stores"]: run for run in results["runs"] if (run["side"], run["state"]) == (side, state)}


def _find_peak_mib(run: Document) -> float:
    return float(max(run["restart_peak_mib"], run.get("creation_peak_mib", 0)))


def _format_runs(results: Document, runs: Sequence[Document], names: Sequence[str]) -> str:
    runs = sorted(runs, key=lambda run: (run["state"], run["stores"], run["side"] == BASELINE))
    suffixes = {OURS: "", BASELINE: f", {results['baseline']}"}
    header = ("Stores", *(f"{run['stores']:,} {run['state']}{suffixes[run['side']]}" for run in runs))
    rows = [(_LABELS[name], *(_format_number(run[name]) if name in run else "" for run in runs)) for name in names]
    return format_table(header, rows)


def _format_number(value: float) -> str:
    """Return a number with two significant digits, or with all digits before the decimal point."""
    return f"{value:,.0f}" if value >= 10 else f"{value:.2g}"


def _fill() -> str:
    return format_published(json.loads(RESULTS.read_text())) if RESULTS.exists() else "Not measured."


BLOCKS: Final[Mapping[str, Callable[[], str]]] = {"operator": _fill}
"""The function that returns each block, by the name in its marker."""

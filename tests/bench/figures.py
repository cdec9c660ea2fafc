"""The figures that benchmarks report, with optional targets, and their table.

A missed target does not fail a benchmark. Only `--check` fails, if `unmet` returns a figure.
"""

import statistics
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, Literal, TypeAlias

from tests.bench.rounds import BASELINE, ETCD, OURS, Runs

Detail: TypeAlias = float | int | str | Sequence[float]

_TOLERANCE: Final = 0.05  # The table marks a figure that is worse than the baseline's by more than this share.


@dataclass(frozen=True, slots=True)
class Target:
    """A bound on a figure.

    Attributes:
        of: The bounded quantity: our value, or its ratio to the peer's value.
        kind: Lower or upper bound.
        bound: The bound, inclusive.
    """

    of: Literal["ratio", "value"]
    kind: Literal["at least", "at most"]
    bound: float

    def is_met(self, measured: float) -> bool:
        """Return whether a figure is within the bound."""
        return measured >= self.bound if self.kind == "at least" else measured <= self.bound

    def __str__(self) -> str:
        return f"{'≥' if self.kind == 'at least' else '≤'} {self.bound:g}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Figure:
    """One row of the table.

    Attributes:
        name: For machines; stays the same from version to version.
        title: Description of the measurement, for people.
        unit: Of `ours` and `peers`.
        ours: Our figure.
        peer: Name of the compared program; None if there is none.
        peers: The peer's figure.
        ratio: The median of the ratios of pairs of consecutive runs. A disturbance affects both runs of a pair. So this
            may differ from `ours / peers`, which are separate medians.
        target: The bound that the figure should meet.
        our_note: Text beside our figure in the table.
        peers_note: Text beside the peer's figure.
        our_runs: Our value in each run. The manual's tables are made of these.
        peer_runs: The value of etcd, or of the peer that the manual shows, in each run, in the same order.
        baseline_runs: The same for the baseline.
        details: Further data for machines: percentiles, processor time, each pair.
    """

    name: str
    title: str
    unit: str
    ours: float
    peer: str | None = None
    peers: float | None = None
    ratio: float | None = None
    target: Target | None = None
    our_note: str = ""
    peers_note: str = ""
    our_runs: Sequence[float] = ()
    peer_runs: Sequence[float] = ()
    baseline_runs: Sequence[float] = ()
    details: Mapping[str, Detail] = field(default_factory=dict)

    @property
    def is_met(self) -> bool | None:
        """True if the target is met; None if there is no target. A ratio that was not measured misses its target."""
        if self.target is None:
            return None
        measured = self.ratio if self.target.of == "ratio" else self.ours
        return measured is not None and self.target.is_met(measured)


def summarize_runs(runs: Sequence[float], *, name: str, title: str, unit: str, **fields: Any) -> Figure:
    """Return the figure of runs without a peer. `fields` are further attributes."""
    return Figure(name=name, title=title, unit=unit, ours=statistics.median(runs), our_runs=runs, **fields)


def compare_sides(runs: Runs[float], *, peer: str = ETCD, **fields: Any) -> Figure:
    """Return the figure of our runs. It includes the side `peer` and the baseline, if they have run."""
    ours = runs[OURS]
    if peers := runs.get(peer):
        ratio = paired_ratio(ours, peers) if min(*ours, *peers) > 0 else None
        fields |= {"peer": peer, "peers": statistics.median(peers), "ratio": ratio}
    return summarize_runs(ours, peer_runs=runs.get(ETCD, ()), baseline_runs=runs.get(BASELINE, ()), **fields)


def compare_with_peer(runs: Runs[float], *, peer: str, **fields: Any) -> Figure:
    """Compare our runs with those of `peer`, which the manual's table then shows in its peer column."""
    return replace(compare_sides({OURS: runs[OURS], peer: runs[peer]}, peer=peer, **fields), peer_runs=runs[peer])


def paired_ratio(ours: Sequence[float], peers: Sequence[float]) -> float:
    """The median of the ratios of pairs."""
    return statistics.median(our / peer for our, peer in zip(ours, peers, strict=True))


def unmet(figures: Iterable[Figure]) -> list[Figure]:
    """The figures that miss their targets."""
    return [figure for figure in figures if figure.is_met is False]


def format_table(figures: Iterable[Figure]) -> str:
    """The figures as a table in Markdown."""
    rows = [("measured", "SharedLogKV", "peer", "ratio", "target", "", "baseline", "ratio to the baseline")]
    rows += [
        (
            figure.title,
            _cell(f"{_number(figure.ours)} {figure.unit}", figure.our_note),
            ""
            if figure.peers is None
            else _cell(f"{figure.peer}: {_number(figure.peers)} {figure.unit}", figure.peers_note),
            "" if figure.ratio is None else f"{figure.ratio:.{3 if figure.ratio < 0.2 else 2}f}",
            "" if figure.target is None else str(figure.target),
            {None: "", True: "met", False: "**missed**"}[figure.is_met],
            *_format_baseline(figure),
        )
        for figure in figures
    ]
    lines = [f"| {' | '.join(row)} |" for row in rows]
    return "\n".join([lines[0], "|---" * len(rows[0]) + "|", *lines[1:]])


def _format_baseline(figure: Figure) -> tuple[str, str]:
    """Return the baseline's median, and the median and the range of our ratios to it."""
    ours, theirs = figure.our_runs, figure.baseline_runs
    if not theirs:
        return "", ""
    median = f"{_number(statistics.median(theirs))} {figure.unit}"
    if min(*ours, *theirs) <= 0:
        return median, ""
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    ratio = statistics.median(ratios)
    loss = 1 - ratio if figure.unit.startswith("/") else ratio - 1
    return median, f"{ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f}){' **worse**' if loss > _TOLERANCE else ''}"


def latency_note(p50_ms: float, p99_ms: float) -> str:
    """Two percentiles for the table."""
    return f"p50 {_number(p50_ms)}, p99 {_number(p99_ms)} ms"


def longest_note(seconds: Sequence[float]) -> str:
    """Describe the longest of several pauses for the table."""
    return f"longest {_number(max(seconds))} s"


def _cell(text: str, note: str) -> str:
    return f"{text} ({note})" if note else text


def _number(value: float) -> str:
    """Format a number with three significant digits, or with all digits before the decimal point."""
    if value == 0 or abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}"

"""The tables of docs/performance.md, docs/concepts.md and the README, from the results of one run of `make bench`.

A value is the median of a side's runs. A side is better only if it was better in every pair of runs.
"""

import functools
import itertools
import json
import statistics
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Any, Final

from tools.generate.markdown import format_table
from tools.project import REPOSITORY

RESULTS: Final = REPOSITORY / "docs/performance.json"
"""`python -m tests.bench publish` writes it."""

Document = Mapping[str, Any]

_OURS: Final = "SharedLogKV"
_ETCD: Final = "etcd"
_NO_WINNER: Final = "no clear winner"


@dataclass(frozen=True, slots=True)
class Row:
    """One figure in a table.

    Attributes:
        figure: Its name in the results.
        label: Describes it without the table's heading, because the README quotes it.
    """

    figure: str
    label: str


SECTIONS: Final[Mapping[str, Sequence[Row]]] = {
    "writes": (
        Row("put-3-1000", "puts of 1,000 clients on 3 servers"),
        Row("put-3-64", "puts of 64 clients on 3 servers"),
        Row("put-3-1", "puts of 1 client on 3 servers"),
        Row("put-3-flush-1000", "puts of 1,000 clients on 3 servers that flush"),
        Row("put-3-flush-1", "puts of 1 client on 3 servers that flush"),
        Row("put-1-1000", "puts of 1,000 clients on 1 server"),
        Row("put-1-1", "puts of 1 client on 1 server"),
        Row("transaction", "transactions of 64 clients on 3 servers"),
    ),
    "zones": (
        Row("zones-put-1", "median put of 1 client across zones"),
        Row("zones-put-leader", "median of 100 puts a second across zones, at the leader"),
        Row("zones-put-spread", "median of 100 puts a second across zones, at all servers"),
    ),
    "reads": (
        Row("range-3-1000", "linearizable reads of 1,000 clients on 3 servers"),
        Row("range-3-1", "linearizable reads of 1 client at a follower"),
        Row("range-linearizable-cpu", "linearizable reads for each CPU second of 1 server"),
        Row("range-serializable-cpu", "serializable reads for each CPU second of 1 server"),
    ),
    "watches": (
        Row("watch-sent", "median time from sending a put to 1 watcher"),
        Row("watch-acknowledged", "median time from a put's acknowledgement to 1 watcher"),
        Row("fan-out-p50", "median time from sending a put to 1,000 watchers"),
        Row("fan-out-p99", "p99 from sending a put to 1,000 watchers"),
        Row("fan-out-cpu", "CPU time of the server of 1,000 watchers"),
        Row("fan-out-missing", "events that 1,000 watchers missed"),
    ),
    "leader": (
        Row("failover-stop", "pause when the leader is stopped in a rollout"),
        Row("failover-crash", "pause when the leader crashes"),
        Row("failover-freeze", "pause when the leader freezes"),
    ),
    "kafka": (
        Row("broker-loss", "pause when a broker is lost, with Kafka's default timeouts"),
        Row("broker-loss-producer", "pause of a plain Kafka producer at the same time"),
        Row("kafka-cut", "pause when only the leader is cut off from Kafka"),
    ),
    "memory and start": (
        Row("memory", "memory of a server with a million keys"),
        Row("bytes-per-key", "memory of one key"),
        Row("peer-start", "start with a million keys beside running servers"),
        Row("start-alone", "cold start with a million keys"),
    ),
    "age": (
        Row("age-start-old-etcd", "cold start with 1,000 keys after 3 million writes"),
        Row("age-start-expired-etcd", "cold start with 1,000 keys after a million expired keys"),
        Row("age-start-large-etcd", "cold start with 2 GiB"),
    ),
    "kubernetes": (
        Row("kubernetes-create", "Kubernetes objects created by 64 clients"),
        Row("kubernetes-write-p50", "median time of a Kubernetes write"),
        Row("kubernetes-write-p99", "p99 of a Kubernetes write"),
        Row("kubernetes-light-write-p50", "median time of a Kubernetes write under light load"),
        Row("kubernetes-light-write-p99", "p99 of a Kubernetes write under light load"),
        Row("kubernetes-start", "start of an API server with 10,000 objects"),
    ),
    "http": (
        Row("http-get", "`eventual` GETs of 64 clients at 1 replica on one core"),
        Row("http-get-cpu", "CPU time of such a GET"),
        Row("https-get-cpu", "CPU time of such a GET with TLS and a token"),
        Row("http-put", "PUTs of 1,000 clients on 3 servers"),
        Row("http-watch", "p99 from sending a PUT to 1,000 watchers"),
    ),
    "backups": (Row("backup", "`slkv backup` to a file"), Row("restore", "`slkv restore` into an empty store")),
}
_ROWS: Final = {row.figure: row for rows in SECTIONS.values() for row in rows}
_ENCRYPTION: Final = (
    Row("encrypted-http-put", "CPU time of a PUT"),
    Row("encrypted-etcd-put", "CPU time of a put over etcd's API"),
    Row("encrypted-http-get", "CPU time of a GET"),
    Row("encrypted-start", "cold start with a million keys"),
)
"""The peer of these figures is a plain store, so they do not count as comparisons with etcd."""
_AGE_COSTS: Final = {
    Row("age-start-old", "cold start after 3 million writes"): "a young store",
    Row("age-start-expired", "cold start after a million expired keys"): "a young store",
    Row("age-undo-recent-cpu", "replica's CPU time for an undo to a recent moment"): "release 0.4",
    Row("age-undo-recent", "`slkv undo` to a recent moment"): "release 0.4",
    Row("age-undo-middle-cpu", "replica's CPU time for an undo to the middle of the log"): "release 0.4",
    Row("age-undo-middle", "`slkv undo` to the middle of the log"): "release 0.4",
    Row("age-bytes-old", "snapshots in the topic after 3 million writes"): "other records",
    Row("age-bytes-expired", "snapshots in the topic after a million expired keys"): "other records",
    Row("age-put", "p99 of a put while a snapshot is written"): "the time before",
    Row("age-deletion", "longest turn of the event loop while 100,000 keys of 10 kB are deleted"): "release 0.4",
    Row("age-backup", "`slkv backup` of 2 GiB"): "release 0.4",
}
"""The peer of each row."""
TABLES: Final = {**SECTIONS, "encryption": _ENCRYPTION, "age-costs": tuple(_AGE_COSTS)}
FLOORS: Final = {
    "1 broker, 1 server": ("append-1", "put-1-1-p50"),
    "3 brokers, 3 servers": ("append-3", "put-3-1-p50"),
    "3 zones, with round trips of 2 ms": ("zones-append", "zones-put-1"),
}
"""The figures of the bare append and of the put, by the label of their row."""
_FAR_APPEND: Final = "zones-append-far"
_SHOWN: Final = [row.figure for rows in TABLES.values() for row in rows]
FIGURES: Final = tuple(dict.fromkeys([*_SHOWN, *(name for names in FLOORS.values() for name in names), _FAR_APPEND]))
HEADLINE: Final = (
    *("put-3-1000", "put-3-1", "range-3-1000"),
    *("failover-crash", "failover-freeze", "broker-loss"),
    *("memory", "peer-start"),
)
KINDS: Final = {
    "writes of a single client": ("put-3-1", "put-3-flush-1", "put-1-1"),
    "writes of many clients": ("put-3-1000", "put-3-64", "put-3-flush-1000", "put-1-1000"),
    "writes across zones": ("zones-put-1", "zones-put-leader", "zones-put-spread"),
    "reads": ("range-3-1000", "range-3-1", "range-linearizable-cpu", "range-serializable-cpu"),
    "delay of a single watcher": ("watch-sent", "watch-acknowledged"),
    "serving 1,000 watchers": ("fan-out-p50", "fan-out-p99", "fan-out-cpu"),
    "pause when the leader hands over or freezes": ("failover-stop", "failover-freeze"),
    "memory": ("memory", "bytes-per-key"),
    "writes of Kubernetes": (
        *("kubernetes-create", "kubernetes-write-p50", "kubernetes-write-p99"),
        *("kubernetes-light-write-p50", "kubernetes-light-write-p99"),
    ),
}
"""If etcd wins several figures of one kind, they share a line in the README."""
_KIND_OF: Final = {name: kind for kind, names in KINDS.items() for name in names}


def find_better_side(figure: Document) -> str:
    """Return the side that was better in every pair, if any. More is better for a rate, and less for all else."""
    sign = 1 if figure["unit"].startswith("/") else -1
    leads = [sign * (our - peer) for our, peer in zip(figure["our_runs"], figure["peer_runs"], strict=True)]
    return _OURS if min(leads) > 0 else _ETCD if max(leads) < 0 else _NO_WINNER


def format_section(name: str, results: Document) -> str:
    """Return one table of the page. It has columns for etcd if etcd was measured."""
    found = [(row.label, results["figures"][row.figure]) for row in SECTIONS[name] if row.figure in results["figures"]]
    if not found:
        return "Not measured."
    if not any(figure["peer_runs"] for _, figure in found):
        return format_table(("", _OURS), [(label, _format_side(figure, "our")) for label, figure in found])
    rows = [
        (
            label,
            _format_side(figure, "our"),
            _format_side(figure, "peer"),
            _format_ratio(figure, _format_factor),
            find_better_side(figure),
        )
        for label, figure in found
    ]
    return format_table(("", _OURS, _ETCD, "Ratio", "Better"), rows)


def format_encryption(results: Document) -> str:
    """Return the table of an encrypted store against a plain one."""
    found = [(row.label, results["figures"][row.figure]) for row in _ENCRYPTION if row.figure in results["figures"]]
    rows = [
        (label, _format_median(figure, "our"), _format_median(figure, "peer"), _format_ratio(figure, "{:.2f}".format))
        for label, figure in found
    ]
    return format_table(("", "Encrypted", "Plain", "Ratio"), rows) if rows else "Not measured."


def format_age_costs(results: Document) -> str:
    """Return the table of old and large stores in which each row names its own peer."""
    rows = [
        (
            row.label,
            _format_side(figure, "our"),
            f"{peer}: {_format_side(figure, 'peer')}" if figure["peer_runs"] else "",
            _format_ratio(figure, _format_factor) if figure["peer_runs"] else "",
        )
        for row, peer in _AGE_COSTS.items()
        if (figure := results["figures"].get(row.figure))
    ]
    return format_table(("", _OURS, "Compared with", "Ratio"), rows) if rows else "Not measured."


def format_floor(results: Document) -> str:
    """Return the table of Kafka's bare append beside the puts of both sides."""
    figures = results["figures"]
    rows = [
        (
            label,
            _format_median(figures[append], "our"),
            *(_format_median(figures[put], side) for side in ("our", "peer")),
        )
        for label, (append, put) in FLOORS.items()
        if append in figures and put in figures
    ]
    if not rows:
        return "Not measured."
    table = format_table(("Median time for 1 client", "Kafka's bare append", f"{_OURS}'s put", f"{_ETCD}'s put"), rows)
    if _FAR_APPEND not in figures:
        return table
    far = _format_median(figures[_FAR_APPEND], "our")
    return f"{table}\n\nFrom outside the zone of the partition's broker, the bare append takes {far}."


def format_headline(results: Document) -> str:
    """Return the README's table, and a list that covers all rows of the page in which etcd is better."""
    figures = results["figures"]
    rows = []
    for name in (name for name in HEADLINE if name in figures):
        figure = figures[name]
        etcd = _format_median(figure, "peer") if figure["peer_runs"] else "needs no broker"
        better = find_better_side(figure) if figure["peer_runs"] else ""
        rows.append((_ROWS[name].label, _format_median(figure, "our"), etcd, better))
    return f"{format_table(('', _OURS, _ETCD, 'Better'), rows)}\n\n{_format_losses(figures)}"


def _format_losses(figures: Document) -> str:
    """Return the number of comparisons that etcd wins, and a line with its lead for each kind."""
    compared = [name for name in _ROWS if name in figures and figures[name]["peer_runs"]]
    lost = [name for name in compared if find_better_side(figures[name]) == _ETCD]
    sentence = f"etcd is better in {len(lost)} of the [{len(compared)} comparisons](docs/performance.md)"
    groups: dict[str, list[str]] = {}
    for name in lost:
        groups.setdefault(_KIND_OF.get(name, name), []).append(name)
    lines = [
        f"- {kind if len(names) > 1 else _ROWS[names[0]].label}{_format_lead([figures[name] for name in names])}"
        for kind, names in groups.items()
    ]
    return "\n".join([f"{sentence}, by these factors:", "", *lines]) if lost else f"{sentence}."


def _format_lead(figures: Sequence[Document]) -> str:
    """Return the range of the winner's factors after a colon. A figure without ratios has no factor."""
    medians = [statistics.median(ratios) for ratios in map(_list_ratios, figures) if ratios]
    if not (factors := [max(median, 1 / median) for median in medians]):
        return ""
    least, most = _format_factor(min(factors)), _format_factor(max(factors))
    return f": **{least}**" if least == most else f": **{least} to {most}**"


def format_conditions(results: Document) -> str:
    """Return the sentences that say when, where and what was measured."""
    text = "All figures are from {date}, on a machine with {machine}. The programs were {versions}, and the compiled "
    text = f"{text}replica.".format(**results["conditions"])
    for table, conditions in results.get("table_conditions", {}).items():
        other = [
            conditions[key] for key in ("date", "machine", "versions") if conditions[key] != results["conditions"][key]
        ]
        text += f" The table on {table} is from another run" + (f": {'; '.join(other)}." if other else ".")
    if results["failed"]:
        text += f" These measurements failed, so some of their rows are missing: {', '.join(results['failed'])}."
    return _wrap(text)


def _wrap(text: str) -> str:
    return textwrap.fill(text, 120, break_on_hyphens=False)


def _format_side(figure: Document, side: str) -> str:
    """Return the median and its note.

    The note on the longest pause has one more digit than other values. The median beside it gets that digit too.
    Otherwise rounding could make the median look longer than the longest pause.
    """
    note = figure["our_note" if side == "our" else "peers_note"]
    median = _format_median(figure, side, extra_digits=1 if note.startswith("longest") else 0)
    return f"{median} ({note})" if note else median


def _format_median(figure: Document, side: str, *, extra_digits: int = 0) -> str:
    """Return the median and its unit. If a side is better, the number has enough digits to show that."""
    if figure["peer_runs"] and find_better_side(figure) != _NO_WINNER:
        ours, peers = statistics.median(figure["our_runs"]), statistics.median(figure["peer_runs"])
        extra_digits = max(extra_digits, _count_extra_digits(ours, peers))
    number, unit = _format_number(statistics.median(figure[f"{side}_runs"]), extra_digits), figure["unit"]
    return number + unit if unit.startswith("/") else f"{number} {unit}".strip()


def _format_ratio(figure: Document, format_number: Callable[[float], str]) -> str:
    """Return the median and the range of our value divided by the peer's; nothing if a value is not positive."""
    if not (ratios := _list_ratios(figure)):
        return ""
    median, least, most = (format_number(select(ratios)) for select in (statistics.median, min, max))
    return median if least == most else f"{median} ({least} to {most})"


def _list_ratios(figure: Document) -> list[float]:
    if min(*figure["our_runs"], *figure["peer_runs"]) <= 0:
        return []
    return [our / peer for our, peer in zip(figure["our_runs"], figure["peer_runs"], strict=True)]


def _format_factor(factor: float) -> str:
    """Return a factor with enough digits to tell it from 1."""
    return _format_number(factor, _count_extra_digits(factor, 1))


def _count_extra_digits(first: float, second: float) -> int:
    """Return the number of further digits with which unequal values look unequal."""
    if first == second:
        return 0
    return next(extra for extra in itertools.count() if _format_number(first, extra) != _format_number(second, extra))


def _format_number(value: float, extra_digits: int) -> str:
    """Return a value with two significant digits, or three from 100 on, plus `extra_digits`."""
    digits = (3 if abs(value) >= 99.5 else 2) + extra_digits
    return f"{Decimal(f'{value:.{digits - 1}e}'):,f}" if value else "0"


def _fill(format_block: Callable[[Document], str]) -> str:
    return format_block(json.loads(RESULTS.read_text())) if RESULTS.exists() else "Not measured."


BLOCKS: Final[Mapping[str, Callable[[], str]]] = {
    "headline": functools.partial(_fill, format_headline),
    "encryption": functools.partial(_fill, format_encryption),
    "age-costs": functools.partial(_fill, format_age_costs),
    "floor": functools.partial(_fill, format_floor),
    "conditions": functools.partial(_fill, format_conditions),
    **{name: functools.partial(_fill, functools.partial(format_section, name)) for name in SECTIONS},
}
"""The function that returns each block, by the name in its marker."""

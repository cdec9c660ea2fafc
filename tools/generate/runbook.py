"""The tables of docs/operations.md: the advice for each reason, and the list of outages."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from sharedlogkv.api.reasons import OUTAGES, Reason, Table
from sharedlogkv.cli.plugin.advice import SCALING_STEPS, STEPS, Step
from tools.generate.markdown import format_table

_CHANGING_VERBS: Final = ("annotate", "backup", "rescue", "restart", "resume")
"""A row has only a command that solves its problem. Those that show details or open an editor would fill the page."""


def _format_reasons(table: Table) -> str:
    return _format_advice({reason: STEPS[reason] for reason in Reason if reason.row.table is table})


def _format_advice(steps: Mapping[str, Step]) -> str:
    names_by_step: dict[Step, list[str]] = {}
    for reason, step in steps.items():
        names_by_step.setdefault(step, []).append(f'<a id="{reason.lower()}"></a>`{reason}`')
    rows = [(", ".join(names), _format_step(step)) for step, names in names_by_step.items()]
    return format_table(("Reason", "What to do"), rows)


def _format_step(step: Step) -> str:
    words = (step.command or "").format(kubectl="kubectl", cluster="kubectl", name="NAME", options="").split()
    return f"{step.text} Command: `{' '.join(words)}`" if set(words) & set(_CHANGING_VERBS) else step.text


def _format_outages() -> str:
    rows = [(f"[{reason.value}](#{reason.value.lower()})", *cells) for reason, cells in OUTAGES.items()]
    return format_table(("Reason", "Requests that fail", "State"), sorted(rows, key=lambda row: row[1]))


BLOCKS: Final[Mapping[str, Callable[[], str]]] = {
    "outages": _format_outages,
    "advice on scaling": partial(_format_advice, SCALING_STEPS),
    **{f"advice on {table.value}": partial(_format_reasons, table) for table in Table},
}

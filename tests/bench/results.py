"""The results of a run as a file, and the part of them that is committed for the manual's tables."""

import json
import traceback
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Self

from tests.bench.errors import BenchError
from tests.bench.figures import Figure
from tools.generate.performance import FIGURES, TABLES


@dataclass(slots=True)
class Results:
    """The results of the measurements on one machine and one version of the product.

    Attributes:
        conditions: The machine, the programs' versions, the date and the digest of the product's code.
        figures: Each figure's fields, by its name.
        failed: The error of each measurement that has failed, by its name.
    """

    conditions: dict[str, str]
    figures: dict[str, dict[str, Any]] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)

    @classmethod
    def read(cls, path: Path) -> Self:
        """Read a file that `measure` has written."""
        return cls(**json.loads(path.read_text()))

    @classmethod
    def resume(cls, path: Path, conditions: dict[str, str]) -> Self:
        """Return the results in a file if they have these conditions, and otherwise empty results."""
        if path.exists() and (earlier := cls.read(path)).conditions == conditions:
            return earlier
        return cls(conditions)

    def measure(self, name: str, measurement: Callable[[], Iterable[Figure]], path: Path) -> list[Figure]:
        """Run a measurement, save all results, and return its figures. After an error, its earlier figures stay."""
        figures: list[Figure] = []
        self.failed[name] = "interrupted"
        try:
            for figure in measurement():
                figures.append(figure)
                self.figures[figure.name] = asdict(figure)
            del self.failed[name]
        except Exception as error:  # noqa: BLE001 # one failure must not cost the other measurements
            traceback.print_exc()
            self.failed[name] = f"{type(error).__name__}: {error}"
        finally:
            path.write_text(json.dumps(asdict(self), ensure_ascii=False, indent=1))
        return figures

    def format_published(self, measurements: Iterable[str]) -> str:
        """Return the file from which the tables are generated, with one line for each figure that they show."""
        head = {"conditions": self.conditions, "failed": [name for name in measurements if name in self.failed]}
        return _format(head, self.figures)

    def replace_table(self, published: str, table: str) -> str:
        """Return a published file in which one table has these results and their conditions.

        Raises:
            BenchError: These results lack a figure of the table.
        """
        names = [row.figure for row in TABLES[table]]
        if missing := [name for name in names if name not in self.figures]:
            raise BenchError(f"the table {table} needs figures that the run lacks: {' '.join(missing)}")
        head = json.loads(published)
        figures = head.pop("figures") | {name: self.figures[name] for name in names}
        head.setdefault("table_conditions", {})[table] = self.conditions
        return _format(head, figures)


def _format(head: Mapping[str, Any], figures: Mapping[str, Any]) -> str:
    lines = [f' "{key}": {_dump(value)},' for key, value in head.items()]
    rows = [f'  "{name}": {_dump(_select(figures[name]))}' for name in FIGURES if name in figures]
    return "\n".join(["{", *lines, ' "figures": {', ",\n".join(rows), " }", "}", ""])


def _select(figure: Mapping[str, Any]) -> dict[str, Any]:
    runs = {key: [float(f"{value:.5g}") for value in figure[key]] for key in ("our_runs", "peer_runs")}
    return {"unit": figure["unit"], **runs, **{key: figure[key] for key in ("our_note", "peers_note")}}


def _dump(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)

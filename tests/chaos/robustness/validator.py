"""Runs etcd's package `tests/robustness/validate`, unchanged, through the program in `go/`."""

import json
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.chaos.robustness.etcd_reports import Document, EtcdHistory
from tests.support.go_program import build_go, cached
from tools.commands import run

SOURCE: Final = Path(__file__).with_name("go")
PROGRAM: Final = cached("sharedlogkv-chaos/robustness")
FOLDER_NAME: Final = "etcd"
"""Name of the folder with the validator's input and output, in the folder of a run."""


@dataclass(frozen=True, slots=True)
class Validation:
    """Result of the validator.

    Attributes:
        operations: number of operations that it has found linearizable.
        events: number of watch events that it has accepted.
        failures: the first error of each history that has one.
    """

    operations: int
    events: int
    failures: list[str]


def build() -> None:
    """Build the program. Raises the errors of `build_go`."""
    build_go(SOURCE, PROGRAM)


def write_history(history: EtcdHistory, folder: Path) -> None:
    """Write a history into a new folder, in the layout that etcd's `report.LoadClientReports` reads."""
    folder.mkdir(parents=True)
    (folder / "persisted.json").write_text(json.dumps(history.persisted))
    (folder / "traffic.json").write_text(json.dumps({"expectuniquerevision": history.has_unique_revisions}))
    _write_lines(folder / "client-0/operations.json", history.operations)  # Each operation names its own client.
    for client, watches in history.watches.items():
        _write_lines(folder / f"client-{client}/watch.json", watches)


def validate(folders: Sequence[Path]) -> Validation:
    """Validate the history in each folder.

    Raises:
        CommandFailed: the program was not built, or a folder has no history.
    """
    run(str(PROGRAM), "validate", *map(str, folders), timeout_seconds=3600.0)
    verdicts = {folder: json.loads((folder / "verdict.json").read_text()) for folder in folders}
    return Validation(
        operations=sum(verdict["operations"] for verdict in verdicts.values()),
        events=sum(verdict["events"] for verdict in verdicts.values()),
        failures=[
            f"etcd's validator rejects {folder}: {verdict['error']}"
            for folder, verdict in verdicts.items()
            if verdict["error"]
        ],
    )


def _write_lines(path: Path, documents: Iterable[Document]) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(json.dumps(document) + "\n" for document in documents))

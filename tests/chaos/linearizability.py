"""Checks that each key of a history is linearizable. The program in `go/` does this with the library Porcupine.

Source: Horn and Kroening, "Faster linearizability checking via P-compositionality", 2015.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from tests.support.go_program import build_go, cached
from tools.commands import run

SOURCE: Final = Path(__file__).with_name("go")
PROGRAM: Final = cached("sharedlogkv-chaos/linearizable")


@dataclass(frozen=True, slots=True)
class Verdict:
    """Result of the checker.

    Attributes:
        keys: number of checked keys.
        operations: number of checked operations.
        failures: descriptions of the keys that are not linearizable, or for which the check took too long.
    """

    keys: int
    operations: int
    failures: list[str]


def build() -> None:
    """Build the checker. Raises the errors of `build_go`."""
    build_go(SOURCE, PROGRAM)


def check_linearizability(history: Path, *, seconds_per_key: float = 60.0) -> Verdict:
    """Check a history. If a key fails, a drawing of its history is stored in the same folder.

    Raises:
        CommandFailed: the checker was not built, or the file is not a history.
    """
    limits = ("-seconds", str(seconds_per_key), "-drawings", str(history.parent))
    report: dict[str, Any] = json.loads(run(str(PROGRAM), *limits, str(history), timeout_seconds=3600.0))
    return Verdict(report["keys"], report["operations"], [_describe(failure) for failure in report["failures"]])


def _describe(failure: dict[str, Any]) -> str:
    explained, unexplained = failure["explained"] or ["nothing"], failure["unexplained"] or ["nothing"]
    return "\n    ".join(
        [
            f"key {failure['key']} is {failure['verdict']}; the longest valid order of its operations ends with",
            *explained,
            "and these operations do not fit:",
            *unexplained,
        ]
    )

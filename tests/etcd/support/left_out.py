"""Reads `left_out.toml`, the list of the cases that a judge does not run."""

import tomllib
from pathlib import Path
from typing import Final

LIST: Final = Path(__file__).parents[1] / "left_out.toml"


def left_out(judge: str) -> dict[str, str]:
    """Return the reason for each case of a judge that is left out."""
    groups = tomllib.loads(LIST.read_text()).get(judge, [])
    return {case: group["reason"] for group in groups for case in group["cases"]}

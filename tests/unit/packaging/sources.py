"""The text files of the project."""

import re
from pathlib import Path

from tools.project import REPOSITORY

TEXTS = {".cfg", ".json", ".md", ".py", ".sh", ".toml", ".txt", ".xml", ".yaml", ".yml", ""}


def sources() -> list[Path]:
    """Return the files that are the project's: no caches, no virtual environment, nothing built."""
    built = re.compile(r"\..*|.*\.egg-info|build")
    roots = [p for p in REPOSITORY.iterdir() if not built.fullmatch(p.name)]
    files = [f for root in roots for f in ([root] if root.is_file() else root.rglob("*")) if f.is_file()]
    return [f for f in [*files, REPOSITORY / ".ci/run"] if f.suffix in TEXTS and "__pycache__" not in f.parts]

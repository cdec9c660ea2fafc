"""The paths of this checkout, and the project's version. pyproject.toml is the only source of the version."""

import runpy
import tomllib
from pathlib import Path
from typing import Final

NEWEST_PYTHON: Final = "3.14"
NEWEST_VENV: Final = f"build/venv-{NEWEST_PYTHON}"

REPOSITORY: Final = Path(__file__).parents[1]
CHART: Final = REPOSITORY / "charts/sharedlogkv"
CRD: Final = REPOSITORY / "crds/sharedlogkvs.sharedlog.dev.yaml"

VERSION: Final[str] = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["version"]
DEFAULT_IMAGE: Final = f"localhost/sharedlogkv:{VERSION}"


def find_commit() -> str:
    """Return the commit of this checkout as `--version` names it, or "". The tools also run without the packages."""
    return str(runpy.run_path(str(REPOSITORY / "client/sharedlogkv/commit.py"))["find_commit"]())

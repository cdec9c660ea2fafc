"""Commands of setuptools that record the commit in a wheel and in a source archive. Both pyproject.toml name them."""

import os
import runpy
from pathlib import Path
from typing import Final

from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

_CLIENT: Final = Path(os.path.relpath(Path(__file__).parents[1]))


def _record_commit(package: Path) -> None:
    """Write the record into a copy of the package. An unknown commit also replaces the record of an earlier build."""
    module = runpy.run_path(str(_CLIENT / "sharedlogkv/commit.py"))
    record = package / module["RECORD_NAME"]
    package.mkdir(parents=True, exist_ok=True)
    record.write_text(module["find_commit"]())


class BuildWithCommit(build_py):
    """Adds the record to a wheel."""

    def run(self) -> None:
        """Copy the packages, and record the commit."""
        super().run()
        _record_commit(Path(self.build_lib, "sharedlogkv"))


class ArchiveWithCommit(sdist):
    """Adds the record to a source archive, and this file, which the build from the archive needs."""

    def make_release_tree(self, base_dir: str | os.PathLike[str], files: list[str]) -> None:
        """Copy the sources, and record the commit."""
        super().make_release_tree(base_dir, [*files, str(_CLIENT / "build_commands/__init__.py")])
        _record_commit(Path(base_dir, _CLIENT, "sharedlogkv"))

"""Finds the commit that the programs were made from, for `--version`.

A build records the commit in the file `COMMIT` beside this module: `client/build_commands/` for pip, and the
Dockerfile for the image. In a checkout, git knows it. Builds load this file by its path, so it imports only the
standard library.
"""

import argparse
import os
import re
import subprocess
from pathlib import Path
from typing import Any, Final

RECORD_NAME: Final = "COMMIT"
_PACKAGE: Final = Path(__file__).resolve().parent
_SOURCE_FOLDERS: Final = ("client/sharedlogkv", "operator/sharedlogkv_operator", "replica/sharedlogkv_replica")


def find_commit() -> str:
    """Return the abbreviated commit, with `-dirty` if tracked files differed from it. Return "" if it is unknown."""
    try:
        return (_PACKAGE / RECORD_NAME).read_text().strip()
    except OSError:
        return _ask_git(_PACKAGE.parent.parent)


def _ask_git(root: Path) -> str:
    """Return the commit of the checkout in `root`. A repository further up is somebody else's, and does not count."""
    if root / _SOURCE_FOLDERS[0] != _PACKAGE or not all((root / folder).is_dir() for folder in _SOURCE_FOLDERS):
        return ""
    git = ("git", f"--git-dir={root / '.git'}", f"--work-tree={root}", "--no-optional-locks")
    command = (*git, "status", "--porcelain=v2", "--branch", "--untracked-files=no")
    # In a hook of another repository, variables such as GIT_INDEX_FILE point to that repository.
    environ = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    try:
        status = subprocess.run(command, env=environ, capture_output=True, check=True, timeout=10).stdout
    except (OSError, subprocess.SubprocessError):
        return ""
    head = re.search(rb"^# branch\.oid ([0-9a-f]{8})", status, re.MULTILINE)
    if head is None:
        return ""
    is_dirty = any(not line.startswith(b"#") for line in status.splitlines())
    return head[1].decode() + ("-dirty" if is_dirty else "")


def add_version_option(parser: argparse.ArgumentParser, name_and_version: str) -> None:
    """Add `--version`, which prints for example `slkv 1.2.3 (commit 0a1b2c3d)`. Git runs only for this option."""

    class PrintVersion(argparse.Action):
        def __call__(self, *_: Any, **__: Any) -> None:
            commit = find_commit()
            print(f"{name_and_version} (commit {commit})" if commit else name_and_version)
            parser.exit()

    summary = "show the version and the commit, and exit"
    parser.add_argument("--version", action=PrintVersion, nargs=0, dest=argparse.SUPPRESS, help=summary)

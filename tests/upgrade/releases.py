"""The earlier releases, as the repository's history has them. To add a release, add its commit to `RELEASES`."""

import shutil
import subprocess
import sys
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tools.project import REPOSITORY


@dataclass(frozen=True)
class Release:
    """A commit that users may run.

    Attributes:
        commit: The commit.
        has_revisions: False for the release without revisions, leases, access control and a Python client. Its replicas
            can't serve a store together with later ones.
    """

    commit: str
    has_revisions: bool = True

    def __str__(self):
        return self.commit

    @property
    def is_in_history(self):
        """False in a shallow clone or in an archive of the sources."""
        command = ["git", "-C", REPOSITORY, "cat-file", "-e", f"{self.commit}^{{commit}}"]
        return bool(shutil.which("git")) and subprocess.run(command, capture_output=True, check=False).returncode == 0

    def unpack(self):
        """Return a folder with the release's files."""
        folder = REPOSITORY / "build/releases" / self.commit
        if not folder.exists():
            folder.parent.mkdir(parents=True, exist_ok=True)
            archive = subprocess.run(["git", "-C", REPOSITORY, "archive", self.commit], capture_output=True, check=True)
            with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
                extract = ["tar", "--extract", "--one-top-level=files"]
                subprocess.run(extract, input=archive.stdout, cwd=scratch, check=True)
                with suppress(OSError):  # another process was faster
                    Path(scratch, "files").rename(folder)
        return folder

    def replica_program(self):
        """Return the words that start the release's replica, with today's dependencies."""
        return ("env", f"PYTHONPATH={self.unpack() / 'replica'}", sys.executable, "-m", "sharedlogkv_replica")

    @property
    def image(self):
        """The name of the image that `tests.upgrade.images` builds."""
        return f"localhost/sharedlogkv:{self.commit}"


RELEASES = (
    Release("b693092", has_revisions=False),
    Release("a98a1b3"),
)
SAME_FORMAT_RELEASES = (Release("45c029e"),)
"""Releases that store data in the format of the last one in `RELEASES`. Only their replicas are tested."""


def for_each(releases):
    """Return a decorator that runs a test for each release, as its argument `release`.

    A release whose commit is missing can't be run, so its cases are skipped. Its stored samples are still tested.
    """
    reason = "the history lacks this release: run `git fetch --unshallow`. Only its stored samples are tested"
    cases = [pytest.param(each, marks=pytest.mark.skipif(not each.is_in_history, reason=reason)) for each in releases]
    return pytest.mark.parametrize("release", cases, ids=str)


each_release = for_each(RELEASES)
each_release_with_revisions = for_each([release for release in RELEASES if release.has_revisions])
each_release_without_revisions = for_each([release for release in RELEASES if not release.has_revisions])
each_release_that_joins_a_store = for_each(
    [release for release in (*RELEASES, *SAME_FORMAT_RELEASES) if release.has_revisions]
)

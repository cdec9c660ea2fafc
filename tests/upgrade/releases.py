"""The earlier releases, as the repository's history has them. To add a release, add its commit to `RELEASES`."""

import json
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
        has_etcd_api: False for the releases before etcd's API.
        has_digests: False for the releases whose replicas do not compare their maps.
        saves_spec: False for the releases whose operator does not keep a spec through a rollback (ADR 23).
        former_dependencies: The pure Python packages that its operator needs, and that today's image lacks.
    """

    commit: str
    has_revisions: bool = True
    has_etcd_api: bool = True
    has_digests: bool = True
    saves_spec: bool = True
    former_dependencies: tuple[str, ...] = ()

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

    def read_statuses(self):
        """Return the recorded `/status` of a replica of the release, by write mode."""
        return json.loads((REPOSITORY / "tests/upgrade/samples" / self.commit / "status.json").read_text())

    def replica_program(self):
        """Return the words that start the release's replica, with today's dependencies."""
        path = ":".join(str(self.unpack() / folder) for folder in ("replica", "client", "server-common"))
        return ("env", f"PYTHONPATH={path}", sys.executable, "-m", "sharedlogkv_replica")

    @property
    def image(self):
        """The name of the image that `tests.upgrade.images` builds."""
        return f"localhost/sharedlogkv:{self.commit}"


RELEASE_0_2 = Release("563ddf4", has_digests=False, saves_spec=False, former_dependencies=("croniter==8.0.1",))
RELEASE_0_3 = Release("caae855")
RELEASE_0_4 = Release("b905986")
RELEASES = (
    Release("b693092", has_revisions=False, has_etcd_api=False, has_digests=False, saves_spec=False),
    Release("a98a1b3", has_etcd_api=False, has_digests=False, saves_spec=False),
    RELEASE_0_2,
    RELEASE_0_3,
    RELEASE_0_4,
)
WITHOUT_ENCRYPTION = RELEASES[: RELEASES.index(RELEASE_0_4)]
EARLY_STATES = (Release("45c029e", has_etcd_api=False, has_digests=False, saves_spec=False),)
"""Commits between two releases that already had the version and the formats of the later one. Only their replicas are
tested."""


def for_each(releases, *, slow=()):
    """Return a decorator that runs a test for each release, as its argument `release`.

    A release whose commit is missing can't be run, so its cases are skipped. Its stored samples are still tested.
    The cases of the releases in `slow` get the marker `slow`, so CI leaves them to the nightly run.
    """
    reason = "the history lacks this release: run `git fetch --unshallow`. Only its stored samples are tested"

    def build_case(release):
        is_missing = pytest.mark.skipif(not release.is_in_history, reason=reason)
        return pytest.param(release, marks=[is_missing, pytest.mark.slow] if release in slow else [is_missing])

    return pytest.mark.parametrize("release", [build_case(release) for release in releases], ids=str)


_WITH_REVISIONS = [release for release in RELEASES if release.has_revisions]
_JOINING = [*_WITH_REVISIONS, *EARLY_STATES]
_SAVING_NO_SPEC = [release for release in _WITH_REVISIONS if not release.saves_spec]

each_release = for_each(RELEASES, slow=RELEASES[:-1])
each_release_with_revisions = for_each(_WITH_REVISIONS, slow=RELEASES[:-1])
each_release_without_revisions = for_each(
    [release for release in RELEASES if not release.has_revisions], slow=RELEASES[:-1]
)
each_release_that_joins_a_store = for_each(_JOINING, slow=[*RELEASES[:-1], *EARLY_STATES])
each_release_that_saves_no_spec = for_each(_SAVING_NO_SPEC, slow=_SAVING_NO_SPEC[:-1])
each_release_without_etcd_api = for_each([each for each in _JOINING if not each.has_etcd_api], slow=EARLY_STATES)
each_release_without_tenants = for_each([RELEASE_0_2])
"""Of the releases before quotas and the management of users, the one with etcd's API."""

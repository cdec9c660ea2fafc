"""Finds the places where a checkout does not show its repository's content.

The content of a file tells some of them, also in a copy without `.git`. Only git knows the others.
"""

import collections
import contextlib
import os
import re
import subprocess
from pathlib import Path
from typing import Final

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.transfer.folders import names

_STAND_INS: Final = {
    re.compile(
        rb"version https://(git-lfs|hawser)\.github\.com/spec/v1\s+(ext-.*\n)*oid sha256:\w{64}\s+size \d+\s*\Z"
    ): "it is a pointer of Git LFS; run `git lfs pull`",
    re.compile(rb"/annex/objects/[A-Z0-9_]+-\S*-\S+\s*\Z"): "it is a pointer of git-annex; run `git annex get`",
    re.compile(rb"\0GITCRYPT\0"): "git-crypt has encrypted it; run `git-crypt unlock`",
}
_CONFLICT: Final = re.compile(rb"(?>.*?(?:^|\xef\xbb\xbf)<{7,}\s)(?>.*?^={7,}\r?$).*?^>{7}", re.DOTALL | re.MULTILINE)
_SUBMODULE_PATH: Final = re.compile(rb'^[ \t]*path[ \t]*=[ \t]*"?(.*?)"?[ \t\r]*$', re.MULTILINE)
_HOOK_VARIABLES: Final = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")
"""In a hook of git, they name the hook's repository."""


class Checkout:
    """Git's knowledge of the files. All paths are absolute, and have no links.

    Attributes:
        absent: by folder, the names that a sparse checkout lacks.
        ignored: the files that git ignores.
    """

    def __init__(self) -> None:
        self.absent = collections.defaultdict[bytes, set[bytes]](set)
        self.ignored: set[bytes] = set()
        self._faults: dict[bytes, str] = {}

    def enter(self, folder: bytes, *, is_source: bool, needs_git: bool) -> None:
        """Ask git if the folder is the top of a checkout, or if it is the source and lies in one."""
        path = Path(os.fsdecode(folder))
        if not any(os.path.lexists(top / ".git") for top in (path, *(path.parents if is_source else ()))):
            if is_source and needs_git:
                streams.note(f"warning: {path} is in no checkout of git, so --skip-ignored may leave out nothing")
            return
        try:
            for line in (tracked := _ask_git(folder, "ls-files", "-z", "-t", "--stage")):
                state, _, name = line.partition(b"\t")
                self._add_tracked(os.path.join(folder, name), state)
            if tracked or not _ask_git(folder, "check-ignore", "."):  # a folder such as build/ is named on purpose
                ignored = _ask_git(folder, "ls-files", "-z", "--others", "--ignored", "--exclude-standard")
                self.ignored.update(os.path.join(folder, name) for name in ignored)
        except OSError as error:
            if needs_git:
                raise CommandFailed(f"--skip-ignored needs git, which fails in {path}: {error}") from error
            streams.note(f"warning: git can't tell whether {path} has unmerged, absent or ignored files: {error}")

    def _add_tracked(self, path: bytes, state: bytes) -> None:
        tag, mode, _, stage = state.split()
        if stage != b"0":
            self._faults[path] = "git has not merged it; solve the conflict, and run `git add`"
        elif tag == b"S" and not os.path.lexists(path):
            while not os.path.lexists(folder := os.path.dirname(path)):
                path = folder
            self.absent[folder].add(os.path.basename(path))
        elif mode == b"120000" and not os.path.islink(path) and _has_no_links(os.path.dirname(path)):
            self._faults[path] = "git has written this link as text; clone with `-c core.symlinks=true`"

    def find_fault(self, path: bytes, content: bytes) -> str | None:
        """Return why a file's content is certainly not the wanted value; None if it may be."""
        return next((reason for form, reason in _STAND_INS.items() if form.match(content)), self._faults.get(path))


def has_conflict_markers(content: bytes) -> bool:
    """Return whether a text has all three markers. That proves nothing: a text about git has them too."""
    return b"<<<<<<<" in content and _CONFLICT.match(content) is not None


def is_missing_submodule(real: bytes) -> bool:
    """Return whether a folder is empty, and the `.gitmodules` of a folder above it names it."""
    with os.scandir(real) as entries:
        if any(entry.name != names.GIT for entry in entries):
            return False
    folder = Path(os.fsdecode(real))
    for top in folder.parents:
        with contextlib.suppress(OSError):
            modules = top / ".gitmodules"
            if modules.is_file() and bytes(folder.relative_to(top)) in _SUBMODULE_PATH.findall(modules.read_bytes()):
                return True
    return False


def _has_no_links(folder: bytes) -> bool:
    return os.path.isdir(folder) and _ask_git(folder, "config", "-z", "--bool", "core.symlinks") == [b"false"]


def _ask_git(folder: bytes, *words: str) -> list[bytes]:
    """Return the parts of git's output. The repository's settings can start no program, and nothing is fetched."""
    environ = {name: value for name, value in os.environ.items() if name not in _HOOK_VARIABLES}
    command = ["git", "-c", "core.fsmonitor=", *words]
    done = subprocess.run(
        command, cwd=folder, env=environ | {"GIT_ALLOW_PROTOCOL": ""}, capture_output=True, check=False
    )
    if done.returncode not in (0, 1):  # 1 means that nothing was found
        raise OSError(os.fsdecode(done.stderr).partition("\n")[0])
    return [part for part in done.stdout.split(b"\0") if part]

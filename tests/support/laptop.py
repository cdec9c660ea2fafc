"""A user's machine for the demo: a copy of its files, few programs, and no root."""

import os
import pwd
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tools.project import REPOSITORY

PROGRAMS = ("bash", "cat", "curl", "env", "grep", "make", "rm", "sed", "wc")
"""macOS has all of them."""
FILES = ("Makefile", "pyproject.toml", "client/sharedlogkv/commit.py", "demo/*.*", "dist/*", "examples/*", "tools/*.py")


class Laptop:
    """Runs `make` in `folder`. With `user`, it runs as this user, and with the system's Python."""

    def __init__(self, folder: Path, user: str | None) -> None:
        self.folder = folder
        self._user = user
        for pattern in (*FILES, "tools/testbed/*"):
            for file in filter(Path.is_file, REPOSITORY.glob(pattern)):
                copy = folder / file.relative_to(REPOSITORY)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file, copy)
        (folder / "bin").mkdir()
        for name in PROGRAMS:
            (folder / "bin" / name).symlink_to(shutil.which(name))
        (folder / "bin/python3").symlink_to("/usr/bin/python3" if user else Path(sys.executable).resolve())
        if user:
            shutil.chown(folder, user)

    def add_stand_in(self, name: str, script: str = "") -> None:
        """Add a program that records its call, and then runs a shell script."""
        program = self.folder / "bin" / name
        program.write_text(f'#!/bin/sh\necho {name} "$@" >> {self.folder}/calls\n{script}\n')
        program.chmod(0o755)

    def list_calls(self) -> list[str]:
        """Return the command lines of the stand-ins."""
        calls = self.folder / "calls"
        return calls.read_text().splitlines() if calls.exists() else []

    def start_make(self, *words: str, **environ: str) -> subprocess.Popen[str]:
        """Start `make` in a process group of its own."""
        user = self._user
        return subprocess.Popen(
            ["make", *words],
            cwd=self.folder,
            env={"PATH": f"{self.folder}/bin", "HOME": os.fspath(self.folder), **environ},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            **({"user": user, "group": pwd.getpwnam(user).pw_gid, "extra_groups": []} if user else {}),
        )

    def make(self, *words: str, fails: bool = False, **environ: str) -> str:
        """Run `make`, check its status, and return its output."""
        shown = ""
        with self.start_make(*words, **environ) as process:
            for line in process.stdout:
                print(line, end="", flush=True)
                shown += line
        assert bool(process.returncode) == fails, shown
        assert "Traceback" not in shown
        return shown


@contextmanager
def temporary_laptop(user: str | None = None) -> Iterator[Laptop]:
    """Yield a laptop outside pytest's folders, which other users cannot enter."""
    with tempfile.TemporaryDirectory() as folder:
        yield Laptop(Path(folder), user)

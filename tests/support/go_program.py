"""Builds the tests' Go programs into the user's cache."""

import os
from pathlib import Path
from typing import Final

from tools.commands import run
from tools.testbed import toolchain

_CACHE: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
_BUILD_SECONDS: Final = 1800.0


def cached(name: str) -> Path:
    """Returns the cache path of a program, which may not be built yet. `name` may contain slashes."""
    return _CACHE / name


def build_go(source: Path, program: Path) -> None:
    """Builds the module in the folder `source`, unless nothing has changed (Go's cache knows).

    Raises:
        CommandFailed: Go is missing or too old, or the module proxy is unreachable.
    """
    program.parent.mkdir(parents=True, exist_ok=True)
    words = (str(toolchain.go()), "build", "-C", str(source), *toolchain.GO_FLAGS, "-o", str(program), ".")
    # Without cgo, all Go programs of the tests share the standard library's packages in Go's cache.
    run(*words, environ={**os.environ, "GOGC": "400", "CGO_ENABLED": "0"}, timeout_seconds=_BUILD_SECONDS)

"""The warnings about encryption: encrypted data becomes plain, or a setting of encryption has no effect.

These cases are not errors, because existing scripts must keep working. Each warning goes to standard error at once,
and later into the member `warnings` of the command's result.
"""

import os
from collections.abc import Mapping
from typing import Any, Final

from sharedlogkv.cli.terminal import streams

TEMPORARY_FILES: Final = "this command's temporary files; a TMPDIR in memory keeps them off the disk"

warnings: Final[list[str]] = []
"""The warnings of the running command."""


def warn(message: str) -> None:
    """Show a warning once, and keep it for the result."""
    if message not in warnings:
        warnings.append(message)
        streams.note(f"warning: {message}")


def warn_of_copy(source: str, target: str) -> None:
    """Warn that the data of an encrypted source goes to a plain target."""
    warn(f"{source} is encrypted, but its data is not encrypted in {target}")


def warn_of_variables(*names: str, cause: str) -> None:
    """Warn of each of these variables that is set."""
    for name in filter(os.environ.get, names):
        warn(f"{name} is not used, because {cause}")


def add_warnings(result: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a result with these warnings before its own."""
    return {**result, "warnings": [*warnings, *result.get("warnings", ())]} if warnings else result

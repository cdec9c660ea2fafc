"""The limit of open files, for the replica and the operator."""

import contextlib
import resource
from typing import Final

_MACOS_OPEN_FILES: Final = 10_240  # macOS has no hard limit, but may refuse a soft limit above OPEN_MAX


def raise_file_limit() -> None:
    """Allow as many open files as possible. Each connection needs one, and many systems default to 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    for limit in (hard, max(soft, _MACOS_OPEN_FILES)):
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
            return

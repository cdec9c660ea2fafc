"""Keeps two runs of the pipeline or the demo from using the same testbed."""

import fcntl
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path


class TestbedInUse(Exception):
    """Another run uses a testbed that this run would take down."""

    __test__ = False  # for pytest


@contextmanager
def reserve_testbeds(names: Iterable[str], *, folder: Path | None = None) -> Iterator[None]:
    """Reserve testbeds while the block runs: other runs of the pipeline and of the demo refuse to use them.

    Args:
        names: The names of the testbeds.
        folder: The folder of the lock files, which all runs share. By default, that is the system's temporary folder.

    Raises:
        TestbedInUse: Another run has reserved one of the testbeds.
    """
    with ExitStack() as stack:
        for name in names:
            path = Path(folder or tempfile.gettempdir(), f"sharedlogkv-pipeline-{name}.lock")
            lock = stack.enter_context(path.open("w"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise TestbedInUse(f"another run works on the testbed {name!r}: wait for it, or end it") from None
        yield

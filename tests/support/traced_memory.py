"""Traces the memory that a part of a test allocates, with the same result after any earlier test."""

import gc
import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def tracing_memory() -> Iterator[None]:
    """Run `tracemalloc` in a block."""
    gc.collect()  # empties Python's lists of free objects, whose reuse would not be traced
    tracemalloc.start()
    try:
        yield
    finally:
        tracemalloc.stop()

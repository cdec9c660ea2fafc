"""Ends a program with one line of advice if a package that it needs is not installed."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def explain_missing_package(program: str) -> Iterator[None]:
    """Exit with status 1 and no traceback if an import in the block finds no module."""
    try:
        yield
    except ModuleNotFoundError as error:
        sys.exit(
            f"{program}: the module {error.name} is missing; "
            "install SharedLogKV with its dependencies: run `pip install .` in the top folder of its repository"
        )

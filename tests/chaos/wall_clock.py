"""Wrong wall clocks for single processes. `wall_clock.c` is the library that shifts the clock of a process."""

import struct
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from tests.support.go_program import cached
from tools.commands import run

SOURCE: Final = Path(__file__).with_name("wall_clock.c")
LIBRARY: Final = cached("sharedlogkv-chaos/wall_clock.so")


def build() -> None:
    """Compile the library.

    Raises:
        CommandFailed: gcc can't compile it.
    """
    LIBRARY.parent.mkdir(parents=True, exist_ok=True)
    new = LIBRARY.with_suffix(".new")  # a running process may use the old file
    run("gcc", "-O2", "-Wall", "-Werror", "-shared", "-fPIC", "-o", str(new), str(SOURCE), "-ldl", "-lpthread")
    new.rename(LIBRARY)


class WallClock:
    """The wall clock of the processes that are started with `environment`.

    Args:
        file: holds the shift of the clock. It is created, and must not be deleted while a process uses the clock.
    """

    def __init__(self, file: Path) -> None:
        self._file = file.absolute()
        self._file.write_bytes(struct.pack("q", 0))

    @property
    def environment(self) -> Mapping[str, str]:
        """Environment variables that give a new process this clock."""
        return {"LD_PRELOAD": str(LIBRARY), "WALL_CLOCK_SHIFT": str(self._file)}

    def shift(self, seconds: int) -> None:
        """Set the clock this far ahead of the machine's clock. A negative number sets it back."""
        with self._file.open("r+b") as file:  # processes have mapped this file, so keep it
            file.write(struct.pack("q", seconds))

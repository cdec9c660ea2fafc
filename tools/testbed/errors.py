"""The errors that the testbed raises on purpose."""


class TestbedError(Exception):
    """Something that the user must know or do; the command line prints the message alone, without a traceback."""

    __test__ = False  # for pytest


class CommandFailed(TestbedError):
    """A program ended with an exit status other than 0.

    The message is one sentence, with the last line that the program printed. `output` is all that it printed.
    """

    def __init__(self, command: str, status: int, output: str) -> None:
        last = output.strip().rpartition("\n")[2].strip()
        super().__init__(f"`{command}` ended with exit status {status}" + (f": {last}" if last else ""))
        self.output = output

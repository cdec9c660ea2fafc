"""The entry points of `slkv` and `kubectl-slkv`: signals, error messages and the exit status."""

import logging
import os
import sys
from collections.abc import Mapping, Sequence
from typing import Final, NoReturn

from sharedlogkv.cli import plain_data, quick_start
from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.dispatch import load, run_command
from sharedlogkv.cli.errors import CommandExited, CommandFailed, ExitStatus, Signalled
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import signals, streams
from sharedlogkv.dependencies import explain_missing_package

_POSIX_COMMANDS: Final = ("run", "lock", "serve", "import", "export", "backup", "backups", "restore")
"""They need process groups, or the locks and modes of files. So do `check-kafka` and all of `kubectl slkv`."""


def main(*, is_plugin: bool = False) -> NoReturn:
    """Run `slkv` with the arguments and the environment of the process."""
    signals.install_handlers()
    logging.getLogger().addHandler(logging.NullHandler())
    logging.getLogger("sharedlogkv").setLevel(logging.DEBUG)
    logging.getLogger("sharedlogkv").addHandler(streams.NoteHandler())
    try:
        sys.exit(run(sys.argv[1:], os.environ, is_plugin=is_plugin, is_process=True))
    except Signalled as signalled:
        signals.end_by_signal(signalled.number)
    except BrokenPipeError:
        signals.end_by_signal(signals.SIGPIPE)


def main_as_plugin() -> NoReturn:
    """Run `kubectl slkv`."""
    main(is_plugin=True)


def run(words: Sequence[str], environ: Mapping[str, str], *, is_plugin: bool = False, is_process: bool = False) -> int:
    """Run a command line, and return its exit status. `--help` and wrong arguments raise SystemExit.

    `is_process` says that the process does nothing else, so that it may be tuned for a quick start.
    """
    if words and words[0] == "check-kafka" and not is_plugin:
        _require_posix("slkv check-kafka")
        return _check_kafka(words[1:], environ)
    plain_data.warnings.clear()
    arguments = parse_arguments(words, environ, is_plugin=is_plugin)
    if is_plugin or arguments.command in _POSIX_COMMANDS:
        _require_posix("kubectl slkv" if is_plugin else f"slkv {arguments.command}")
    try:
        with explain_missing_package("slkv"):
            is_get = arguments.command == "get" and not is_plugin
            if is_get and load("quick_get:try_plain_get")(words, arguments, environ):
                return ExitStatus.OK
            if is_process and isinstance(arguments, Arguments):  # the other commands need no client
                quick_start.import_client()
            run_command(arguments, environ)
    except CommandFailed as error:
        streams.note(str(error))
        return error.status
    except CommandExited as exited:
        return exited.status
    return ExitStatus.OK


def _require_posix(command: str) -> None:
    if not signals.IS_POSIX:
        sys.exit(f"slkv: `{command}` needs Linux or macOS; on Windows, run it in WSL")


def _check_kafka(words: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run the replica's command, which has its own options and exit statuses."""
    with explain_missing_package("slkv"):
        from sharedlogkv_replica.kafka_check import command  # noqa: PLC0415 -- missing if only the client is installed
    return command.run(words, environ, program="slkv")


if __name__ == "__main__":
    main()

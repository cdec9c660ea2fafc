"""Shell completion by argcomplete. The script in the shell runs `slkv`, which answers from its own parser."""

import argparse
from collections.abc import Mapping

from sharedlogkv.cli.options.local import CompletionArguments
from sharedlogkv.cli.terminal import streams


def show_completion_script(arguments: CompletionArguments) -> None:
    """Print the script that sets up the completion of `slkv` in a shell."""
    import argcomplete  # noqa: PLC0415 -- other commands need not wait for it

    streams.write(argcomplete.shellcode(["slkv"], shell=arguments.shell).encode())


def is_asked(environ: Mapping[str, str]) -> bool:
    """Return whether the script has started this process."""
    return "_ARGCOMPLETE" in environ


def complete(parser: argparse.ArgumentParser) -> None:
    """Print the completions and exit."""
    import argcomplete  # noqa: PLC0415 -- other commands need not wait for it

    argcomplete.autocomplete(parser, always_complete_options=False)

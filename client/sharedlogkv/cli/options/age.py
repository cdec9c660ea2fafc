"""The options of encrypted backups. They have the names of age's own, and `backup/age_keys.py` reads them."""

from collections.abc import Sequence
from typing import Any, Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.command import Parser
from sharedlogkv.cli.records import Record

_FILES: Final[dict[str, Any]] = {"metavar": "FILE", "action": "append", "type": types.parse_location}


class AgeArguments(Record):
    """The keys of age, as the options name them."""

    recipients: Sequence[str] | None = None
    recipients_files: Sequence[str] | None = None
    clone_key: str | None = None
    plaintext: bool = False
    identity_files: Sequence[str] | None = None


def add_recipients(command: Parser) -> None:
    """Add the options of a command that writes a backup."""
    add = command.add_argument
    add("--recipient", dest="recipients", metavar="KEY", action="append", help="encrypt to this age key; repeatable")
    add("--recipients-file", dest="recipients_files", **_FILES, help="encrypt to each public key in this file")
    add("--plaintext", action="store_true", help="allow a plain backup of an encrypted store")


def add_identities(command: Parser) -> None:
    """Add the option of a command that reads a backup."""
    summary = "decrypt with this file of `age-keygen`, or a folder of them"
    command.add_argument("--identity", dest="identity_files", **_FILES, help=summary)

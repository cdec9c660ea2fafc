"""The options that name the source of an import, and the formats."""

import argparse
import os
import re
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options.age import AgeArguments, add_identities
from sharedlogkv.cli.options.command import Parser
from sharedlogkv.cli.options.scopes import POINT, POINT_FORMS
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Arguments

EXPORT_FORMATS: Final = ("folder", "json", "env", "consul")
IMPORT_FORMATS: Final = (*EXPORT_FORMATS, "yaml", "toml", "properties", "backup")


class SourceArguments(Arguments, AgeArguments):
    """The source of an import."""

    source: str
    format: str | None
    from_prefix: bytes | None
    keep_objects: bool
    documents: tuple[int, ...]
    drop_leases: bool
    skip_ignored: bool
    of_store: str | None
    before: Point | None


def add_source(command: Parser) -> None:
    """Add the arguments that `open_source` reads."""
    add = command.add_argument
    summary = (
        "a folder with a file for each key; a file in JSON, YAML, TOML, Java properties or .env; a ConfigMap or "
        "Secret; the output of `consul kv export`; or a backup as for `restore`; `-` is standard input"
    )
    add("source", metavar="SOURCE", type=types.parse_location, help=summary)
    add_identities(command)
    add = command.add_argument_group("options of the source").add_argument
    add("--format", **types.one_of(*IMPORT_FORMATS), help="default: by the source's content and name")
    summary = "take the source's keys with this prefix, or this one key, and replace it with --prefix; '' takes all"
    add("--from-prefix", metavar="PREFIX", type=os.fsencode, help=summary)
    summary = 'store a nested object as one value; by default, {"db": {"host": "x"}} gives the key db/host'
    add("--keep-objects", action="store_true", help=summary)
    summary = "of several documents or a List's items, take these, such as 1,3; the later one wins"
    add("--documents", metavar="NUMBERS", type=_parse_numbers, default=(), help=summary)
    add("--skip-ignored", action="store_true", help="folder: leave out the files that git ignores")
    summary = "backup: import keys with leases as lasting keys, except for locks; by default they are left out"
    add("--drop-leases", action="store_true", help=summary)
    summary = "in a folder of backups, take one of the store with this id or name"
    add("--store", dest="of_store", metavar="ID|NAME", type=types.parse_location, help=summary)
    add("--before", **POINT, help=f"in a folder of backups, take the last one before this: {POINT_FORMS}")


def _parse_numbers(text: str) -> tuple[int, ...]:
    if not re.fullmatch(r"[1-9][0-9]*(, ?[1-9][0-9]*)*", text):
        raise argparse.ArgumentTypeError(f"expected numbers from 1, such as 2 or 1,3, but got {text!r}")
    return tuple(map(int, text.split(",")))

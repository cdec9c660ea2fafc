"""Checks the two links that mypy can't see: from the options to the record, and from the record to the function."""

import inspect
import re
import typing
from pathlib import Path
from types import UnionType

import pytest

from sharedlogkv import cli
from sharedlogkv.cli.arguments import list_commands, parse_arguments
from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.dispatch import load
from sharedlogkv.cli.records import Needs
from sharedlogkv.client import Store

LINES = {
    "get": ["a", "a --prefix --at 5m --consistency bounded"],
    "put": ["a", "a 1 --ttl 1m --if-absent"],
    "ls": ["", "a --start a --end b --limit 1 --at 1"],
    "history": ["", "--from 1 --to 2 --user u --limit 1"],
    "diff": ["--from 1"],
    "import": ["a --all", "a --prefix p --from-prefix q --identity i --before 1h"],
    "undo": ["a", "--user u --to 1h --until 5"],
    "run": ["--prefix a -- true", "--prefix a --dir d --on-change HUP -- true"],
    "backup": ["a --keep 1 --keep-for 1d", "a --verify", "a --consistency eventual"],
    "restore": ["a", "a --verify", "--cancel"],
    "import-etcd": ["--from a [--to b]"],
    "export-etcd": ["--to a [--from b]"],
    "completion": ["bash"],
    "check-kafka": [],  # the replica's package parses it
    **{name: ["5"] for name in ("del", "export", "lock", "backups")},
    **{f"lease {name}": ["5"] for name in ("grant", "keepalive", "show", "revoke")},
}
"""Arguments for each command that needs some. The plugin lacks those in brackets."""

FIRST_PARAMETERS = {Needs.STORE: [Store], Needs.CONNECTION: [Connection], Needs.ETCD_CONNECTION: [Connection]}


def list_lines():
    yield from [("", True), ("backup shop", True)]
    for is_plugin in (False, True):
        for command in list_commands(is_plugin=is_plugin):
            store = "shop" if is_plugin and command.takes_store else ""
            for line in LINES.get(command.name, [""]):
                yield re.sub(r"\[(.*)\]", "" if is_plugin else r"\1", f"{command.name} {store} {line}"), is_plugin


def has_type(value, kind):
    origin, parts = typing.get_origin(kind), typing.get_args(kind)
    if origin in (UnionType, typing.Union):
        return any(has_type(value, part) for part in parts)
    if origin is typing.Literal:
        return value in parts
    return isinstance(value, (int, float) if kind is float else origin or kind)


@pytest.mark.parametrize(("line", "is_plugin"), list(list_lines()))
def test_a_function_gets_the_types_that_it_declares(line, is_plugin):
    arguments = parse_arguments(line.split(), {}, is_plugin=is_plugin)
    for name, kind in typing.get_type_hints(type(arguments)).items():
        assert has_type(getattr(arguments, name), kind), name
    function, needs = load(arguments.handler.function), arguments.handler.needs
    *first, record = (parameter.annotation for parameter in inspect.signature(function).parameters.values())
    assert isinstance(arguments, record)
    assert first == FIRST_PARAMETERS.get(needs, [])
    assert inspect.iscoroutinefunction(function) == (needs is not Needs.NOTHING)


def test_a_record_is_frozen():
    with pytest.raises(AttributeError, match="frozen"):
        parse_arguments(["ls"], {}, is_plugin=False).limit = 1


def test_only_the_parser_knows_a_namespace():
    top = Path(cli.__file__).parent
    users = (path for path in top.rglob("*.py") if re.search(r"argparse(\.| import .*)Namespace", path.read_text()))
    assert {path.relative_to(top).parts[0] for path in users} == {"arguments.py", "options"}

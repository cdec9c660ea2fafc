"""The commands that read and write keys and leases."""

import argparse
import os
from collections.abc import Sequence
from typing import Final

from sharedlogkv.cli import argument_types as types
from sharedlogkv.cli.options import scopes
from sharedlogkv.cli.options.command import Command, Parser, UsageError
from sharedlogkv.cli.options.reads import ReadArguments, add_read_options
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.records import Arguments, Handler
from sharedlogkv.cli.scope import Scope


class ListArguments(ReadArguments):
    """The arguments of `get` and `ls`."""

    scope: Scope
    at: Point | None
    start: bytes | None = None
    end: bytes | None = None
    limit: int | None = None
    keys_only: bool = False


def _add_read(command: Parser) -> None:
    summary = f"read the state at this point in the past: {scopes.POINT_FORMS}"
    command.add_argument("--at", "--revision", **scopes.POINT, help=summary)
    add_read_options(command)


def _add_get(command: Parser) -> None:
    scopes.add_scope(command, summary="the key; with --prefix, `get` lists the keys as `ls` does")
    _add_read(command)


def _finish_get(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if arguments.key is None and arguments.prefix is None:
        raise UsageError("name a KEY")
    if arguments.scope.is_prefix:
        arguments.handler = Handler("keys:list_keys")


class PutArguments(Arguments):
    """The arguments of `put`."""

    key: bytes
    value: bytes | None
    if_version: int | None
    ttl_seconds: int | None
    lease: str | None


def _add_put(command: Parser) -> None:
    scopes.add_key(command)
    command.add_argument("value", metavar="VALUE", nargs="?", type=os.fsencode, help="default: standard input")
    add = command.add_mutually_exclusive_group().add_argument
    add("--if-version", metavar="VERSION", type=types.parse_version, help="write only if the key has this version")
    add("--if-absent", dest="if_version", action="store_const", const=0, help="write only if the key does not exist")
    add = command.add_mutually_exclusive_group().add_argument
    summary = "delete the key after this time: 90, 1h30m"
    add("--ttl", dest="ttl_seconds", metavar="TTL", type=types.parse_ttl, help=summary)
    add("--lease", metavar="ID", help="delete the key when this lease ends")


class DeleteArguments(Arguments):
    """The arguments of `del`."""

    scope: Scope
    if_version: int | None
    in_parts: bool


def _add_del(command: Parser) -> None:
    scopes.add_scope(command, summary="the key; a prefix is deleted at one revision", changes_keys=True)
    scopes.let_store_follow_prefix(command)
    summary = "delete only if the key has this version"
    command.add_argument("--if-version", metavar="VERSION", type=types.parse_version, help=summary)
    summary = "with --prefix: delete any number of keys, in many steps and not atomically"
    command.add_argument("--in-parts", action="store_true", help=summary)


def _finish_del(arguments: argparse.Namespace, _words: Sequence[str]) -> None:
    if not arguments.scope.name:
        raise UsageError("name a KEY or a --prefix")
    if arguments.in_parts and not arguments.scope.is_prefix:
        raise UsageError("--in-parts needs --prefix")
    if arguments.if_version is not None and arguments.scope.is_prefix:
        raise UsageError("--if-version is for one key, and not for --prefix")


def _add_ls(command: Parser) -> None:
    scopes.add_scope(command, summary="default: all keys", names_prefix=True)
    add = command.add_argument
    add("--start", metavar="KEY", type=types.parse_key, help="only keys from this key on")
    add("--end", metavar="KEY", type=types.parse_key, help="only keys below this key")
    add("--limit", metavar="N", type=types.parse_positive, help="at most N keys")
    add("--keys-only", action="store_true", help="leave out the values")
    _add_read(command)


class TransactionArguments(Arguments):
    """The arguments of `txn`."""

    file: str | None


def _add_txn(command: Parser) -> None:
    summary = 'JSON with "if", "then" and "else", as for POST /v1/txn (default: standard input)'
    command.add_argument("file", metavar="FILE", nargs="?", help=summary)


class GrantArguments(Arguments):
    """The arguments of `lease grant`."""

    ttl_seconds: int


def _add_ttl(command: Parser) -> None:
    command.add_argument("ttl_seconds", metavar="TTL", type=types.parse_ttl, help="time to live: 90, 1h30m")


class LeaseArguments(Arguments):
    """The arguments of a command about one lease."""

    lease: str
    once: bool = False


def _add_lease_id(command: Parser) -> None:
    command.add_argument("lease", metavar="ID")


def _add_keepalive(command: Parser) -> None:
    _add_lease_id(command)
    command.add_argument("--once", action="store_true", help="renew the lease once, and end")


COMMANDS: Final = (
    Command("get", "print the value of a key", Handler("keys:get"), ListArguments, _add_get, _finish_get),
    Command("put", "write a value", Handler("keys:put"), PutArguments, _add_put),
    Command(
        "del", "delete a key, or all keys with a prefix", Handler("keys:delete"), DeleteArguments, _add_del, _finish_del
    ),
    Command("ls", "list keys and values", Handler("keys:list_keys"), ListArguments, _add_ls),
    Command("txn", "run a transaction", Handler("keys:run_transaction"), TransactionArguments, _add_txn),
    Command("lease grant", "create a lease, and print its id", Handler("leases:grant"), GrantArguments, _add_ttl),
    Command(
        "lease keepalive",
        "renew a lease until the command is stopped",
        Handler("leases:keep_alive"),
        LeaseArguments,
        _add_keepalive,
    ),
    Command(
        "lease show",
        "print the remaining time and the keys of a lease",
        Handler("leases:describe"),
        LeaseArguments,
        _add_lease_id,
    ),
    Command(
        "lease revoke", "end a lease, and delete its keys", Handler("leases:revoke"), LeaseArguments, _add_lease_id
    ),
    Command("lease ls", "list your leases", Handler("leases:list_leases")),
)

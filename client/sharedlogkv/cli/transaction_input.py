"""Parses the input of `slkv txn`, which is the body of `POST /v1/txn`.

An unknown member is an error: a misspelt condition must not become a transaction without that condition.
"""

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeVar

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.client import Compare, Delete, Get, Operation, Put

_T = TypeVar("_T")
_BRANCHES: Final = {"if": list, "then": list, "else": list}
_TYPE_NAMES: Final = {str: "a string", bytes: "a string", int: "a whole number", bool: "true or false", list: "a list"}


@dataclass(frozen=True, slots=True)
class Transaction:
    """The arguments of `Store.transaction`."""

    if_: Sequence[Compare]
    then: Sequence[Operation]
    else_: Sequence[Operation] | None


def parse_transaction(data: bytes) -> Transaction:
    """Return the transaction in a JSON document.

    Raises:
        CommandFailed: the document is not a transaction.
    """
    try:
        members = _parse_object(json.loads(data, object_pairs_hook=_refuse_duplicate_members), _BRANCHES)
        return Transaction(
            _parse_list(members, "if", _parse_condition),
            _parse_list(members, "then", _parse_operation),
            _parse_list(members, "else", _parse_operation) if "else" in members else None,
        )
    except json.JSONDecodeError as error:
        raise CommandFailed(f"the transaction is not JSON: {error}", ExitStatus.USAGE) from error
    except (ValueError, RecursionError) as error:
        raise CommandFailed(f"the transaction is not valid: {error}", ExitStatus.USAGE) from error


def _refuse_duplicate_members(pairs: Sequence[tuple[str, Any]]) -> dict[str, Any]:
    members = dict(pairs)
    if len(members) < len(pairs):
        raise ValueError(f"an object repeats one of its members {', '.join(members)}")
    return members


def _parse_list(members: Mapping[str, Any], name: str, parse: Callable[[Any], _T]) -> list[_T]:
    entries = []
    for index, entry in enumerate(members.get(name, ())):
        try:
            entries.append(parse(entry))
        except ValueError as error:
            raise ValueError(f"{name}[{index}]: {error}") from error
    return entries


def _parse_condition(document: object) -> Compare:
    types = {"key": bytes, "version": int, "exists": bool, "value": bytes, "lease": str}
    members = _parse_object(document, types)
    if "key" not in members or len(members) < 2:
        raise ValueError("a condition needs key, and at least one of version, exists, value and lease")
    if members.get("version") == 0:
        raise ValueError('the version 0 never matches; for a key that does not exist, use "exists": false')
    return Compare(**members)


def _parse_operation(document: object) -> Operation:
    names = {name.removesuffix("Base64") for name in document} if isinstance(document, dict) else set()
    if "put" in names:
        members = _parse_object(document, {"put": bytes, "value": bytes, "lease": str, "ttl": int})
        if "value" not in members:
            raise ValueError("a put needs a value")
        return Put(members["put"], members["value"], lease=members.get("lease"), ttl_seconds=members.get("ttl"))
    name = next((name for name in ("delete", "get") if name in names), None)
    if name is None:
        raise ValueError("an operation is an object with put, delete or get")
    members = _parse_object(document, {name: bytes, "prefix": bool})
    return (Get if name == "get" else Delete)(members[name], prefix=members.get("prefix", False))


def _parse_object(document: Any, types: Mapping[str, type]) -> dict[str, Any]:
    """Return the members of an object. A member of the type `bytes` is text, or base64 under `<name>Base64`."""
    if type(document) is not dict:
        raise ValueError(f"expected an object with {', '.join(types)}")
    members: dict[str, Any] = {}
    for json_name, value in document.items():
        name = json_name.removesuffix("Base64")
        expected = types.get(name)
        if expected is None or name in members or (name != json_name and expected is not bytes):
            raise ValueError(f"{json_name!r} is not expected here; the members are {', '.join(types)}")
        if type(value) is not (str if expected is bytes else expected):
            raise ValueError(f"{json_name} must be {_TYPE_NAMES[expected]}")
        if expected is bytes and isinstance(value, str):
            members[name] = value.encode() if name == json_name else base64.b64decode(value, validate=True)
        else:
            members[name] = value
    return members

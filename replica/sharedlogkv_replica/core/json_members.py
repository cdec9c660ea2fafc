"""Judges repeated members in JSON. The usual parsers keep only the last, so a second `if` would drop a condition."""

import json
from collections.abc import Iterable
from typing import Any, Final

import orjson

_DEFINING_MEMBERS: Final = ("key", "put", "delete", "get", "result", "target")
"""Two values of such a member are two conditions or operations whose braces are missing.

Two values of another member, such as `version`, can't both apply. So the later value is an override.
"""


def join_members(pairs: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Return the object with these members. The last value of a name counts, as in most parsers.

    Raises:
        ValueError: that would drop a condition or an operation.
    """
    members: dict[str, Any] = {}
    for name, value in pairs:
        if (earlier := members.get(name)) and _is_dropped(name, earlier, value):
            raise ValueError(f"{name[:40]!r} is set twice, which would drop a condition or an operation; list them all")
        members[name] = value
    return members


def _is_dropped(name: str, earlier: object, later: object) -> bool:
    if isinstance(earlier, list) and isinstance(later, list):
        return not set(map(_to_text, later)).issuperset(map(_to_text, earlier))
    return earlier != later and (isinstance(earlier, list | tuple) or name.removesuffix("Base64") in _DEFINING_MEMBERS)


def _to_text(entry: object) -> str:
    return json.dumps(entry, sort_keys=True, default=repr)


def has_repeated_member(text: bytes) -> bool:
    """Return whether an object in a valid document has two members with the same name.

    Then the document loses a string when it is parsed and written again. Counting strings needs no loop in Python.
    """
    return _count_quotes(text) != _count_quotes(orjson.dumps(orjson.loads(text)))


def _count_quotes(text: bytes) -> int:
    return text.replace(b"\\\\", b"").replace(b'\\"', b"").count(b'"')

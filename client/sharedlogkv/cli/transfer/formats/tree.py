"""The nested settings that JSON, YAML, TOML and properties are read into, and the one rule that makes keys of them.

The names of nested mappings are joined with `/`. A list or an empty mapping is one value, in JSON.
"""

import json
from collections.abc import Iterator
from typing import Final, NamedTuple

from sharedlogkv.cli.transfer.collector import BadSource, quote

_DEPTH_LIMIT: Final = 100


class Bare(bytes):
    """A value that JSON writes without quotes, such as a number."""

    __slots__ = ()

    def format_json(self) -> bytes:
        """Return the form that the value has in JSON."""
        return self


class Key(NamedTuple):
    """The name and the value of a key, with its file and line."""

    name: bytes
    value: bytes
    origin: str


class Node(NamedTuple):
    """A value with its file and line.

    An iterator yields the members of a JSON object while the file is read. A member named None is the value of the
    object itself, as in `{"$base64": "/w=="}`.
    """

    value: "bytes | list[Node] | dict[bytes, Node] | Iterator[tuple[bytes | None, Node]]"
    origin: str


def flatten(node: Node, path: tuple[bytes, ...] = (), *, keeps_objects: bool) -> Iterator[Key]:
    """Yield the keys of a document. Raises `BadSource`."""
    value, origin = node
    check_depth(len(path), origin)
    if isinstance(value, bytes | list) or (path and keeps_objects):
        if not path:
            raise BadSource(origin, "expected names with values, such as `name: value`, and not a list or a text")
        yield Key(b"/".join(path), value if isinstance(value, bytes) else Bare(_format_json(node, len(path))), origin)
        return
    is_empty = True
    for name, member in value.items() if isinstance(value, dict) else value:
        is_empty = False
        yield from flatten(member, path if name is None else (*path, name), keeps_objects=keeps_objects)
    if is_empty and path:
        yield Key(b"/".join(path), b"{}", origin)


def _format_json(node: Node, depth: int) -> bytes:
    value, origin = node
    check_depth(depth, origin)
    if isinstance(value, list):
        return b"[%s]" % b", ".join(_format_json(each, depth + 1) for each in value)
    if isinstance(value, dict):
        members = (_format_string(name, origin) + b": " + _format_json(each, depth + 1) for name, each in value.items())
        return b"{%s}" % b", ".join(members)
    assert isinstance(value, bytes)
    return value.format_json() if isinstance(value, Bare) else _format_string(value, origin)


def _format_string(value: bytes, origin: str) -> bytes:
    try:
        return json.dumps(value.decode(), ensure_ascii=False).encode()
    except UnicodeDecodeError:
        raise BadSource(origin, "binary data can't be part of a value in JSON; give it a name of its own") from None


def check_depth(depth: int, origin: str) -> None:
    """Raise `BadSource` before a reader would run out of stack."""
    if depth > _DEPTH_LIMIT + 1:
        raise BadSource(origin, f"the values are nested more than {_DEPTH_LIMIT} deep")


def build_repetition_error(name: bytes, origin: str, first_origin: str) -> BadSource:
    """Return the error that one mapping has a name twice."""
    return BadSource(origin, f"the name {quote(name)} is also in {first_origin}; remove one of the two")

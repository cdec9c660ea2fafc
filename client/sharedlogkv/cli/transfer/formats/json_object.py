"""A JSON object whose members are keys.

| member | name | value |
|---|---|---|
| `"a": "text"` | `a` | `text` |
| `"a": 1.50`, `true`, `null`, an array or `{}` | `a` | the JSON as it is written |
| `"a": {"b": "text"}` | `a/b` | `text`; with `--keep-objects`, `a` gets the object as it is written |
| `"a": {"$base64": "/w=="}` | `a` | the byte 0xff |
| `"$base64:/w==": "text"` | the byte 0xff | `text` |

An export writes one flat object of strings, and uses base64 only for bytes that are not UTF-8.
"""

import base64
import itertools
import json
import re
from collections.abc import Iterable, Iterator
from typing import IO, Final

from sharedlogkv.cli.transfer.formats.json_scanner import JsonScanner, Members
from sharedlogkv.cli.transfer.formats.text import decode_text, encode_string, parse_base64, read_head
from sharedlogkv.cli.transfer.formats.tree import Bare, Node, build_repetition_error, check_depth
from sharedlogkv.cli.transfer.spool import Spool, open_spool

_BASE64_MEMBER: Final = "$base64"
_BASE64_NAME: Final = "$base64:"
_MANIFEST: Final = re.compile(
    r'"kind":"(ConfigMap|Secret|List)(List)?"|"apiVersion":"v1","(\w*data|items)":[{\[]', re.IGNORECASE
)
"""kubectl sorts the members, so `kind` may come after much data."""


def read(file: IO[bytes], name: str, seen: Spool, *, keeps_objects: bool) -> Node:
    """Return the document. The file is read, and `BadSource` is raised, while the caller goes through its members.

    `seen` is an empty spool, in which repeated names are found.
    """

    def read_members() -> Iterator[tuple[bytes | None, Node]]:
        scanner = JsonScanner(file, name)
        if scanner.peek() != "{":
            raise scanner.build_error('a JSON object, such as {"name": "value"}')
        yield from _Reader(scanner, seen, keeps_objects=keeps_objects).read_object(is_nested=False)
        scanner.require_end()

    return Node(read_members(), name)


def read_manifest(file: IO[bytes], name: str) -> Node | None:
    """Return the whole document in memory, if it begins like an object of Kubernetes. Raises `BadSource`."""
    if not _MANIFEST.search("".join(read_head(file).split())):
        return None
    scanner = JsonScanner(file, name)
    with open_spool() as seen:
        document = _Reader(scanner, seen, keeps_objects=False).read_whole(scanner.describe(), 0)
    scanner.require_end()
    return document


class _Reader:
    def __init__(self, scanner: JsonScanner, seen: Spool, *, keeps_objects: bool) -> None:
        self._scanner = scanner
        self._seen = seen  # the members, each after the number of its object
        self._keeps_objects = keeps_objects
        self._numbers = itertools.count()

    def read_object(self, *, is_nested: bool = True) -> Iterator[tuple[bytes | None, Node]]:
        for name, origin in self._read_names():
            if is_nested and name == _BASE64_MEMBER.encode():
                yield None, Node(parse_base64(self._scanner.read_value()[0], origin), origin)
            elif self._scanner.peek() == "{" and not self._keeps_objects:
                yield name, Node(self.read_object(), origin)
            else:
                yield name, Node(self._read_value(origin), origin)

    def read_whole(self, origin: str, depth: int) -> Node:
        check_depth(depth, origin)
        if self._scanner.peek() == "{":
            return Node({name: self.read_whole(place, depth + 1) for name, place in self._read_names()}, origin)
        if self._scanner.peek() == "[":
            return Node([self.read_whole(place, depth + 1) for place in self._scanner.read_elements()], origin)
        return Node(self._read_value(origin), origin)

    def _read_names(self) -> Iterator[tuple[bytes, str]]:
        number = b"%d " % next(self._numbers)
        for member, origin in self._scanner.read_members():
            name = _parse_name(member, origin)
            if not self._seen.add(number + name, origin=origin):
                raise build_repetition_error(name, origin, self._seen.get(number + name)[1])
            yield name, origin

    def _read_value(self, origin: str) -> bytes:
        value, text = self._scanner.read_value()
        if isinstance(value, Members) and [member for member, _ in value] == [_BASE64_MEMBER]:
            return parse_base64(value[0][1], origin)
        return encode_string(value, origin) if type(value) is str else Bare(text.encode())


def _parse_name(member: str, origin: str) -> bytes:
    is_encoded = member.startswith(_BASE64_NAME)
    return parse_base64(member.removeprefix(_BASE64_NAME), origin) if is_encoded else encode_string(member, origin)


def write(items: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield the file for names with their values, with one member on each line."""
    separator = "{"
    for name, value in items:
        member, text = decode_text(name), decode_text(value)
        if member is None or member.startswith(_BASE64_NAME):
            member = _BASE64_NAME + base64.b64encode(name).decode()
        document = {_BASE64_MEMBER: base64.b64encode(value).decode()} if text is None else text
        yield f"{separator}\n  {_dump(member)}: {_dump(document)}".encode()
        separator = ","
    yield b"{}\n" if separator == "{" else b"\n}\n"


_dump: Final = json.JSONEncoder(ensure_ascii=False).encode

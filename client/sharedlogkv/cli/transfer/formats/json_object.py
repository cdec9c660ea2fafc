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
from collections.abc import Iterable, Iterator
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import BadSource, Collector, quote
from sharedlogkv.cli.transfer.formats.json_scanner import JsonScanner, Members
from sharedlogkv.cli.transfer.spool import Spool, open_spool

_BASE64_MEMBER: Final = "$base64"
_BASE64_NAME: Final = "$base64:"
_DEPTH_LIMIT: Final = 100


def read(file: IO[bytes], name: str, collector: Collector, *, keeps_objects: bool = False) -> None:
    """Give the members of a file to `collector`. Raises `BadSource`."""
    scanner = JsonScanner(file, name)
    if scanner.peek() != "{":
        raise scanner.build_error('a JSON object, such as {"name": "value"}')
    with open_spool() as seen:
        _Reader(scanner, collector, seen, keeps_objects=keeps_objects).read_object([], name)
    scanner.require_end()


class _Reader:
    def __init__(self, scanner: JsonScanner, collector: Collector, seen: Spool, *, keeps_objects: bool) -> None:
        self._scanner = scanner
        self._collector = collector
        self._seen = seen  # the members, each after the number of its object
        self._keeps_objects = keeps_objects
        self._numbers = itertools.count()

    def read_object(self, path: list[bytes], origin: str) -> None:
        if len(path) > _DEPTH_LIMIT:
            raise BadSource(origin, f"the objects are nested more than {_DEPTH_LIMIT} deep")
        number, is_empty = b"%d " % next(self._numbers), True
        for member, member_origin in self._scanner.read_members():
            is_empty, part = False, _parse_name(member, member_origin)
            if not self._seen.add(number + part, origin=member_origin):
                problem = f"the member {quote(part)} is also in {self._seen.get(number + part)[1]}"
                raise BadSource(member_origin, f"{problem}; remove one of the two")
            if path and member == _BASE64_MEMBER:
                value = parse_base64(self._scanner.read_value()[0], member_origin)
                self._collector.add(b"/".join(path), value, member_origin)
            elif self._scanner.peek() == "{" and not self._keeps_objects:
                self.read_object([*path, part], member_origin)
            else:
                self._collector.add(b"/".join([*path, part]), self._read_value(member_origin), member_origin)
        if is_empty and path:
            self._collector.add(b"/".join(path), b"{}", origin)

    def _read_value(self, origin: str) -> bytes:
        value, text = self._scanner.read_value()
        if value is None:
            self._collector.remark(origin, "null is imported as the text 'null'")
        if isinstance(value, Members) and [member for member, _ in value] == [_BASE64_MEMBER]:
            return parse_base64(value[0][1], origin)
        return encode_string(value if isinstance(value, str) else text, origin)


def _parse_name(member: str, origin: str) -> bytes:
    is_encoded = member.startswith(_BASE64_NAME)
    return parse_base64(member.removeprefix(_BASE64_NAME), origin) if is_encoded else encode_string(member, origin)


def encode_string(text: str, origin: str) -> bytes:
    """Return a string of JSON as UTF-8. Raises `BadSource` if it is not Unicode."""
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        problem = f"the escape \\u{ord(text[error.start]):04x} is half of a surrogate pair, and so no character"
        raise BadSource(origin, problem) from None


def parse_base64(value: object, origin: str) -> bytes:
    """Return the bytes of a string in base64, which may have line breaks. Raises `BadSource` for any other value."""
    try:
        if type(value) is str:
            return base64.b64decode(value.replace("\n", "").replace("\r", ""), validate=True)
    except ValueError:
        pass
    raise BadSource(origin, "expected a string in base64")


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


def decode_text(data: bytes) -> str | None:
    """Return None if the bytes are not UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return None


_dump: Final = json.JSONEncoder(ensure_ascii=False).encode

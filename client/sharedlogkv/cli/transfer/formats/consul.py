"""The output of `consul kv export`: an array of objects with a whole `key`, `flags`, and a `value` in base64.

Consul's HTTP API answers `?recurse` in the same form, with capital letters, and null for an empty value.
"""

import base64
import json
from collections.abc import Iterable, Iterator
from typing import IO, Final, NamedTuple

from sharedlogkv.cli.transfer.collector import BadSource, Collector, quote
from sharedlogkv.cli.transfer.formats.json_scanner import JsonScanner, Members
from sharedlogkv.cli.transfer.formats.text import decode_text, encode_string, parse_base64

_FORM: Final = '{"key": "...", "flags": 0, "value": "BASE64"}, as `consul kv export` writes it'


class _Entry(NamedTuple):
    key: bytes
    value: bytes
    has_flags: bool
    origin: str

    @property
    def is_folder_marker(self) -> bool:
        return self.key.endswith(b"/") and not self.value


def read(file: IO[bytes], name: str, collector: Collector, *, is_certain: bool = False) -> None:
    """Give the entries of a file to `collector`. `is_certain` means that the user has named the format.

    Raises:
        BadSource: the file has a fault, or it is not clear where its keys belong.
    """
    if collector.from_prefix is None and collector.prefix:
        collector.from_prefix = _find_from_prefix(_read_entries(file, name, is_certain=is_certain), collector.prefix)
    for entry in _read_entries(file, name, is_certain=is_certain):
        if entry.is_folder_marker:
            collector.leave_out(entry.key, entry.origin, "it only marks a folder of Consul")
        elif collector.add(entry.key, entry.value, entry.origin) and entry.has_flags:
            collector.remark(entry.origin, "the key is imported without its flags, which only Consul has")


def _find_from_prefix(entries: Iterable[_Entry], prefix: bytes) -> bytes:
    """Return `prefix` if all keys have it already, and nothing if none has."""
    first: dict[bool, _Entry] = {}  # by whether it has the prefix
    for entry in entries:
        if not entry.is_folder_marker:
            first.setdefault(entry.key.startswith(prefix), entry)
    if len(first) == 2:
        problem = f"{quote(first[False].key)} does not begin with {quote(prefix)}, but {quote(first[True].key)} does"
        advice = f"add --from-prefix {quote(prefix)} to take only such keys, or --from-prefix '' to put all below it"
        raise BadSource(first[False].origin, f"{problem}; {advice}")
    return prefix if True in first else b""


def _read_entries(file: IO[bytes], name: str, *, is_certain: bool) -> Iterator[_Entry]:
    scanner, spaces = JsonScanner(file, name), set[str]()
    if scanner.peek() != "[":
        raise scanner.build_error(f"an array of {_FORM}")
    for origin in scanner.read_elements():
        pairs = scanner.read_value()[0]
        members = {member.lower(): value for member, value in pairs} if isinstance(pairs, Members) else {}
        if type(members.get("key")) is not str or "value" not in members:
            raise BadSource(origin, f'expected {_FORM}; other JSON must be an object, such as {{"name": "value"}}')
        if len(members) < len(pairs):
            raise BadSource(origin, "the entry has a member twice; remove one of the two")
        spaces.add(repr([members.get("partition"), members.get("namespace")]))
        if len(spaces) > 1:
            raise BadSource(origin, "the entry is of another namespace or partition than the first; export each alone")
        value = b"" if members["value"] is None else parse_base64(members["value"], origin)
        if "flags" not in members and not is_certain and decode_text(value) is None:
            # Plain words such as `true` and `prod` are valid base64 too.
            raise BadSource(origin, "the value may be plain text; if it is base64, add --format consul")
        yield _Entry(encode_string(members["key"], origin), value, members.get("flags") not in (None, "0"), origin)
    scanner.require_end()


def find_obstacle(key: bytes) -> str | None:
    """Return why the format can't hold a key; None if it can."""
    return "it is not UTF-8" if decode_text(key) is None else None


def write(items: Iterable[tuple[bytes, bytes]]) -> Iterator[bytes]:
    """Yield the file for whole keys with their values, with one entry on each line."""
    separator = "["
    for key, value in items:
        entry = {"key": key.decode(), "flags": 0, "value": base64.b64encode(value).decode()}
        yield f"{separator}\n  {json.dumps(entry, ensure_ascii=False)}".encode()
        separator = ","
    yield b"[]\n" if separator == "[" else b"\n]\n"

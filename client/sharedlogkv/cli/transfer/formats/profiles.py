"""Merges the documents that `--documents` chooses. A later document replaces a whole setting of an earlier one.

| earlier | later | keys |
|---|---|---|
| `db: {host: a, port: 1}` | `db: {port: 2}` | `db/host`, and the later `db/port` |
| `db.port: 1` | `db: {port: 2}` | only `db/port` |
| `hosts[0]=a`, `hosts[1]=b` | `hosts[0]=c`, or `hosts=c` | only the later list |
| `codes[404]=a` | `codes[500]=b` | both, because a list would begin at 0 |
| `db: {host: a}` | `db: off` | only `db`; in a file for Spring both, as Spring has them |
| `db: {host: a}` | `db:`, with nothing below it | `db/host` |
| `max-size: 1` | `maxSize: 2` | both; in a file for Spring only `maxSize`, by its relaxed binding |
"""

import re
from pathlib import PurePath
from typing import Final

from sharedlogkv.cli.transfer.formats.tree import Node, flatten

_SPRING_FILE: Final = re.compile(r"(application|bootstrap)(-.+)?\.(ya?ml|properties)")
_INDEX: Final = re.compile(rb"\[[0-9]+\]|\Z")


def is_for_spring(documents: list[Node], file_name: str) -> bool:
    """Return whether a file has one of Spring's names, or a setting below `spring`."""
    names = (name for members, _ in documents if isinstance(members, dict) for name in members)
    return bool(_SPRING_FILE.fullmatch(PurePath(file_name).name)) or any(n.split(b".")[0] == b"spring" for n in names)


def merge(documents: list[Node], *, is_spring: bool, keeps_objects: bool) -> Node:
    """Return one document with the settings of all. Raises `BadSource`."""
    merged = dict[bytes, Node]()
    for document in documents:
        keys = {name: Node(value, origin) for name, value, origin in flatten(document, keeps_objects=keeps_objects)}
        later = document.value if isinstance(document.value, dict) and not (is_spring or keeps_objects) else keys
        settings = {_normalize(name, is_spring=is_spring).partition(b"[0]")[0] for name in keys}
        merged = _merge_members(merged, later, b"", settings, is_spring=is_spring)
    return Node(merged, documents[0].origin)


def _merge_members(
    earlier: dict[bytes, Node], later: dict[bytes, Node], path: bytes, settings: set[bytes], *, is_spring: bool
) -> dict[bytes, Node]:
    """`settings` names all settings of the later document, because it may nest them in another way."""
    merged = dict(later)
    for name, (value, origin) in earlier.items():
        members = (name in later and later[name].value) or {}
        if value and isinstance(value, dict) and isinstance(members, dict):
            if members := _merge_members(value, members, path + name + b"/", settings, is_spring=is_spring):
                merged[name] = Node(members, origin)
        else:
            setting = _normalize(path + name, is_spring=is_spring)
            if settings.isdisjoint(setting[: index.start()] for index in _INDEX.finditer(setting)):
                merged.setdefault(name, Node(value, origin))
    return merged


def _normalize(name: bytes, *, is_spring: bool) -> bytes:
    """Return the form that all spellings of a setting share."""
    return (name.lower().translate(None, b"-_") if is_spring else name).replace(b"/", b".")

"""ConfigMaps and Secrets of Kubernetes, alone or in a List. Their keys are those that a pod would get."""

from collections.abc import Iterable
from typing import Final

from sharedlogkv.cli.transfer.collector import BadSource, Collector, quote
from sharedlogkv.cli.transfer.formats.text import parse_base64
from sharedlogkv.cli.transfer.formats.tree import Bare, Key, Node, build_repetition_error

FIELDS: Final = frozenset({b"data", b"binaryData", b"stringData", b"metadata"})

HEAD: Final = frozenset({b"apiVersion", b"kind", b"metadata", b"type", b"immutable"})
"""The fields beside the data."""

_IS_BASE64: Final = {
    b"ConfigMap": {b"data": False, b"binaryData": True},
    b"Secret": {b"data": True, b"stringData": False},
}
_LISTS: Final = (b"List", b"ConfigMapList", b"SecretList")
KINDS: Final = (*_IS_BASE64, *_LISTS)


def find_objects(documents: list[Node], collector: Collector) -> list[Node] | None:
    """Return the documents, with the items of a List in its place; None if they are ordinary settings."""
    objects = list[Node]()
    for document in documents:
        kind, items = _get_kind(document), _get(document, b"items").value
        if kind in _LISTS and isinstance(items, list):
            # The API's own lists name the kind only once.
            head = {b"apiVersion": Node(b"v1", ""), b"kind": Node(kind.removesuffix(b"List"), "")}
            objects += [Node(head | item if isinstance(item, dict) else item, origin) for item, origin in items]
        else:
            objects.append(document)
        if kind not in _IS_BASE64 and _get(document, b"metadata").value and _get(document, b"data").value:
            collector.remark(document.origin, "only `apiVersion: v1` with `kind: ConfigMap` or `Secret` is decoded")
    return objects if not objects or any(_get_kind(each) in _IS_BASE64 for each in objects) else None


def is_secret(node: Node) -> bool:
    """Return whether an object is a Secret."""
    return _get_kind(node) == b"Secret"


def read_keys(node: Node, collector: Collector) -> Iterable[Key]:
    """Return the keys of an object. Raises `BadSource`."""
    if (fields := _IS_BASE64.get(_get_kind(node))) is None:
        collector.remark(node.origin, "left out, because it is neither a ConfigMap nor a Secret")
        return ()
    assert isinstance(node.value, dict)
    for field, member in node.value.items():
        if field not in (*fields, *HEAD):
            raise BadSource(member.origin, f"this kind has no field {quote(field)}; check its name and indentation")
    keys = dict[bytes, Key]()
    for field, is_base64 in fields.items():
        members, origin = _get(node, field)
        if not isinstance(members, dict) and members not in (b"", b"null", b"~"):
            raise BadSource(origin, f"{quote(field)} must have names with values")
        for name, (value, origin) in members.items() if isinstance(members, dict) else ():
            if not isinstance(value, bytes):
                raise BadSource(origin, f"the value of {quote(name)} must be a text; put it in quotes, or after `|`")
            if name in keys and field != b"stringData":  # which wins over `data`, as in the API server
                raise build_repetition_error(name, origin, keys[name].origin)
            text = b"" if isinstance(value, Bare) and value == b"null" else value
            keys[name] = Key(name, parse_base64(text.decode("latin-1"), origin) if is_base64 else text, origin)
    return keys.values()


def _get(node: Node, name: bytes) -> Node:
    return node.value[name] if isinstance(node.value, dict) and name in node.value else Node(b"", node.origin)


def _get_kind(node: Node) -> bytes:
    """Return nothing for flat settings, which may have `kind` and `apiVersion` too."""
    kind = _get(node, b"kind").value
    is_nested = any(isinstance(_get(node, field).value, dict | list) for field in (*FIELDS, b"items"))
    return kind if isinstance(kind, bytes) and is_nested and _get(node, b"apiVersion").value == b"v1" else b""

"""Finds repeated members in JSON. The usual parsers keep only the last, so a second `if` would drop a condition."""

import orjson


def has_repeated_member(text: bytes) -> bool:
    """Return whether an object in a valid document has two members with the same name.

    Then the document loses a string when it is parsed and written again. Counting strings needs no loop in Python.
    """
    return _count_quotes(text) != _count_quotes(orjson.dumps(orjson.loads(text)))


def _count_quotes(text: bytes) -> int:
    return text.replace(b"\\\\", b"").replace(b'\\"', b"").count(b'"')

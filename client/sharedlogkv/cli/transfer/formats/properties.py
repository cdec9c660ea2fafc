"""Java properties, as Java reads them: in UTF-8 or else Latin-1, and with the last value of a repeated name.

A name keeps its dots, because the format has no nesting. In a file for Spring, the line `#---` begins a new document.
"""

import re
from typing import IO

import javaproperties

from sharedlogkv.cli.transfer.collector import BadSource, Collector
from sharedlogkv.cli.transfer.formats.text import encode_string, explain_bad_line, read_text
from sharedlogkv.cli.transfer.formats.tree import Node


def read(file: IO[bytes], name: str, collector: Collector) -> list[Node]:
    """Return the documents that are not empty. Raises `BadSource`."""
    try:
        text = read_text(file, name)
    except BadSource:
        text = read_text(file, name, encoding="cp1252")  # it has all printable characters of Latin-1
        collector.remark(name, "the file is not UTF-8, so it is read as Latin-1")
    documents, members, line, is_spring = list[Node](), dict[bytes, Node](), 1, "spring." in text
    try:
        for element in javaproperties.parse(text):
            origin = f"{name}, line {line}"
            line += element.source.count("\n")
            if isinstance(element, javaproperties.KeyValue):
                if not members:
                    documents.append(Node(members, origin))
                _add(members, element, origin, collector)
            elif is_spring and element.source.rstrip() in ("#---", "!---"):
                members = {}
    except javaproperties.InvalidUEscapeError:
        raise BadSource(f"{name}, line {line}", r"\u needs four hexadecimal digits; write \\ for a backslash") from None
    return documents


def _add(members: dict[bytes, Node], element: javaproperties.KeyValue, origin: str, collector: Collector) -> None:
    name, value = encode_string(element.key, origin), encode_string(element.value, origin)
    if cause := explain_bad_line(f"{element.key}="):  # for Java, any line is valid
        raise BadSource(origin, cause)
    if name in members and members[name].value != value:
        collector.remark(origin, "the name is repeated, and its last value is taken, as in Java")
    if not re.search("[=:]", element.source):
        collector.remark(origin, "the line has no `=`, so its first word is the name, as in Java")
    elif re.search(r"\b[A-Z]:\\\w", element.source):
        collector.remark(origin, r"each backslash of the path begins an escape, as in Java; write \\ or /")
    elif re.fullmatch('"[^"]*"', element.value):
        collector.remark(origin, "the quotes are part of the value, as in Java")
    members[name] = Node(value, origin)


def has_value(line: str, value: str) -> bool:
    """Return whether a line of another format would have the same value as a property."""
    try:
        return value in javaproperties.loads(line).values()
    except javaproperties.InvalidUEscapeError:
        return False

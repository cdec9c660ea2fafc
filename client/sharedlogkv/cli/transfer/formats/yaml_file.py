"""YAML. Scalars stay as they are written, so `no`, `010` and `1.10` are text. Aliases and merge keys are resolved.

Within a value in JSON, such as a list, a scalar is a number, a truth value or null if YAML 1.1 and 1.2 agree on that.
Digits with a leading zero stay text, because they agree on `007`, but not on `010`.

The nodes are built from PyYAML's events. Its loaders accept repeated names, and limit neither aliases nor depth.
"""

import re
from typing import IO, Final

import yaml

from sharedlogkv.cli.transfer.collector import BadSource, Collector
from sharedlogkv.cli.transfer.formats.text import encode_string, explain_bad_line, parse_base64, read_text
from sharedlogkv.cli.transfer.formats.tree import Bare, Node, build_repetition_error, check_depth

_ALIAS_LIMIT_NODES: Final = 200_000
_ALIAS_LIMIT_BYTES: Final = 16 << 20

_LOADER: Final = getattr(yaml, "CBaseLoader", yaml.BaseLoader)
_KNOWN_TAG: Final = re.compile(r"!|tag:yaml.org,2002:(str|int|float|bool|null|timestamp|binary|merge|map|seq|set|omap)")
_WORD: Final = re.compile(rb"true|True|TRUE|false|False|FALSE|null|Null|NULL|~|")
_INTEGER: Final = re.compile(rb"[-+]?(0|[1-9][0-9]*)|0x[0-9a-fA-F]{1,1000}")
_FLOAT: Final = re.compile(rb"(?:\+|(-))?(?=\.?[0-9])0*+([0-9]*)\.([0-9]*)([eE][-+][0-9]+)?")
_LOST_VALUE: Final = re.compile(r"[ \t]+#[^\s#]")
_JAVA_ESCAPE: Final = re.compile(r"\\([:=#]|u[0-9A-Fa-f]{4})")


def read(file: IO[bytes], name: str, collector: Collector) -> list[Node]:
    """Return the documents that are not empty. Raises `BadSource`, which quotes no value."""
    text = read_text(file, name)
    try:
        return _Composer(text, name, collector).read_documents()
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, text.find(chr(error.character))) + 1
        raise BadSource(f"{name}, line {line}", "YAML allows no control character; remove or escape it") from None
    except yaml.MarkedYAMLError as error:
        raise _translate(error, text, name) from None


def _translate(error: yaml.MarkedYAMLError, text: str, name: str) -> BadSource:
    assert error.problem_mark is not None
    lines, line = text.split("\n"), error.problem_mark.line
    start = (error.context_mark or error.problem_mark).line
    if line < len(lines) and re.fullmatch(r"\s*\t\s*", lines[line][: error.problem_mark.column + 1]):
        return BadSource(f"{name}, line {line + 1}", "YAML allows no tabs for indentation; use spaces")
    for number in (start, line, line - 1):  # the parser may notice a fault only on a later line
        if 0 <= number < len(lines) and (cause := explain_bad_line(lines[number])):
            return BadSource(f"{name}, line {number + 1}", cause)
    context = f" {error.context} from line {start + 1}" if error.context else ""
    cause = f"not valid YAML: {error.problem}{context}; check the indentation and the quotes"
    return BadSource(f"{name}, line {line + 1}", cause)


class _Typed(Bare):
    """A scalar that is no text, as it is written."""

    __slots__ = ()

    def format_json(self) -> bytes:
        if _WORD.fullmatch(self):
            return self.lower() if self.isalpha() else b"null"
        if parts := _FLOAT.fullmatch(self):
            sign, whole, fraction, exponent = parts.groups(b"")
            return sign + (whole or b"0") + b"." + (fraction or b"0") + exponent
        return b"%d" % int(self, 16) if self.startswith(b"0x") else self.removeprefix(b"+")


class _Composer:
    def __init__(self, text: str, name: str, collector: Collector) -> None:
        self._text = text
        self._name = name
        self._collector = collector
        self._events = yaml.parse(text, _LOADER)
        self._anchors: dict[str | None, tuple[Node, int, int]] = {}  # each with its nodes and bytes
        self._nodes = self._bytes = 0  # so far, with the aliases expanded
        self._alias_nodes = self._alias_bytes = 0

    def read_documents(self) -> list[Node]:
        documents = (self._read_node(event, 0) for event in self._events if isinstance(event, yaml.NodeEvent))
        return [document for document in documents if document.value != b""]

    def _read_node(self, event: yaml.Event, depth: int) -> Node:
        assert isinstance(event, yaml.NodeEvent)
        assert event.start_mark is not None
        origin = f"{self._name}, line {event.start_mark.line + 1}"
        check_depth(depth, origin)
        if not isinstance(event, yaml.ScalarEvent | yaml.CollectionStartEvent):
            return self._expand_alias(event.anchor, origin)
        if event.tag and not _KNOWN_TAG.fullmatch(event.tag):
            raise BadSource(origin, "only the file's own program knows this tag (`!`); put the value in quotes")
        self._anchors.pop(event.anchor, None)
        nodes_before, bytes_before = self._nodes, self._bytes
        self._nodes += 1
        if isinstance(event, yaml.ScalarEvent):
            node = Node(self._read_scalar(event, origin), origin)
        elif isinstance(event, yaml.MappingStartEvent):
            node = Node(self._read_mapping(depth + 1), origin)
        else:
            node = Node([self._read_node(each, depth + 1) for each in iter(self._read_child, None)], origin)
        if event.anchor:
            self._anchors[event.anchor] = node, self._nodes - nodes_before, self._bytes - bytes_before
        return node

    def _read_child(self) -> yaml.NodeEvent | None:
        """Return None at the end of a list or a mapping."""
        return event if isinstance(event := next(self._events), yaml.NodeEvent) else None

    def _expand_alias(self, anchor: str | None, origin: str) -> Node:
        if anchor not in self._anchors:
            raise BadSource(origin, "the alias (`*`) has no anchor before it, or contains itself; a text needs quotes")
        node, nodes, size_bytes = self._anchors[anchor]
        self._nodes, self._alias_nodes = self._nodes + nodes, self._alias_nodes + nodes
        self._bytes, self._alias_bytes = self._bytes + size_bytes, self._alias_bytes + size_bytes
        if self._alias_nodes > _ALIAS_LIMIT_NODES or self._alias_bytes > _ALIAS_LIMIT_BYTES:
            limit = f"{_ALIAS_LIMIT_NODES:,} names and values, or {_ALIAS_LIMIT_BYTES >> 20} MiB"
            raise BadSource(origin, f"the aliases expand to more than {limit}; use fewer aliases")
        return Node(node.value, origin)

    def _read_scalar(self, event: yaml.ScalarEvent, origin: str) -> bytes:
        assert event.end_mark is not None
        value, tag = encode_string(event.value, origin), (event.tag or "").rpartition(":")[2]
        self._bytes += len(value)
        if tag == "binary":
            return parse_base64("".join(event.value.split()), origin)
        if tag in ("str", "!") or (event.style and tag not in ("int", "float", "bool")):
            return value
        if re.match(r"([\w.-]+:)?\xa0", event.value):  # YAML would take the indentation or the name as text
            raise BadSource(origin, "there is a no-break space; use a plain space, or put the value in quotes")
        if not value and _LOST_VALUE.match(self._text, event.end_mark.index):
            self._collector.remark(origin, "the value is empty, because `#` begins a comment in YAML; quotes keep it")
        elif _JAVA_ESCAPE.search(event.value):
            self._collector.remark(origin, "the backslash stays; if the file is not YAML, add --format properties")
        return _Typed(value) if any(form.fullmatch(value) for form in (_WORD, _INTEGER, _FLOAT)) else value

    def _read_mapping(self, depth: int) -> dict[bytes, Node]:
        """A mapping's own names win over merged ones, and earlier merged ones over later (yaml.org/type/merge.html)."""
        own, merged = dict[bytes, Node](), dict[bytes, Node]()
        for event in iter(self._read_child, None):
            name, origin = self._read_node(event, depth)
            if not isinstance(name, bytes):
                raise BadSource(origin, "a name must be a text; if the file is a template with {{ }}, fill it in first")
            node = Node(self._read_node(next(self._events), depth).value, origin)
            if name == b"<<" and isinstance(event, yaml.ScalarEvent) and not event.style:
                for mapping, _ in reversed(node.value) if isinstance(node.value, list) else [node]:
                    if not isinstance(mapping, dict):
                        raise BadSource(origin, "the merge key `<<` takes a mapping, or a list of mappings")
                    merged |= mapping
            elif own.setdefault(name, node) is not node:
                raise build_repetition_error(name, origin, own[name].origin)
        return merged | own

"""Formats the texts of the product as Markdown."""

import json
import re
import textwrap
from collections.abc import Iterable, Sequence


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def format_text(text: str) -> str:
    """Return a description in Markdown. A browser would hide a placeholder such as `<name>` as an unknown tag."""
    return re.sub(r'"?([\w./-]*<\w+>(?:[\w./<>-]*[\w>])?(?:\.(?="))?)"?', r"`\1`", text)


def format_value(value: object) -> str:
    """Return a default as code."""
    return f"`{value if isinstance(value, str) and value else json.dumps(value)}`"


def format_names(names: Iterable[str]) -> str:
    """Return the names as code, with commas."""
    return ", ".join(f"`{name}`" for name in names)


def format_terms(header: tuple[str, str], terms: Iterable[tuple[object, str]]) -> str:
    """Return a table of terms and their meanings. A term may be several names with commas."""
    return format_table(header, ((format_names(str(term).split(", ")), text) for term, text in terms))


def name_series(name: str, kind: str) -> str:
    """Return a metric's name as Prometheus shows it."""
    return f"`{name}_total`" if kind == "counter" else f"`{name}`"


def format_page(*blocks: str) -> str:
    """Return a page of docs/reference/. Paragraphs are wrapped, and each mention of a page becomes a link."""
    linked = (re.sub(r"(?<![\w/])docs/([\w/-]+\.md(?:#[\w-]+)?)", r"[\1](../\1)", block) for block in blocks if block)
    wrapped = (
        block if "\n" in block else textwrap.fill(block, 120, break_long_words=False, break_on_hyphens=False)
        for block in linked
    )
    return "\n\n".join(["<!-- `make generate` writes this page. See tools/generate/reference/. -->", *wrapped]) + "\n"

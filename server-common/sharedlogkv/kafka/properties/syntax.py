r"""Splits a file into settings, by the rules of `java.util.Properties`, with these differences.

- The text is UTF-8, or UTF-16 with a byte order mark. Only other bytes are Latin-1.
- Blanks around a line and around a value do not count, also after the backslash that continues a line.
- librdkafka's form has no escapes. So a backslash in its names, passwords and paths is a backslash, unless the file
  escapes the colon of an address or continues the value on the next line.
- A path such as `C:\kafka\ca.p12` is taken as it is written.
"""

import re
from collections import deque
from collections.abc import Iterator
from typing import Final, NamedTuple

import javaproperties

from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv.kafka.properties.settings import Setting

_MOST_SETTINGS: Final = 1000

_NAME: Final = re.compile(r"[\w.%\[\]-]{1,200}")
_DOTTED_NAME: Final = r"[A-Za-z][\w-]*(?:\.[\w-]+)+"
_START: Final = re.compile(r"((?:\\.|[^\\=:\s])*)\s*([=:]?)\s*(.*)", re.DOTALL)

_ONLY_JAVA: Final = re.compile(r"sasl\.jaas\.config|ssl\.truststore\..*|ssl\.keystore\.(type|key)|.*\.class")
_ONLY_LIBRDKAFKA: Final = re.compile(
    r"sasl\.(username|password|mechanisms|oauthbearer\.(method|client\.id|client\.secret))"
    r"|(ssl|https)\.(ca|certificate|key)\.(location|pem)|metadata\.broker\.list"
)
_MAY_HAVE_BACKSLASH: Final = re.compile(r".*\.(username|password|passphrase|secret|location|file)")


class _Line(NamedTuple):
    """A setting before its escapes are decoded. `parts` has the value's text on each line, with the backslashes."""

    number: int
    name: str
    parts: list[str]


def parse_settings(content: bytes) -> list[Setting]:
    """Return the settings in the order of the file.

    Raises:
        ValueError: the file is not a list of settings. The text continues a sentence that begins with the file's name.
    """
    lines = list(_split(_decode(content)))
    if not lines:
        raise ValueError("has no settings")
    if len(lines) > _MOST_SETTINGS:
        raise ValueError(f"has more than {_MOST_SETTINGS} settings")
    names = [line.name for line in lines]
    is_librdkafka = any(map(_ONLY_LIBRDKAFKA.fullmatch, names)) and not any(map(_ONLY_JAVA.fullmatch, names))
    is_escaped = any("\\:" in line.parts[0] for line in lines if not _MAY_HAVE_BACKSLASH.fullmatch(line.name))
    settings = []
    for line in lines:
        is_literal = (
            (is_librdkafka or _ONLY_LIBRDKAFKA.fullmatch(line.name))
            and _MAY_HAVE_BACKSLASH.fullmatch(line.name)
            and not is_escaped
        ) or (line.name.endswith((".location", ".file")) and re.match(r"[A-Za-z]:\\[^\\]", line.parts[0]))
        text = "".join(part[:-1] for part in line.parts[:-1]) + line.parts[-1]
        value = text if is_literal else _unescape(text[:-1] if _is_continued(text) else text, line.number)
        settings.append(Setting(line.name, value.strip(), line.number))
    return settings


def _decode(content: bytes) -> str:
    data = to_utf8(content)
    if b"\0" in data:
        raise ValueError("is not text; save it as UTF-8")
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def _split(text: str) -> Iterator[_Line]:
    # Files that were joined have a byte order mark inside.
    lines = deque(enumerate((line.lstrip("\ufeff").rstrip() for line in re.split(r"\r\n|\r|\n", text)), start=1))
    while lines:
        number, indented = lines.popleft()
        first = indented.lstrip()
        if not first or first.startswith(("#", "!")):
            continue
        match = _START.fullmatch(first)
        assert match is not None
        name, separator, parts = _unescape(match[1], number), match[2], [match[3]]
        while _is_continued(parts[-1]) and lines and _continues(name, lines[0][1], indent=len(indented) - len(first)):
            parts.append(lines.popleft()[1].lstrip())
        has_value = bool(parts[0].strip("="))
        if not _NAME.fullmatch(name) or not (has_value or (separator and re.fullmatch(_DOTTED_NAME, name))):
            # The line may be the rest of a password or of a key, so the message does not quote it.
            raise ValueError(
                f"has no setting of the form name=value in line {number}; "
                "if a value goes on in the next line, end its line with a backslash"
            )
        yield _Line(number, name, parts)


def _is_continued(text: str) -> bool:
    return (len(text) - len(text.rstrip("\\"))) % 2 == 1


def _continues(name: str, following: str, *, indent: int) -> bool:
    """Return whether the line after a backslash belongs to the value. A password may end with a backslash."""
    looks_new = re.match(rf"\s{{0,{indent}}}(?:#\s|(?:{_DOTTED_NAME}|acks|retries)\s*=)", following)
    return bool(following) and (name == "sasl.jaas.config" or not looks_new)  # Its options look like settings.


def _unescape(text: str, number: int) -> str:
    try:
        value = javaproperties.unescape(text)
        value.encode()
    except ValueError:
        value = "\0"
    if "\0" in value:
        raise ValueError(f"has an invalid escape \\u in line {number}; write a backslash as \\\\")
    return value

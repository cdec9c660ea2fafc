"""TOML. A float stays as it is written, an integer becomes decimal, and a date or a time has the form of RFC 3339."""

import datetime
import re
import tomllib
from typing import IO, Final

from sharedlogkv.cli.transfer.collector import BadSource
from sharedlogkv.cli.transfer.formats.text import explain_bad_line, read_text
from sharedlogkv.cli.transfer.formats.tree import Bare, Node

_CAUSES: Final = {
    "Cannot overwrite a value": "the name has a value already; remove one of the two",
    "Invalid value": "invalid value; a text needs plain quotes",
}


def read(file: IO[bytes], name: str) -> Node:
    """Return the document. Its origins have no lines, because `tomllib` gives none. Raises `BadSource`."""
    text = read_text(file, name)
    try:
        return _build_node(tomllib.loads(text, parse_float=_keep_float), name)
    except tomllib.TOMLDecodeError as error:
        cause, _, place = str(error).rpartition(" (at ")
        line = int(found[1]) if (found := re.match(r"line (\d+)", place)) else text.rstrip().count("\n") + 1
        cause = explain_bad_line(text.split("\n")[line - 1]) or _CAUSES.get(cause, cause)
        raise BadSource(f"{name}, line {line}", f"not valid TOML: {cause[0].lower()}{cause[1:]}") from None
    except RecursionError:
        raise BadSource(name, "the values are nested too deeply") from None
    except ValueError:
        raise BadSource(name, "a number has too many digits; put it in quotes") from None


def _keep_float(text: str) -> bytes:
    return text.encode() if text.endswith(("inf", "nan")) else Bare(text.replace("_", "").removeprefix("+").encode())


def _build_node(value: object, origin: str) -> Node:
    match value:
        case dict():
            return Node({name.encode(): _build_node(each, origin) for name, each in value.items()}, origin)
        case list():
            return Node([_build_node(each, origin) for each in value], origin)
        case int():
            return Node(Bare(str(value).lower().encode()), origin)
        case datetime.date() | datetime.time():
            return Node(value.isoformat().replace("+00:00", "Z").encode(), origin)
        case _:
            return Node(value if isinstance(value, bytes) else str(value).encode(), origin)

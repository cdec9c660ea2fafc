"""The name and the value that a key has as a variable, both under `slkv run` and in an exported `.env` file."""

import re
from typing import Final

_ONE_LINE: Final = re.compile(rb"(?:\xef\xbb\xbf)?([^\r\n]*)(?:\r?\n)?")


def to_variable_name(name: bytes, *, keeps_case: bool = False) -> str | None:
    """Return `DB_HOST` for `db/host`, `db-host` or `db.host`; None if the name is empty or not printable ASCII."""
    if not re.fullmatch(rb"[ -~]+", name):
        return None
    return re.sub(rb"\W", b"_", name if keeps_case else name.upper()).decode()


def to_variable_value(value: bytes) -> bytes:
    """Return a value without the byte order mark and the line break that editors add to a single line."""
    return line[1] if (line := _ONE_LINE.fullmatch(value)) else value

"""Request targets: path, percent-encoding and query, as bytes because keys are bytes (RFC 3986, RFC 9112).

Nothing is normalized: `.`, `..`, empty segments and letter case can all be part of a key.
"""

import re
from collections.abc import Mapping
from datetime import datetime
from typing import Final
from urllib.parse import unquote_to_bytes

from sharedlogkv.inputs.typed import parse_seconds, parse_word
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_server.problems import RequestRefused

NO_PARAMETERS: Final[frozenset[str]] = frozenset()

# Python looks for a number in bytes several times faster than for bytes, and each request needs both searches.
_PERCENT: Final = ord("%")
_HASH: Final = ord("#")

_BROKEN_ESCAPE: Final = re.compile(rb"%(?![0-9A-Fa-f]{2})")


def percent_decode(text: bytes) -> bytes | None:
    """Return the decoded bytes; None if a `%` is not followed by two hexadecimal digits."""
    if _PERCENT not in text:
        return text
    return None if _BROKEN_ESCAPE.search(text) else unquote_to_bytes(text)


def split_target(target: bytes) -> tuple[bytes, bytes]:
    """Return path and query of a request target, both still percent-encoded. The query may be empty.

    The absolute form is accepted too, as RFC 9112 section 3.2.2 requires.

    Raises:
        RequestRefused: the target contains a fragment.
    """
    if _HASH in target:
        raise RequestRefused(
            "bad-request", "the target holds a '#': a fragment is never sent, and in a key it is spelled %23"
        )
    path, _, query = target.partition(b"?")
    if not path.startswith(b"/") and path[:8].lower().startswith((b"http://", b"https://")):
        authority_end = path.find(b"/", path.index(b"//") + 2)
        path = b"/" if authority_end < 0 else path[authority_end:]
    return path, query


def parse_query(query: bytes, known: frozenset[str]) -> Mapping[str, bytes]:
    """Return the decoded query parameters by name. `+` means a space, as in HTML forms and most clients.

    Raises:
        RequestRefused: a parameter is unknown, repeated or wrongly encoded. Unknown parameters are not ignored, because
            they may be conditions.
    """
    parameters: dict[str, bytes] = {}
    for pair in query.split(b"&") if query else ():
        raw_name, _, raw_value = pair.partition(b"=")
        name, value = percent_decode(raw_name), percent_decode(raw_value.replace(b"+", b" "))
        if name is None or value is None:
            raise RequestRefused(
                "bad-request", f"in the query, {printable(pair)!r} holds a '%' without two hexadecimal digits"
            )
        text = printable(name)
        if text not in known:
            allowed = ", ".join(sorted(known)) if known else "none"
            raise RequestRefused("bad-request", f"there is no query parameter {text!r} here; there are: {allowed}")
        if text in parameters:
            raise RequestRefused("bad-request", f"the query parameter {text!r} is given twice")
        parameters[text] = value
    return parameters


def parse_number(parameters: Mapping[str, bytes], name: str, *, minimum: int, maximum: int) -> int | None:
    """Return the whole number of the parameter `name`; None if it is missing.

    Raises:
        RequestRefused: it is not a decimal number from `minimum` to `maximum`.
    """
    raw = parameters.get(name)
    if raw is None:
        return None
    if not raw.isdigit() or len(raw) > 18 or not minimum <= int(raw) <= maximum:
        raise RequestRefused(
            "bad-request", f"{name} is {printable(raw)!r}; it must be a number from {minimum} to {maximum}"
        )
    return int(raw)


def parse_duration(
    parameters: Mapping[str, bytes], name: str, *, minimum_seconds: int, maximum_seconds: int
) -> float | None:
    """Return the duration in the parameter `name` in seconds; None if it is missing.

    A bare number is seconds, or milliseconds if the name ends in `_ms`.

    Raises:
        RequestRefused: it is not a duration, or it is out of range.
    """
    raw = parameters.get(name)
    if raw is None:
        return None
    try:
        seconds: float = parse_seconds(raw.decode("latin-1"), default_unit="ms" if name.endswith("_ms") else "s")
    except ValueError:
        seconds = -1.0
    if not minimum_seconds <= seconds <= maximum_seconds:
        limits = f"from {minimum_seconds}s to {maximum_seconds}s"
        raise RequestRefused(
            "bad-request", f"{name} is {printable(raw)!r}; it must be a duration {limits}, such as 30s"
        )
    return seconds


def parse_choice(parameters: Mapping[str, bytes], name: str, words: tuple[str, ...]) -> str | None:
    """Return the one of `words` that the parameter `name` spells in any letter case; None if it is missing.

    Raises:
        RequestRefused: it is none of them.
    """
    raw = parameters.get(name)
    if raw is None:
        return None
    try:
        return parse_word(raw.decode("latin-1"), words)
    except ValueError as error:
        raise RequestRefused("bad-request", f"{name} is {printable(raw)!r}; it {error}") from None


def parse_moment(text: bytes) -> int | None:
    """Return a moment with a time zone (RFC 3339) in milliseconds since the epoch; None if `text` is no such moment."""
    try:
        moment = datetime.fromisoformat(text.decode("ascii"))
    except ValueError:
        return None
    if moment.tzinfo is None or not 1970 < moment.year < 9999:
        return None
    return round(moment.timestamp() * 1_000_000) // 1000

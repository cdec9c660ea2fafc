"""The types of arguments. Each function converts the text of one, or raises `argparse.ArgumentTypeError`."""

import argparse
import math
import os
import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple, TypeVar

from sharedlogkv.cli.points import Point, parse_point
from sharedlogkv.inputs.addresses import split_list
from sharedlogkv.inputs.typed import parse_seconds, parse_whole_seconds, parse_word

_T = TypeVar("_T")
_KIND_NAMES: Final = ("slkv", "sharedlogkv", "sharedlogkvs")
_AMBIGUOUS_DURATION: Final = re.compile(r"([0-9.]+(?:e[0-9]+)?) ?(m|ms)?")
_M_BEFORE_DAYS: Final = re.compile(r"([0-9]+) ?(m)[ ,]*[0-9]+ ?[dw]")


class KeepFor(NamedTuple):
    """The time for which backups stay. If it is ambiguous, `ambiguity` says why, and `seconds` is infinite."""

    seconds: float
    ambiguity: str = ""


def parse_urls(text: str) -> list[str]:
    """Return a list of URLs that is not empty."""
    if not split_list(text):
        raise argparse.ArgumentTypeError("it must not be empty")
    return split_list(text)


def parse_key(text: str) -> bytes:
    """Return the bytes of a key. An empty key is refused, because `del --prefix "$UNSET"` would delete all keys."""
    if not text:
        raise argparse.ArgumentTypeError("it must not be empty")
    return os.fsencode(text)


def parse_number(text: str, *, minimum: int = 0) -> int:
    """Return a whole number."""
    if not text.isdecimal() or int(text) < minimum:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of at least {minimum}")
    return int(text)


def parse_positive(text: str) -> int:
    """Return a whole number above 0."""
    return parse_number(text, minimum=1)


def parse_version(text: str) -> int:
    """Return the version of a key."""
    if text.isdecimal() and not int(text):
        raise argparse.ArgumentTypeError(
            "the version 0 never matches: read the key again, or use `put --if-absent` for a key that does not exist"
        )
    return parse_positive(text)


def parse_port(text: str) -> int:
    """Return a port; 0 stands for a free one."""
    if parse_number(text) > 65535:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port from 0 to 65535")
    return int(text)


def parse_optional_port(text: str) -> int | str:
    """Return a port, or `none`."""
    return "none" if text.lower() == "none" else parse_port(text)


def parse_store(text: str) -> str:
    """Return the name in `NAME`, or in `KIND/NAME` as kubectl prints and accepts it."""
    kind, _, name = text.rpartition("/")
    if not name or (kind and kind.lower().partition(".")[0] not in _KIND_NAMES):
        raise argparse.ArgumentTypeError(f"{text!r} is neither NAME nor slkv/NAME; pass a namespace with -n")
    return name


def parse_ttl(text: str) -> int:
    """Return a time to live in seconds."""
    return _convert(text, parse_whole_seconds)


def parse_duration(text: str) -> float:
    """Return a duration in seconds."""
    return _convert(text, parse_seconds)


def parse_keep_for(text: str) -> KeepFor:
    """Return a retention. An ambiguous one is no error, because the backup must still be taken."""
    lower = text.strip().lower()
    if re.fullmatch("[1-9][0-9]{2,8}m?", text) and int(lower.rstrip("m")) > 600 and parse_seconds(lower) % 3600 == 0:
        return KeepFor(parse_seconds(lower))  # whole hours such as 86400 or 1440m are too large for days or months
    if match := _AMBIGUOUS_DURATION.fullmatch(lower) or _M_BEFORE_DAYS.match(lower):
        number, problem = match[1], "may mean months" if match[2] else "has no unit"
        examples = f"{number}min or {number}mo" if match[2] else f"{number}d or {number}s"
        return KeepFor(math.inf, f"{text.strip()} {problem}; write {examples}")
    try:
        if not lower[-1:].isalpha():
            raise ValueError(text)
        return KeepFor(parse_seconds(lower))
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} must be a duration such as 12h, 30d, 4w or 6mo") from None


def parse_timeout(text: str) -> float:
    """Return a duration above 0 in seconds."""
    seconds = parse_duration(text)
    if not seconds:
        raise argparse.ArgumentTypeError(f"{text!r} must be above 0")
    return seconds


def parse_user(text: str) -> str:
    """Return the name of a user."""
    if not text:  # as in `--user "$UNSET"`
        raise argparse.ArgumentTypeError("the name is empty")
    return text


def parse_past_point(text: str) -> Point:
    """Return a revision or a past moment."""
    return _convert(text, lambda text: parse_point(text, now=datetime.now(UTC)))


def parse_location(text: str) -> str:
    """Return the location of a backup. An empty one is refused, because it would mean the current folder."""
    return os.fsdecode(parse_key(text))


def one_of(*words: str) -> dict[str, Any]:
    """Return the settings of an argument that is one of `words`, in any letter case."""
    return {"choices": words, "type": lambda text: _convert(text, lambda text: parse_word(text, words))}


def _convert(text: str, parse: Callable[[str], _T]) -> _T:
    try:
        return parse(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} {error}") from error

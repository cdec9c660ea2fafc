"""Durations, sizes, words and paths, as people type them in flags, variables, queries and resources."""

import enum
import math
import os
import re
from collections.abc import Iterable
from decimal import Decimal
from pathlib import Path
from typing import Final, TypeVar

_Member = TypeVar("_Member", bound=enum.Enum)

_AMOUNT: Final = r"([0-9]{1,20}(?:\.[0-9]{1,20})?|\.[0-9]{1,20}) ?"
_DAY_MS: Final = 86_400_000
_UNITS: Final = {
    "ms": 1,
    "s sec secs second seconds": 1000,
    "m min mins minute minutes": 60_000,
    "h hr hrs hour hours": 3_600_000,
    "d day days": _DAY_MS,
    "w ws week weeks": 7 * _DAY_MS,
    "mo mos month months": 31 * _DAY_MS,
    "y ys year years": 366 * _DAY_MS,
}
"""The units of all durations. Months and years are the longest ones, so that a retention never ends early."""

_UNIT_MS: Final = {name: ms for names, ms in _UNITS.items() for name in names.split()}
_DURATION_PART: Final = re.compile(rf"{_AMOUNT}({'|'.join(_UNIT_MS)})(?![a-z]) ?")
_DURATION: Final = re.compile(rf"(?:{_DURATION_PART.pattern}){{1,5}}")
_MAYBE_MONTHS: Final = re.compile(rf"{_AMOUNT}M( ?{_AMOUNT}[wWdDhH].*)?|(?i:{_AMOUNT}y[a-z]* ?{_AMOUNT}m(?![a-z]).*)")
"""Such as `1M`, `1M15d` and `1y6m`."""
_SIZE: Final = re.compile(rf"{_AMOUNT}(?:([kmgt])(i?))?b?")


def parse_seconds(text: str, *, default_unit: str = "s") -> float:
    """Return the seconds of a duration such as `60`, `1h30m` or `2 weeks`. A bare number has `default_unit`."""
    lower = text.strip().lower()
    if _MAYBE_MONTHS.fullmatch(text.strip()):
        raise ValueError("must be a duration such as 5m or 30d, because M may mean minutes or months")
    if _DURATION.fullmatch(lower):
        return float(sum(Decimal(amount) * _UNIT_MS[unit] for amount, unit in _DURATION_PART.findall(lower)) / 1000)
    try:
        number = float(text)
    except ValueError:
        number = math.nan
    if not 0 <= number < math.inf:
        raise ValueError("must be a duration such as 60, 60s, 500ms or 1h30m")
    return float(Decimal(repr(number)) * _UNIT_MS[default_unit] / 1000)


def parse_whole_seconds(text: str) -> int:
    """Return the seconds of a duration. A fraction of a second is an error, and is never rounded."""
    seconds = parse_seconds(text)
    if not seconds.is_integer():
        raise ValueError("must be a whole number of seconds")
    return int(seconds)


def parse_size(text: str) -> int:
    """Return the bytes of a size such as `1048576`, `1Gi` or `64MB`. `Mi` and `MiB` are 2^20; `M` and `MB` are 10^6."""
    text = text.strip()
    match = _SIZE.fullmatch(text.lower())
    if match is None or (match[2] is None and "." in text):
        return _parse_integer(text, expected="a size such as 1048576, 64MB or 1Gi")
    if text.endswith("m"):
        raise ValueError("must end in M or Mi, because m means a thousandth in Kubernetes")
    amount, prefix, is_binary = match.groups()
    exponent = "kmgt".index(prefix) + 1 if prefix else 0
    return math.ceil(Decimal(amount) * Decimal(1024 if is_binary else 1000) ** exponent)


def parse_integer(text: str) -> int:
    """Return a whole number."""
    return _parse_integer(text, expected="a whole number")


def _parse_integer(text: str, *, expected: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError(f"must be {expected}") from None


def parse_word(text: str, words: Iterable[str]) -> str:
    """Return the one of `words` that `text` spells in any letter case."""
    by_lower_case = {word.lower(): word for word in words}
    word = by_lower_case.get(text.strip().lower())
    if word is None:
        raise ValueError(f"must be one of {', '.join(by_lower_case.values())}")
    return word


def parse_member(text: str, members: type[_Member]) -> _Member:
    """Return the member of an enumeration whose value `text` spells in any letter case."""
    return members(parse_word(text, (member.value for member in members)))


def parse_boolean(text: str) -> bool:
    """Return the value of `true` or `false`."""
    return parse_word(text, ("true", "false")) == "true"


def parse_path(text: str | os.PathLike[str]) -> Path:
    """Return an absolute or a relative path. `~` is expanded, because shells leave it in `--option=~/file`."""
    return Path(os.path.expanduser(text))  # noqa: PTH111 # Path.expanduser raises an error for an unknown user

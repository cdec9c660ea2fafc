"""A point in a store's past, as people type it: a revision or a moment."""

import re
from datetime import UTC, datetime, time, timedelta
from typing import Final, TypeAlias

from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.inputs.typed import parse_seconds

Point: TypeAlias = int | datetime
"""A revision, or a moment with a time zone."""

_TIME_OF_DAY: Final = re.compile(r"[0-9]{1,2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?(Z|[+-][0-9:]+)?")
_DATE: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}|[0-9]{8}T")
_SHORT_HOUR: Final = re.compile(r"(?:^|(?<=[ T]))(?=[0-9]:)")
_UNIT_WORD: Final = re.compile(r"(?<=[0-9]) *(?:(s)ec(?:ond)?|(m)in(?:ute)?|(h)our|(d)ay)s?\b *")
_CLOCK_TOLERANCE: Final = timedelta(seconds=5)
_FORMS: Final = "must be a revision, or a moment such as 14:05, 10m, '2026-03-01 14:05' or 2026-03-01T14:05:00Z"


def parse_point(text: str, *, now: datetime) -> Point:
    """Return the point in `text`. A moment without a time zone is in local time.

    A time of day means its last occurrence. A duration, also with `ago`, means this long before `now`.

    Raises:
        ValueError: the text has no such form, or the moment is in the future.
    """
    text = text.strip()
    if text.isascii() and text.isdecimal():
        return int(text)
    try:
        moment = _parse_moment(text, now)
    except (ValueError, OverflowError):
        raise ValueError(_FORMS) from None
    if moment > now + _CLOCK_TOLERANCE:
        raise ValueError(f"is in the future: it is {format_moment(now)} now")
    return moment


def _parse_moment(text: str, now: datetime) -> datetime:
    clock_text = _SHORT_HOUR.sub("0", text.upper()).replace(" UTC", "Z")
    if _DATE.match(clock_text):
        return datetime.fromisoformat(clock_text).astimezone()
    is_yesterday, clock_text = clock_text.startswith("YESTERDAY "), clock_text.removeprefix("YESTERDAY ")
    if _TIME_OF_DAY.fullmatch(clock_text):
        time_of_day = time.fromisoformat(clock_text)
        today = now.astimezone(time_of_day.tzinfo).date()
        moments = [datetime.combine(today - timedelta(days=days), time_of_day).astimezone() for days in (0, 1)]
        return moments[1] if is_yesterday else next(moment for moment in moments if moment <= now)
    duration = _UNIT_WORD.sub(r"\1\2\3\4", text.removesuffix("ago").strip())
    if not duration[-1:].isalpha():  # `1.5` or `1e3` may be meant as a revision
        raise ValueError(text)
    return now - timedelta(seconds=parse_seconds(duration))


def describe_point(point: Point, revision: int, *, now: datetime) -> str:
    """Return the revision of a point. A moment comes with its age, which reveals a wrong day or time zone."""
    if isinstance(point, int):
        return f"revision {revision}"
    return f"revision {revision} ({format_moment(point)}, {format_duration((now - point).total_seconds())} ago)"


def format_moment(moment: datetime, *, timespec: str = "seconds") -> str:
    """Return a moment in UTC, in the format of RFC 3339."""
    return moment.astimezone(UTC).isoformat(timespec=timespec).replace("+00:00", "Z")

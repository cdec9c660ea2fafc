"""A point in a store's past, as people type and read it: a revision or a moment."""

from datetime import UTC, datetime
from typing import Final, TypeAlias

from sharedlogkv.cli.moments import CLOCK_TOLERANCE, UnclearMoment, list_occurrences, parse_moment
from sharedlogkv.cli.terminal.text import format_duration

Point: TypeAlias = int | datetime
"""A revision, or a moment with a time zone."""

_FORMS: Final = (
    "must be a revision, or a moment such as 14:05, '10 minutes ago', 'yesterday 2pm', '2026-03-01 14:05' or "
    "2026-03-01T14:05:00Z"
)


def parse_point(text: str, *, now: datetime) -> Point:
    """Return the point in `text`. A whole number is a revision, and `moments.py` has the forms of a moment.

    Raises:
        ValueError: the text has no such form, or the moment is unclear or in the future.
    """
    text = text.strip()
    if text.isascii() and text.isdecimal():
        return int(text)
    try:
        moment = parse_moment(text, now)
    except UnclearMoment:
        raise
    except (ValueError, OverflowError):
        raise ValueError(_FORMS) from None
    if moment > now.astimezone(UTC) + CLOCK_TOLERANCE:
        raise ValueError(f"is in the future: it is {_format_with_zone(now)} now")
    return moment


def describe_point(point: Point, revision: int, *, now: datetime) -> str:
    """Return the revision of a point, followed by its moment if it is one."""
    if isinstance(point, int):
        return f"revision {revision}"
    return f"revision {revision} ({describe_moment(point, now=now)})"


def describe_moment(moment: datetime, *, now: datetime) -> str:
    """Return a moment in local time, with its age. The age reveals a wrong day or time zone."""
    return f"{_format_with_zone(moment)}, {format_duration((now - moment).total_seconds())} ago"


def format_local(moment: datetime) -> str:
    """Return the time of a change in local time. `parse_point` reads it as the same moment, right after the change.

    So it has milliseconds, and an offset in the hour that the clocks repeat.
    """
    local = moment.astimezone()
    is_repeated = len(list_occurrences(local.replace(tzinfo=None), None)) > 1
    return (local if is_repeated else local.replace(tzinfo=None)).isoformat(" ", timespec="milliseconds")


def format_moment(moment: datetime, *, timespec: str = "seconds") -> str:
    """Return a moment in UTC, in the format of RFC 3339."""
    return moment.astimezone(UTC).isoformat(timespec=timespec).replace("+00:00", "Z")


def _format_with_zone(moment: datetime) -> str:
    return f"{moment.astimezone():%Y-%m-%d %H:%M:%S %Z}"

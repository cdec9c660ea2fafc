"""Computes the times at which Kubernetes starts the Jobs of a CronJob.

Kubernetes uses robfig/cron 3. Python's libraries read `*/1`, `3-3` and `?/2` differently, and move a time that daylight
saving time skips. Each difference would report a backup as overdue.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from functools import lru_cache
from typing import Final
from zoneinfo import ZoneInfo

MACROS: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
WEEKDAYS: Final = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
SEARCHED_YEARS: Final = 5


@dataclass(frozen=True, slots=True)
class _Field:
    """The values of one field. `is_wildcard` is True if an item is `*` or `?`, without a step above 1."""

    values: frozenset[int]
    is_wildcard: bool


@lru_cache(maxsize=4096)  # Each pass asks again, and a day has up to 1,440 times.
def find_next_start(schedule: str, zone: ZoneInfo, *, after: datetime) -> datetime | None:
    """Return the first scheduled time after a moment, in UTC. Return None if the next years have no such time.

    Raises:
        ValueError: Kubernetes refuses the schedule.
    """
    minute, hour, day, month, weekday = MACROS.get(schedule, schedule).lower().split()
    hours, minutes = _parse_field(hour, 0, 23), _parse_field(minute, 0, 59)
    clock_times = [time(each, other) for each in hours.values for other in minutes.values]
    fields = _parse_field(day, 1, 31), _parse_field(month, 1, 12, MONTHS), _parse_field(weekday, 0, 6, WEEKDAYS)
    for candidate in _list_dates(after.astimezone(zone).date(), *fields):
        if starts := [start for each in clock_times for start in _list_moments(candidate, each, zone) if start > after]:
            return min(starts)
    return None


def _parse_field(text: str, lowest: int, highest: int, names: Sequence[str] = ()) -> _Field:
    def parse_value(word: str) -> int:
        return lowest + names.index(word) if word in names else int(word)

    values, is_wildcard = set[int](), False
    for item in filter(None, text.split(",")):
        span, has_step, step_text = item.partition("/")
        start, is_range, end = span.partition("-")
        step = int(step_text) if has_step else 1
        if start in ("*", "?"):
            first, last = lowest, highest
            is_wildcard |= step == 1
        else:
            first = parse_value(start)
            last = parse_value(end) if is_range else highest if has_step else first
        if step < 1 or not lowest <= first <= last <= highest:
            raise ValueError(f"{item} is no ascending range from {lowest} to {highest}")
        values.update(range(first, last + 1, step))
    return _Field(frozenset(values), is_wildcard)


def _list_dates(first: date, days: _Field, months: _Field, weekdays: _Field) -> Iterator[date]:
    """Yield the scheduled dates. If both the days and the weekdays are restricted, either field is enough."""
    combine = all if days.is_wildcard or weekdays.is_wildcard else any
    for offset in range((date(first.year + SEARCHED_YEARS + 1, 1, 1) - first).days):
        each = first + timedelta(days=offset)
        if each.month in months.values and combine((each.day in days.values, each.isoweekday() % 7 in weekdays.values)):
            yield each


def _list_moments(day: date, clock_time: time, zone: ZoneInfo) -> set[datetime]:
    """Return the moments at which the zone's clocks show this time: none if they skip it, and two if they repeat it."""
    moments = {datetime.combine(day, clock_time.replace(fold=fold), zone).astimezone(UTC) for fold in (0, 1)}
    return {moment for moment in moments if moment.astimezone(zone).time() == clock_time}

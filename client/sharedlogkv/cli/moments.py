"""Reads a moment as people write it: a time ago, or a day, a time of day and a zone in any order.

| part | examples | if it is missing |
|---|---|---|
| day | `2026-03-01`, `1 Mar 2026`, `Mar 1`, `1.3.2026`, `today`, `yesterday`, `monday` | the last day with this time |
| time of day | `14:05`, `14:05:07.412`, `2pm`, `2:05 PM`, `noon` | midnight |
| zone | `Z`, `UTC`, `+01:00`, `Europe/Berlin`, an abbreviation of the local zone | local time |

So it also reads the output of `date`, `git log` and `journalctl`. A time that a change of the clocks
repeats or skips is read as in RFC 5545, section 3.3.5, with a warning.
"""

import contextlib
import re
import time as system_time
from collections.abc import Iterator
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import Final

from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.inputs.typed import parse_seconds

CLOCK_TOLERANCE: Final = timedelta(seconds=5)
NEAR_FUTURE: Final = timedelta(minutes=15)
"""A time of day that comes within this time means yesterday, with a warning: the user's clock may be wrong."""

_MONTHS: Final = "january february march april may june july august september october november december"
_WEEKDAYS: Final = "monday tuesday wednesday thursday friday saturday sunday"
_ISO_DATE: Final = r"\d{4}-\d\d-\d\d|\d{8}t"
_TIME_OF_DAY: Final = r"(?<![\d:+-])(\d\d?)(?::(\d\d)(?::(\d\d)(?:[.,](\d+))?)?|(?= ?[ap]\.?m))(?: ?([ap])\.?m\b\.?)?"
_OFFSET: Final = r"(?<!\S)(?:utc|gmt)?([+-])(\d\d?):?(\d\d)?(?::(\d\d))?(?!\S)"


class UnclearMoment(ValueError):
    """The text has the form of a moment, but names none, or two. The message continues a sentence after the text."""


def parse_moment(text: str, now: datetime) -> datetime:
    """Return the moment in `text`, in UTC.

    Raises:
        UnclearMoment: for example, the day and the month could be swapped.
        ValueError, OverflowError: the text is no moment.
    """
    now, words = now.astimezone(UTC), " ".join(text.lower().split())
    if re.fullmatch(r"@\d+(\.\d+)?", words):
        return datetime.fromtimestamp(0, UTC) + timedelta(seconds=float(words[1:]))
    if re.search(r"^\D*[\d.]+ ?M\b(?! ?[\d.]+ ?[sS])", text):
        raise UnclearMoment("has M, which may mean minutes or months; write m for minutes, or d for days")
    with contextlib.suppress(ValueError):
        return now - _parse_age(words)
    if re.match(_ISO_DATE, words):
        with contextlib.suppress(ValueError):
            text = datetime.fromisoformat(words.upper()).isoformat(" ")
    rest = _Remainder(text)
    time_of_day = _take_time_of_day(rest)
    zone = _take_zone(rest)
    days = _take_days(rest, today=now.astimezone(zone).date())
    rest.take(r"\b(at|on)\b")
    if rest.text.strip(" ,") or (time_of_day is None and not days):
        raise ValueError(text)
    time_of_day = time_of_day or time()
    moment = _find_on_days(days, time_of_day, zone, now) if days else _find_last_occurrence(time_of_day, zone, now)
    _warn_of_clock_change(moment, time_of_day, zone)
    return moment


def list_occurrences(clock_time: datetime, zone: tzinfo | None) -> list[datetime]:
    """Return the moments at which the clocks of a zone show a time, in order: none, one or two. None is local time."""
    moments = {clock_time.replace(tzinfo=zone, fold=fold).astimezone(UTC) for fold in (0, 1)}
    return sorted(each for each in moments if each.astimezone(zone).replace(tzinfo=None) == clock_time)


def _parse_age(words: str) -> timedelta:
    if words in ("now", "yesterday"):
        return timedelta(days=words == "yesterday")
    age = re.sub(r"^(now ?)?- ?| ?ago$|,|\band\b", "", re.sub(r"\bhalf an hour\b", "30m", words))
    age = " ".join(re.sub(r"\b(an?|one) ", "1", age).split())
    if not age[-1:].isalpha():  # `1.5` or `1e3` may be meant as a revision
        raise ValueError(words)
    return timedelta(seconds=parse_seconds(age))


class _Remainder:
    """The part of a text that has not been read yet."""

    def __init__(self, text: str) -> None:
        self.text = " ".join(text.split())

    def take(self, pattern: str) -> re.Match[str] | None:
        """Remove and return the first match, in any letter case."""
        if found := re.search(pattern, self.text, re.IGNORECASE | re.ASCII):
            self.text = f"{self.text[: found.start()]} {self.text[found.end() :]}"
        return found

    def take_name(self, names: str) -> int | None:
        """Remove the first of `names` or of their abbreviations, and return its index."""
        found = self.take(rf"\b({'|'.join(f'{name[:3]}(?:{name[3:]})?' for name in names.split())})\b\.?")
        return None if found is None else [name[:3] for name in names.split()].index(found[1][:3].lower())


def _take_time_of_day(rest: _Remainder) -> time | None:
    rest.text = re.sub(r"(?<=\d)[Tt](?=\d)", " ", rest.text)
    if found := rest.take(r"\b(noon|midnight)\b"):
        return time(12 if found[1].lower() == "noon" else 0)
    if not (found := rest.take(_TIME_OF_DAY)):
        return None
    hour, minute, second = (int(each or 0) for each in found.groups()[:3])
    if found[5]:
        if not 1 <= hour <= 12:
            raise ValueError(found[0])
        hour = hour % 12 + (12 if found[5].lower() == "p" else 0)
    return time(hour, minute, second, int((found[4] or "").ljust(6, "0")[:6]))


def _take_zone(rest: _Remainder) -> tzinfo | None:
    if found := rest.take(r"\b[a-z]+(/[a-z][\w+-]*)+"):
        import zoneinfo  # noqa: PLC0415 -- other moments need not wait for it

        try:
            return zoneinfo.ZoneInfo(found[0])
        except (zoneinfo.ZoneInfoNotFoundError, OSError):
            raise UnclearMoment(f"has the unknown time zone {found[0]}; write an offset such as +01:00") from None
    if found := rest.take(_OFFSET):
        rest.take(r"(?-i:\b(?!MAY)[A-Z]{3,4}\b)")  # Go prints the abbreviation beside the offset
        offset = timedelta(hours=int(found[2]), minutes=int(found[3] or 0), seconds=int(found[4] or 0))
        return timezone(offset * (-1 if found[1] == "-" else 1))
    if rest.take(r"\b(z|utc|gmt)\b"):
        return UTC
    for name, seconds_west in zip(system_time.tzname, (system_time.timezone, system_time.altzone), strict=True):
        if name.isalpha() and rest.take(rf"\b{name}\b"):
            return timezone(timedelta(seconds=-seconds_west))
    if found := rest.take(r"\b(?!sat|oct|last|sept)[a-z]{2,3}t\b"):  # CST is in China, Cuba and Chicago
        raise UnclearMoment(f"has {found[0]}, which is not the local time zone; write an offset such as +01:00")
    return None


def _take_days(rest: _Remainder, *, today: date) -> list[date]:
    """Return the days that the text may mean, the latest first."""
    if found := rest.take(r"\b(today|yesterday)\b"):
        return [today - timedelta(days=found[1].lower() == "yesterday")]
    is_last, weekday = rest.take(r"\blast\b") is not None, rest.take_name(_WEEKDAYS)
    days = list(_take_dates(rest, this_year=today.year))
    if is_last and (days or weekday is None):
        raise ValueError(rest.text)
    if weekday is not None and not days:
        days = [today - timedelta(days=age) for age in range(is_last, 8)]
    fitting = [day for day in days if weekday in (None, day.weekday())]
    if days and not fitting:
        raise UnclearMoment(f"has a weekday that does not fit {days[0]}")
    return fitting


def _take_dates(rest: _Remainder, *, this_year: int) -> Iterator[date]:
    if found := rest.take(r"\b(\d{4})([-/])(\d\d?)\2(\d\d?)\b"):
        yield date(int(found[1]), int(found[3]), int(found[4]))
    elif found := rest.take(r"\b(\d\d?)\.(\d\d?)\.(\d{4})\b"):
        yield date(int(found[3]), int(found[2]), int(found[1]))
    elif rest.take(r"\b\d\d?/\d\d?/\d+\b"):
        raise UnclearMoment("may begin with the day or with the month; write the date as YEAR-MONTH-DAY")
    elif (month := rest.take_name(_MONTHS)) is not None:
        year, day = rest.take(r"\b\d{4}\b"), rest.take(r"\b(\d\d?)(st|nd|rd|th)?\b\.?")
        if day is None:
            raise ValueError(rest.text)
        this = date(int(year[0]) if year else this_year, month + 1, int(day[1]))
        yield this
        if not year:
            with contextlib.suppress(ValueError):  # February 29
                yield this.replace(year=this_year - 1)


def _list_readings(day: date, time_of_day: time, zone: tzinfo | None) -> list[datetime]:
    """Return the one or two moments that a time may mean. A skipped time has the offset from before the change."""
    clock_time = datetime.combine(day, time_of_day)
    skipped = datetime.fromtimestamp(clock_time.replace(tzinfo=zone).timestamp(), UTC)
    return list_occurrences(clock_time, zone) or [skipped]


def _find_last_occurrence(time_of_day: time, zone: tzinfo | None, now: datetime) -> datetime:
    days = [now.astimezone(zone).date() + timedelta(days=ahead) for ahead in (-1, 0, 1)]
    moments = [moment for day in days for moment in _list_readings(day, time_of_day, zone)]
    past = [moment for moment in moments if moment <= now + CLOCK_TOLERANCE]
    if now - past[-1] > timedelta(hours=2) and (ahead := moments[len(past)] - now) <= NEAR_FUTURE:
        wait = format_duration(ahead.total_seconds())
        streams.note(f"warning: {time_of_day:%H:%M} is {wait} in the future, so it means the day before")
    return past[-1]


def _find_on_days(days: list[date], time_of_day: time, zone: tzinfo | None, now: datetime) -> datetime:
    """Return the time on the first day on which it has passed, or else a moment in the future."""
    moments = [_list_readings(day, time_of_day, zone)[0] for day in days]
    return next((moment for moment in moments if moment <= now + CLOCK_TOLERANCE), moments[-1])


def _warn_of_clock_change(moment: datetime, time_of_day: time, zone: tzinfo | None) -> None:
    local = moment.astimezone(zone)
    if (count := len(list_occurrences(datetime.combine(local.date(), time_of_day), zone))) != 1:
        change = f"the clocks {'repeat' if count else 'skip'} {time_of_day:%H:%M} on that day"
        streams.note(f"warning: {change}; it is read as '{local.isoformat(' ')}'")

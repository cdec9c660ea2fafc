"""Times as text. A list formats one for each key, and `datetime` would take longer than all the rest of an item."""

import functools
from datetime import date, timedelta
from typing import Final

_DAY_MS: Final = 86_400_000
_TWO_DIGITS: Final = [f"{number:02}" for number in range(60)]
_THREE_DIGITS: Final = [f"{number:03}" for number in range(1000)]


def format_time(time_ms: int) -> str:
    """Return a time in ms since the epoch in the format of RFC 3339, in UTC and with milliseconds."""
    day, seconds = _format_day(time_ms // _DAY_MS), time_ms % _DAY_MS // 1000
    hour, minute, second = _TWO_DIGITS[seconds // 3600], _TWO_DIGITS[seconds // 60 % 60], _TWO_DIGITS[seconds % 60]
    return f"{day}T{hour}:{minute}:{second}.{_THREE_DIGITS[time_ms % 1000]}Z"


@functools.lru_cache(maxsize=4096)
def _format_day(days: int) -> str:
    return (date(1970, 1, 1) + timedelta(days=days)).isoformat()

"""A line of a replica's log, and its forms in the output."""

import json
import re
from datetime import datetime
from typing import Any, Final, NamedTuple

from sharedlogkv.cli.terminal.text import escape_text

_TIMESTAMPED: Final = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d) (.*)", re.DOTALL)
_PLAIN_VALUE: Final = re.compile(r'[^\s"=]+')


class LogLine(NamedTuple):
    """One line. Its time is from the node, because not all lines are JSON."""

    unix_nanoseconds: int
    pod: str
    text: str

    @property
    def time(self) -> datetime:
        """The local time."""
        seconds, nanoseconds = divmod(self.unix_nanoseconds, 10**9)
        return datetime.fromtimestamp(seconds).astimezone().replace(microsecond=nanoseconds // 1000)


def parse_line(pod: str, text: str) -> LogLine | None:
    """Parse a line of `kubectl logs --timestamps`. Return None for an error of the kubelet, which has no time."""
    if (found := _TIMESTAMPED.fullmatch(text)) is None:
        return None
    seconds = int(datetime.fromisoformat(found[1] + found[3]).timestamp())
    return LogLine(seconds * 10**9 + int((found[2] or "").ljust(9, "0")), pod, found[4])


def format_json(line: LogLine) -> str:
    """Return the line as a JSON object with its pod. Plain text becomes the `message`."""
    record = _parse_record(line.text) or {"message": line.text, "time": line.time.isoformat()}
    return json.dumps({**record, "pod": line.pod}, separators=(",", ":"))


def format_text(line: LogLine) -> str:
    """Return `TIME POD LEVEL MESSAGE NAME=VALUE ...`, safe for a terminal. A traceback follows on indented lines."""
    start = f"{line.time:%Y-%m-%d %H:%M:%S.%f}"[:-3] + f" {line.pod}"
    if not (record := _parse_record(line.text)):
        return escape_text(f"{start} {line.text}")
    level, message, traceback = (str(record.pop(name, "")) for name in ("level", "message", "exception"))
    fields = (f"{name}={_format_value(value)}" for name, value in record.items() if name not in ("time", "logger"))
    first = f"{start} {level:<7} {message}  {' '.join(fields)}".rstrip()
    return "\n    ".join(map(escape_text, [first, *traceback.splitlines()]))


def _parse_record(text: str) -> dict[str, Any]:
    try:
        record = json.loads(text)
    except ValueError:
        return {}
    return record if isinstance(record, dict) else {}


def _format_value(value: object) -> str:
    if isinstance(value, str) and _PLAIN_VALUE.fullmatch(value):
        return value
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))

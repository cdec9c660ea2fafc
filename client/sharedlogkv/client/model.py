"""Items, snapshots and events, and their form in the JSON of the HTTP API.

A key is a `str`. Bytes that are not UTF-8 appear in it as surrogates, as in file names (PEP 383). A value is `bytes`.
Arguments accept both types.
"""

import base64
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, Literal, TypeAlias

Consistency: TypeAlias = Literal["eventual", "bounded", "linearizable"]
Json: TypeAlias = Mapping[str, Any]

PAGE_ITEMS: Final = 1000
"""The largest page that a replica serves."""


class _NoVersion(int):
    """The type of `NO_VERSION`. Copies and pickles are the same object."""

    def __reduce__(self) -> str:
        return "NO_VERSION"


NO_VERSION: Final[int] = _NoVersion(0)
"""The version of a foreign record that has no revision yet. A condition with this version never holds.

It equals 0, as in the HTTP API. A plain 0 in a condition means that the key does not exist, so compare with `is`.
"""


@dataclass(frozen=True, slots=True)
class Item:
    """A key with its value.

    `version` is the revision that last wrote the key, or `NO_VERSION`. `lease` is the id of the key's lease.
    `time` and `user` tell when and by whom the key was last written. They are None if the store does not know or does
    not send them, and take no part in `==`.
    """

    key: str
    value: bytes
    version: int
    lease: str | None = None
    time: datetime | None = field(default=None, compare=False)
    user: str | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Written:
    """The result of a write. After a put, `revision` is the key's version, and `lease` is the id of its lease."""

    revision: int
    lease: str | None = None


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The items of a range at one revision, ordered by the bytes of their keys. Iterating yields the items.

    `access_filter` identifies the parts of the range that the caller may read. It is None if that is the whole range.
    """

    revision: int
    items: tuple[Item, ...]
    access_filter: str | None = None

    def __iter__(self) -> Iterator[Item]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)


@dataclass(frozen=True, slots=True)
class Event:
    """The change of one key.

    Attributes:
        key: the changed key.
        item: the key after the change; None if it was deleted.
        previous: the key before the change, without its lease; None if it did not exist or the watch did not ask.
    """

    key: str
    item: Item | None
    previous: Item | None = None


@dataclass(frozen=True, slots=True)
class Change:
    """The events of one transaction in the watched range. A progress notification has no events.

    `time` and `user` tell when and by whom the transaction was written, as in `Item`.
    """

    revision: int
    events: tuple[Event, ...]
    time: datetime | None = field(default=None, compare=False)
    user: str | None = field(default=None, compare=False)


def to_bytes(data: str | bytes) -> bytes:
    """Return the bytes that the store keeps for a key or a value."""
    return data.encode("utf-8", "surrogateescape") if isinstance(data, str) else data


def to_key(data: str | bytes) -> str:
    """Return a key as `str`, with surrogates for bytes that are not UTF-8."""
    return to_bytes(data).decode("utf-8", "surrogateescape")


def encode_json(document: object) -> bytes:
    """Return compact JSON in UTF-8."""
    return json.dumps(document, ensure_ascii=False, check_circular=False, separators=(",", ":")).encode()


def build_member(name: str, data: str | bytes) -> dict[str, Any]:
    """Return the JSON member `name` with text, or `nameBase64` if the data is not UTF-8."""
    raw = to_bytes(data)
    try:
        return {name: raw.decode()}
    except UnicodeDecodeError:
        return {f"{name}Base64": base64.b64encode(raw).decode()}


def parse_member(document: Json, name: str) -> bytes:
    """Return the bytes of the JSON member `name` or `nameBase64`."""
    return to_bytes(document[name]) if name in document else base64.b64decode(document[f"{name}Base64"])


def parse_key(document: Json) -> str:
    """Return the key of an item or an event."""
    return to_key(parse_member(document, "key"))


def parse_time(document: Json) -> datetime | None:
    """Return the member `time` of an item or a change; None if it has none."""
    return datetime.fromisoformat(document["time"]) if "time" in document else None


def parse_item(document: Json) -> Item:
    """Parse an item of a list or a transaction."""
    return _parse_item(document, parse_key(document), parse_time(document), document.get("user"))


def parse_change(line: Json) -> Change:
    """Parse a line of a watch that has events. Its new items get its time and user."""
    time, user = parse_time(line), line.get("user")
    return Change(line["revision"], tuple(_parse_event(event, time, user) for event in line["events"]), time, user)


def _parse_event(document: Json, time: datetime | None, user: str | None) -> Event:
    key, previous = parse_key(document), document.get("previous")
    return Event(
        key,
        _parse_item(document, key, time, user) if document["type"] == "put" else None,
        _parse_item(previous, key, parse_time(previous), previous.get("user")) if previous else None,
    )


def _parse_item(document: Json, key: str, time: datetime | None, user: str | None) -> Item:
    version = document["version"] or NO_VERSION
    return Item(key, parse_member(document, "value"), version, document.get("lease"), time, user)


def parse_token(token: str) -> tuple[str, int]:
    """Return the log id and the revision of a consistency token, which has the form `LOG_ID:REVISION`.

    Raises:
        ValueError: the text is not a token.
    """
    log_id, _, revision = token.partition(":")
    if not log_id or not revision.isdecimal():
        raise ValueError(f"{token[:80]!r} is not a token; pass the value of `Store.token` or SLKV-Token unchanged")
    return log_id, int(revision)

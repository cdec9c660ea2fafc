"""The events of `WatchResponse`s as bytes. They are encoded once for all watches with the same range and options.

A response is a list of parts. A large value is a part of its own, and is not copied. The bytes between large values are
joined to large parts, too. The transport refers to a large part, so it is in memory once for all clients.
"""

from typing import Final, final

from sharedlogkv_replica.core.changes.feeds import Changes
from sharedlogkv_replica.core.changes.history import revision_of_event
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.revisions import FOREIGN_REV
from sharedlogkv_replica.core.storage.store import Event
from sharedlogkv_replica.etcd_api.encoding import encode_deleted_key, encode_key_value, encode_number, encode_prefix
from sharedlogkv_replica.service.watch_cache import Encoded

# The options of a watch that change the bytes of its events, as bits.
WITH_PREVIOUS: Final = 1
NO_PUT: Final = 2
NO_DELETE: Final = 4
FRAGMENT: Final = 8
FIRST_IS_COMPACTED: Final = 16
"""The events begin at the revision of `Compact`. As in etcd, the values before this revision are not shown."""
ONE_BY_ONE: Final = 32
"""Each transaction gets a response of its own."""

FRAGMENT_BYTES: Final = (2 << 20) - 100
"""Limit of the events of a fragment, unless it has only one. With its header, it stays below etcd's limit of 2 MiB."""

_ITEM_BYTES: Final = 32  # of a `KeyValue`, beside its key and its value
_EVENTS_FIELD: Final = 11
_KV_FIELD: Final = 2
_PREVIOUS_FIELD: Final = 3
_VALUE_FIELD: Final = 5
_IS_DELETE: Final = encode_number(1, 1)
_IS_FRAGMENT: Final = encode_number(7, 1)


@final
class EncodedEvents(Encoded):
    """The events of some transactions.

    Attributes:
        responses: the revision and the parts of each response, without header and watch id. There are several only
            with `FRAGMENT` or `ONE_BY_ONE`, and none if the filters have dropped all events.
    """

    __slots__ = ("responses",)

    def __init__(self, responses: list[tuple[int, list[bytes]]], size_bytes: int) -> None:
        super().__init__(size_bytes)
        self.responses: Final = responses


def count_copied_bytes(changes: list[Changes], options: int) -> int:
    """Return the approximate memory that `encode_events` needs."""
    size_bytes = 0
    for each in changes:
        for key, _, value, previous, _ in each.events:
            size_bytes += _count_copied(key, value or b"")
            if options & WITH_PREVIOUS and previous is not None:
                size_bytes += _count_copied(key, previous[1])
    return size_bytes


def _count_copied(key: bytes, value: bytes) -> int:
    return _ITEM_BYTES + len(key) + (len(value) if len(value) < LARGE_BYTES else 0)


def encode_events(changes: list[Changes], options: int) -> EncodedEvents:
    """Return the events of `changes` that pass the filters."""
    responses: list[tuple[int, list[bytes]]] = []
    response, total_bytes = _Response(), 0
    for each in changes:
        revision = each.revision if options & ONE_BY_ONE else changes[-1].revision
        # Clients resume after the revision of the last event, so merged revisions must ascend.
        events = each.events if each.first_revision == each.revision else sorted(each.events, key=revision_of_event)
        with_previous = bool(options & WITH_PREVIOUS) and not (options & FIRST_IS_COMPACTED and each is changes[0])
        for event in events:
            if options & (NO_DELETE if event[2] is None else NO_PUT):
                continue
            parts = _encode_event(event, with_previous=with_previous)
            size_bytes = _count_bytes(parts)
            if options & FRAGMENT and response.size_bytes and response.size_bytes + size_bytes > FRAGMENT_BYTES:
                response.add(_IS_FRAGMENT)
                responses.append((revision, response.finish()))
                response = _Response()
            response.add(encode_prefix(_EVENTS_FIELD, size_bytes))
            for part in parts:
                response.add(part)
            total_bytes += size_bytes
        ends_response = revision == each.revision
        if ends_response and response.size_bytes:
            responses.append((revision, response.finish()))
            response = _Response()
    return EncodedEvents(responses, total_bytes)


def _encode_event(event: Event, *, with_previous: bool) -> list[bytes]:
    key, rev, value, previous, _ = event
    if value is None:
        parts = [_IS_DELETE, encode_deleted_key(_KV_FIELD, key, revision_of_event(event))]
        if previous is None:  # only a foreign record had the key; clients expect a previous value of each deletion
            previous = FOREIGN_REV, b"", NO_PACKED_ORIGIN
    else:
        parts = _encode_item(_KV_FIELD, key, rev, value)
    if with_previous and previous is not None:
        parts += _encode_item(_PREVIOUS_FIELD, key, previous[0], previous[1])
    return parts


def _encode_item(field: int, key: bytes, rev: bytes, value: bytes) -> list[bytes]:
    """Return a `KeyValue` as a field. A large value is the last part."""
    if len(value) < LARGE_BYTES:
        return [encode_key_value(field, key, rev, value)]
    without_value = encode_key_value(field, key, rev, b"")
    size_end = 1
    while without_value[size_end] >= 128:
        size_end += 1
    content = without_value[size_end + 1 :] + encode_prefix(_VALUE_FIELD, len(value))
    return [encode_prefix(field, len(content) + len(value)) + content, value]


def _count_bytes(parts: list[bytes]) -> int:
    size_bytes = 0
    for part in parts:
        size_bytes += len(part)
    return size_bytes


@final
class _Response:
    """Collects the parts of one response, and joins the small ones."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._parts: list[bytes] = []
        self._small: list[bytes] = []
        self._small_bytes = 0

    def add(self, part: bytes) -> None:
        self.size_bytes += len(part)
        if len(part) >= LARGE_BYTES:
            self._join()
            self._parts.append(part)
            return
        self._small.append(part)
        self._small_bytes += len(part)
        if self._small_bytes >= LARGE_BYTES:
            self._join()

    def finish(self) -> list[bytes]:
        self._join()
        return self._parts

    def _join(self) -> None:
        if self._small:
            self._parts.append(b"".join(self._small))
            self._small, self._small_bytes = [], 0

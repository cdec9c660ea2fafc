"""The section `RESERVED_RECORDS` of a snapshot (`layout.py`): an excerpt of the log, without keys and leases.

It has the newest record of each reserved key (`core/storage/own_records.py`), and a few older ones
(`superseded_records.py`). The receiver applies them as in a replay. So it gets the revision, the leader, the owner, the
accounts and all other state of this kind, also from records that the donor's release does not know.

A part is a MessagePack array of records in log order, each with its offset, its key and its value.

The digest covers the newest records, except for the batch header. It can't cover older ones, because other replicas may
never have read them. So the receiver accepts older records only for the keys that need them.
"""

from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final, final

import msgspec

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    CLAIM_KEY,
    COMPACTION_KEY,
    NUMBERING_KEY,
    PRODUCER_KEY_PREFIX,
    decode_control_record,
)
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.records import LogRecord, Offset
from sharedlogkv_replica.core.snapshot.layout import PART_BYTES, Count
from sharedlogkv_replica.core.snapshot.superseded_records import SupersededRecords
from sharedlogkv_replica.core.storage.own_records import OwnRecords
from sharedlogkv_replica.errors import BadSnapshot

_DECODER: Final = msgspec.msgpack.Decoder(list[tuple[Count, bytes, bytes | None]])

_REPEATED_KEYS: Final = (BATCH_HEADER_KEY, CLAIM_KEY, COMPACTION_KEY, NUMBERING_KEY)
"""A leader writes `NUMBERING_KEY` again if the log has lost all batch headers."""
_PART_RECORDS: Final = 100
_RECORD_BYTES: Final = 200  # approximate size of a record


@final
class ReservedRecordSource:
    """Writes the section. See `Source`."""

    pinned_bytes: Final = 0  # these records rarely change

    def __init__(self, own: OwnRecords, superseded: SupersededRecords) -> None:
        # If another program has deleted a key, the receiver must end without it as well.
        older = {each for each in superseded.list_all() if each[2] is None or each[1] in own.newest}
        self._unsent = [*own.newest.values(), *[each for each in older if own.newest.get(each[1] or b"") != each]]
        self._is_sorted = False
        self.size_bytes: Final = _RECORD_BYTES * len(self._unsent)

    def next_part(self) -> bytes | None:
        """See `Source`."""
        if not self._is_sorted:
            self._unsent.sort(key=itemgetter(0), reverse=True)
            self._is_sorted = True
        records: list[tuple[Offset, bytes | None, bytes | None]] = []
        size_bytes = 0
        while self._unsent and size_bytes < PART_BYTES and len(records) < _PART_RECORDS:
            offset, key, value, _ = self._unsent.pop()
            records.append((offset, key, value))
            size_bytes += len(value or b"")
        return msgspec.msgpack.encode(records) if records else None

    def close(self) -> None:
        """See `Source`."""
        self._unsent = []


@final
class ReservedRecordSink:
    """Checks the records of the section, and passes them to `apply`. See `Sink`.

    Args:
        own: the records that `apply` has got so far.
        position: position of the snapshot.
        apply: applies records in log order.
    """

    def __init__(self, own: OwnRecords, position: int, apply: Callable[[Sequence[LogRecord]], None]) -> None:
        self._own = own
        self._position = position
        self._apply = apply
        self._last_offset = -1

    def add(self, part: memoryview) -> None:
        """See `Sink`."""
        records = _DECODER.decode(part)
        if len(records) > _PART_RECORDS:
            raise BadSnapshot(f"a part of the snapshot has {len(records)} records")
        keys: set[bytes] = set()
        for offset, key, value in records:
            is_repeated = (key in keys or key in self._own.newest) and key not in _REPEATED_KEYS
            if not self._last_offset < offset < self._position or is_repeated or not _is_valid(key, value):
                raise BadSnapshot(f"the snapshot has a record that is invalid or out of order, at offset {offset}")
            self._last_offset = offset
            if value is not None:
                keys.add(key)
        self._apply([(Offset(offset), key, value, None) for offset, key, value in records])

    def finish(self) -> None:
        """See `Sink`."""


def _is_valid(key: bytes, value: bytes | None) -> bool:
    if is_user_key(key) or not is_own_record(key, value) or key.startswith(LEASE_KEY_PREFIX):
        return False
    if value is None:
        return key.startswith(PRODUCER_KEY_PREFIX)
    return key != CLAIM_KEY or decode_control_record(key, value) is not None

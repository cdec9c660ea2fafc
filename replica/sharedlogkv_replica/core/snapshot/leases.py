"""The section `LEASES` of a snapshot (`layout.py`): the records of the granted leases, and the ends of the orphans.

A part is a MessagePack array of records, each with its key and its value. The receiver applies them as records of the
log. It knows the keys of each lease from the map. Deadlines do not travel, because only a leader has them.

Like the keys (`keys.py`), the leases are read from a cursor on, and a lease is preserved before it changes.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final, final

import msgspec

from sharedlogkv_replica.core.keys import is_own_record
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX, Lease, encode_lease, parse_lease_key
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, LogRecord
from sharedlogkv_replica.errors import BadSnapshot

_DECODER: Final = msgspec.msgpack.Decoder(list[tuple[bytes, bytes | None]])

_PART_LEASES: Final = 250
_RECORD_BYTES: Final = 70  # approximate size of a lease in a part
_PRESERVED_BYTES: Final = 200  # approximate memory of a preserved lease


@final
class LeaseSource:
    """Writes the section. See `Source`. Call `preserve` before each change of the leases."""

    def __init__(self, leases: Leases) -> None:
        self.size_bytes: Final = _RECORD_BYTES * len(leases.granted)
        self._leases: Final = leases
        self._orphans: Final = list(leases.orphans)
        self._preserved: Final[dict[LeaseId, Lease | None]] = {}  # None for a lease that did not exist
        self._cursor: LeaseId | None = NO_LEASE  # the unchanged leases up to it are sent; None once all are

    @property
    def pinned_bytes(self) -> int:
        """See `Source`."""
        return _PRESERVED_BYTES * len(self._preserved)

    def preserve(self, records: Sequence[LogRecord]) -> None:
        """Keep the unsent leases that `records` are about to change."""
        if self._cursor is None:
            return
        for _, key, _, _ in records:
            if key is not None and key.startswith(LEASE_KEY_PREFIX):
                lease_id = parse_lease_key(key)
                if lease_id > self._cursor and lease_id not in self._preserved:
                    self._preserved[lease_id] = self._leases.granted.get(lease_id)

    def next_part(self) -> bytes | None:
        """See `Source`."""
        if self._cursor is None and not self._preserved and not self._orphans:
            return None
        entries = [encode_lease(lease_id, lease) for lease_id, lease in self._take()]
        return msgspec.msgpack.encode([(entry.key, entry.value) for entry in entries])

    def _take(self) -> Iterator[tuple[LeaseId, Lease | None]]:
        """Yield the leases of one part: unchanged ones, or else preserved ones, or else orphans."""
        if self._cursor is not None:
            live = list(islice(self._leases.scan(self._cursor), _PART_LEASES))
            self._cursor = live[-1][0] if len(live) == _PART_LEASES else None
            yield from [each for each in live if each[0] not in self._preserved]
        elif self._preserved:
            taken = [self._preserved.popitem() for _ in range(min(_PART_LEASES, len(self._preserved)))]
            yield from [each for each in taken if each[1] is not None]
        else:
            yield from [(lease_id, None) for lease_id in self._orphans[:_PART_LEASES]]
            del self._orphans[:_PART_LEASES]

    def close(self) -> None:
        """See `Source`."""
        self._cursor = None
        self._preserved.clear()
        self._orphans.clear()


@final
class LeaseSink:
    """Loads the section. See `Sink`. `lease_count` is the number that the head has named."""

    def __init__(self, leases: Leases, lease_count: int) -> None:
        self._leases: Final = leases
        self._lease_count: Final = lease_count

    def add(self, part: memoryview) -> None:
        """See `Sink`."""
        records: list[tuple[bytes, bytes | None]] = _DECODER.decode(part)
        if len(records) > _PART_LEASES:
            raise BadSnapshot(f"a part of the snapshot has {len(records)} leases")
        for key, value in records:
            if not key.startswith(LEASE_KEY_PREFIX) or not is_own_record(key, value):
                raise BadSnapshot("the snapshot has an invalid record of a lease")
            self._leases.apply(key, value)

    def finish(self) -> None:
        """See `Sink`."""
        if len(self._leases.granted) != self._lease_count:
            raise BadSnapshot(f"the snapshot has {len(self._leases.granted)} leases instead of {self._lease_count}")

"""Completed requests by their ids, so that a client can safely repeat a request.

The ids come from the batch headers in the log. So every replica knows the same requests, and a new leader knows the
requests of its predecessors.

A request is forgotten only after `window_ms` have passed by both clocks, the log's and this replica's. The log's time
alone may jump: when a broker with another clock takes over, and when a replica reads again after a pause. The log keeps
the batch headers for the same time (`min.compaction.lag.ms`), so a new replica knows as much as an old one.

**Memory.** A busy store completes millions of requests within the window. So each request takes only 24 bytes in a hash
table: its age, its result, a hash of its id, and a hash of its fingerprint. Each bucket of the table is one byte string
with its requests in log order.

A new request whose id has the same hash as another one gets a wrong answer. These hashes have 64 bits, so this happens
to one request in 10^12 if the window is full. Clients can't cause it, because Python hashes strings with a secret key
(PEP 456).
"""

import struct
from collections import deque
from typing import Final

from sharedlogkv_replica.core.control_records import BatchHeader
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.transactions import RequestId, RequestMismatch, TransactionResult, WriteResult

MAX_REQUESTS: Final = 10_000_000
"""Limit of the remembered requests. At the limit, a leader refuses new requests that have an id, until old ones
expire."""

REQUEST_BYTES: Final = 38
"""Memory of a request, with its share of the bucket."""

BUCKETS: Final = 1 << 17  # 1 MiB of references; a full bucket has 76 requests
_REQUEST: Final = struct.Struct(">IqIQ")
"""Number of the request's group, hash of the id, hash of the fingerprint, and 2 * revision + `succeeded`. The requests
of one second of the log's time form a group, and are forgotten together."""
_ID_AT: Final = 4  # place of the id's hash in a request
_FINGERPRINT_MASK: Final = (1 << 32) - 1
_SWEEP_BUCKETS: Final = 2048  # about a millisecond


class IdempotencyWindow:
    """Requests that were completed within the last `window_ms` of the log.

    Attributes:
        window_ms: time for which a request is remembered.
        max_requests: number of requests at which the window is full.
    """

    def __init__(self, *, max_requests: int = MAX_REQUESTS) -> None:
        self.window_ms = 0.0
        self.max_requests = max_requests
        self.clear()

    def clear(self) -> None:
        """Remove all requests, because the map and its log were lost."""
        self._buckets = [b""] * BUCKETS
        self._begin = b""  # requests up to this group are forgotten; encoded as in `_REQUEST`
        self._added = self._forgotten = 0  # numbers of requests
        self._next_swept = self._unswept = 0  # index of a bucket, and number of buckets
        self._group = 0  # number of the newest group
        # For each group: its second of the log's time, the time of the last `add`, its number, and the value of
        # `_added`. So small batches take no additional memory.
        self._seconds: deque[tuple[int, float, int, int]] = deque()

    def __len__(self) -> int:
        return self._added - self._forgotten

    @property
    def is_full(self) -> bool:
        """True if there is no room for another request."""
        return len(self) >= self.max_requests

    def add(self, batch_header: BatchHeader, *, timestamp_ms: int, now: float) -> None:
        """Add the requests of a batch.

        Args:
            batch_header: the batch header.
            timestamp_ms: approximate time at which the log took the batch, by the log's clock.
            now: the present time, by the monotonic clock.
        """
        if not batch_header.requests:
            return
        second = timestamp_ms // 1000
        if self._seconds and self._seconds[-1][0] == second:
            now = max(now, self._seconds.pop()[1])
        else:
            self._group += 1
        buckets, begin = self._buckets, self._begin
        for request in batch_header.requests:
            id_hash = hash(request.id)
            bucket = _drop_expired(buckets[id_hash % BUCKETS], begin)
            result = 2 * request.revision + request.succeeded
            packed = _REQUEST.pack(self._group, id_hash, hash(request.fingerprint) & _FINGERPRINT_MASK, result)
            buckets[id_hash % BUCKETS] = bucket + packed
        self._added += len(batch_header.requests)
        self._seconds.append((second, now, self._group, self._added))

    def find(self, request: RequestId) -> WriteResult | None:
        """Return the result of a request that repeats a completed one; None if no completed request has its id."""
        id_hash = hash(request.id)
        bucket, wanted = self._buckets[id_hash % BUCKETS], id_hash.to_bytes(8, "big", signed=True)
        found = bucket.rfind(wanted)  # the newest request with this id
        while found >= 0 and found % _REQUEST.size != _ID_AT:  # these bytes belong to other fields
            found = bucket.rfind(wanted, 0, found + 7)
        if found < 0 or bucket[found - _ID_AT : found] <= self._begin:
            return None
        _, _, fingerprint_hash, result = _REQUEST.unpack_from(bucket, found - _ID_AT)
        if fingerprint_hash != hash(request.fingerprint) & _FINGERPRINT_MASK:
            return RequestMismatch()
        return TransactionResult(Revision(result // 2), bool(result % 2), repeated=True)

    def forget_expired(self, log_ms: int, *, now: float) -> None:
        """Forget the requests whose time is over by both clocks. Call it regularly.

        Each call also frees the memory of the forgotten requests in some buckets.
        """
        seconds, oldest_second, oldest = self._seconds, (log_ms - self.window_ms) // 1000, now - self.window_ms / 1000
        while seconds and seconds[0][0] < oldest_second and seconds[0][1] < oldest:
            _, _, group, self._forgotten = seconds.popleft()
            self._begin = group.to_bytes(_ID_AT, "big")
            self._unswept = BUCKETS
        assert bool(seconds) == (len(self) > 0), "each remembered request has a time to expire"
        if self._unswept:
            buckets, first = self._buckets, self._next_swept
            for at in range(first, first + _SWEEP_BUCKETS):
                buckets[at] = _drop_expired(buckets[at], self._begin)
            self._next_swept = (first + _SWEEP_BUCKETS) % BUCKETS
            self._unswept -= _SWEEP_BUCKETS


def _drop_expired(bucket: bytes, begin: bytes) -> bytes:
    """Return `bucket` without its requests up to the group `begin`."""
    at = 0
    while at < len(bucket) and bucket[at : at + _ID_AT] <= begin:
        at += _REQUEST.size
    return bucket[at:] if at else bucket

"""Completed requests by their ids, so that a client can safely repeat a request.

The ids come from the batch headers in the log. So every replica knows the same requests, and a new leader knows the
requests of its predecessors.

A request is forgotten only after `window_ms` have passed by both clocks, the log's and this replica's. The log's time
alone may jump: when a broker with another clock takes over, and when a replica reads again after a pause. The log keeps
the batch headers for the same time (`min.compaction.lag.ms`), so a new replica knows as much as an old one.

**Memory.** A busy store completes millions of requests within the window. So each request takes only 28 bytes in a hash
table: its age, a hash of its id, a hash of its fingerprint, and its result. Each bucket of the table is one byte string
with its requests in log order.

**Hashes.** They are the same in all replicas, so a snapshot can carry them. A new request whose id has the same hash as
another one would get a wrong answer. Clients can't cause this, because an id is a cryptographic digest, and its hash
has 96 bits. They can't fill one bucket either, because a secret seed chooses the bucket.

**Moves.** A window has only hashes. So a move writes its requests into the new log with `hash HEX` as id and as
fingerprint, which stands for this hash. No id of a client has a blank.

**The log checks a window from a snapshot.** In each digest, the leader writes a `RequestSum`. Replicas forget at
different moments, so the sum names its requests by *marks*, which all replicas read from the log. The mark of a request
is the `second` of the last `RequestSum` up to its batch. The sum leaves out the oldest `_MARGIN_SECONDS`, which a
replica may have forgotten, or may never have read because of compaction.
"""

import enum
import re
import struct
from collections import deque
from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from xxhash import xxh3_64_intdigest, xxh3_128_digest, xxh32_digest, xxh32_intdigest

from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest
from sharedlogkv_replica.core.digests import RequestSum
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.writes.transactions import RequestId, RequestMismatch, TransactionResult, WriteResult

MAX_REQUESTS: Final = 10_000_000
"""Limit of the remembered requests. At the limit, a leader refuses new requests that have an id, until old ones
expire."""

REQUEST_BYTES: Final = 42
"""Memory of a request, with its share of the bucket."""

BUCKETS: Final = 1 << 17  # 1 MiB of references; a full bucket has 76 requests
SEEDS: Final = 1 << 32

PACKED_BYTES: Final = 28
"""Size of a request in its bucket: the number of its group, and its *content*."""
CONTENT_AT: Final = 4
_CONTENT: Final = struct.Struct(">12s4sQ")
"""Hash of the id, hash of the fingerprint, and 2 * revision + `succeeded`."""
_ID_HASH_BYTES: Final = 12
_FINGERPRINT_HASH_BYTES: Final = 4
_INDEX_BYTES: Final = 3  # of a bucket

_HASHED: Final = "hash "
_HASHED_FORM: Final = re.compile(_HASHED + "[0-9a-f]+")
COPIED_REQUEST_BYTES: Final = 80
"""Upper bound of the bytes that a result of `decode_request` adds to a batch header."""

_SUM_MASK: Final = (1 << 60) - 1  # compiled code is faster with such numbers
_SWEEP_BUCKETS: Final = 2048  # about a millisecond
_MARGIN_SECONDS: Final = 15  # more than a leader's knowledge of the log's time lags

Group: TypeAlias = tuple[int, float, int, int, int]
"""The requests with one mark and one second of the log's time, which are forgotten together.

Its fields: the second, the time of the last `add`, the mark, and the count and sum of all requests up to its end.
"""


class RequestCheck(enum.Enum):
    """The state of the comparison with a leader's `RequestSum`. Only a window from a snapshot needs one."""

    PASSED = enum.auto()
    PENDING = enum.auto()
    DIFFERS = enum.auto()


class WindowContent(NamedTuple):
    """The requests of a window, as a snapshot needs them.

    Attributes:
        seed: chooses the bucket of a request.
        buckets: the requests. They may include forgotten requests.
        groups: the remembered groups, in log order.
        last_forgotten: number of the group before them.
        mark: the mark of the next request.
        complete_from: no request with this or a higher mark was forgotten.
    """

    seed: int
    buckets: list[bytes]
    groups: list[Group]
    last_forgotten: int
    mark: int
    complete_from: int


class IdempotencyWindow:
    """Requests that were completed within the last `window_ms` of the log.

    Args:
        seed: chooses the buckets, until a snapshot brings another one. It is below `SEEDS`, and a replica's is secret.

    Attributes:
        window_ms: time for which a request is remembered.
        compaction_lag_ms: time for which the log keeps a request. If it is shorter, a new replica knows fewer requests.
        max_requests: number of requests at which the window is full.
        check: tells whether the window may be used.
    """

    def __init__(self, *, max_requests: int = MAX_REQUESTS, seed: int = 0) -> None:
        self._own_seed = seed
        self.window_ms = self.compaction_lag_ms = 0.0
        self.max_requests = max_requests
        self.clear()

    def clear(self) -> None:
        """Remove all requests, because the map and its log were lost."""
        self.check = RequestCheck.PASSED
        self._seed = self._own_seed
        self._buckets = [b""] * BUCKETS
        self._groups: deque[Group] = deque()
        self._last_forgotten = 0  # number of a group
        self._added = self._forgotten = 0  # counts of requests
        self._added_sum = self._forgotten_sum = 0
        self._mark = self._complete_from = 0
        self._next_swept = self._unswept = 0  # index of a bucket, and number of buckets

    def __len__(self) -> int:
        return self._added - self._forgotten

    @property
    def is_full(self) -> bool:
        """True if there is no room for another request."""
        return len(self) >= self.max_requests

    def add(self, batch_header: BatchHeader, *, timestamp_ms: int, now: float, offset: Offset | None = None) -> None:
        """Add the requests of a batch. Call it for every batch header, because a heartbeat may change the mark.

        Args:
            batch_header: the batch header.
            timestamp_ms: approximate time at which the log took the batch, by the log's clock.
            now: the present time, by the monotonic clock.
            offset: offset of the header. A sum is only compared at the position of its digest.
        """
        digest = batch_header.digest
        if digest is not None and digest.request_sum is not None:
            self._mark = digest.request_sum.second
            if self.check is RequestCheck.PENDING and offset == Offset(digest.position):
                self._compare(digest.request_sum)
        if not batch_header.requests:
            return
        groups, second = self._groups, timestamp_ms // 1000
        if groups and groups[-1][0] == second and groups[-1][2] == self._mark:
            now = max(now, groups.pop()[1])
        buckets, seed, total = self._buckets, self._seed, self._added_sum
        group = (self._last_forgotten + len(groups) + 1).to_bytes(CONTENT_AT, "big")
        for request in batch_header.requests:
            id_hash, result = _hash_id(request.id), 2 * request.revision + request.succeeded
            content: bytes = _CONTENT.pack(id_hash, _hash_fingerprint(request.fingerprint), result)
            at = _choose_bucket(id_hash, seed)
            buckets[at] = b"%b%b%b" % (drop_forgotten(buckets[at], self._last_forgotten), group, content)
            total = add_to_sum(total, content)
        self._added += len(batch_header.requests)
        self._added_sum = total
        groups.append((second, now, self._mark, self._added, total))

    def find(self, request: RequestId) -> WriteResult | None:
        """Return the result of a request that repeats a completed one; None if no completed request has its id."""
        id_hash = _hash_id(request.id)
        bucket = self._buckets[_choose_bucket(id_hash, self._seed)]
        found = bucket.rfind(id_hash)  # the newest request with this id
        if found % PACKED_BYTES != CONTENT_AT or group_at(bucket, found - CONTENT_AT) <= self._last_forgotten:
            return None
        _, fingerprint_hash, result = _CONTENT.unpack_from(bucket, found)
        if fingerprint_hash != _hash_fingerprint(request.fingerprint):
            return RequestMismatch()
        return TransactionResult(Revision(result // 2), bool(result % 2), repeated=True)

    def forget_expired(self, log_ms: int, *, now: float) -> None:
        """Forget the requests whose time is over by both clocks. Call it regularly.

        Each call also frees the memory of the forgotten requests in some buckets.
        """
        if self.check is RequestCheck.PENDING:  # the leader may have a longer window
            return
        groups, oldest_second, oldest = self._groups, (log_ms - self.window_ms) // 1000, now - self.window_ms / 1000
        while groups and groups[0][0] < oldest_second and groups[0][1] < oldest:
            _, _, mark, self._forgotten, self._forgotten_sum = groups.popleft()
            self._complete_from = max(self._complete_from, mark + 1)
            self._last_forgotten += 1
            self._unswept = BUCKETS
        assert bool(groups) == (len(self) > 0), "each remembered request has a time to expire"
        if self._unswept:
            buckets, first = self._buckets, self._next_swept
            for at in range(first, first + _SWEEP_BUCKETS):
                buckets[at] = drop_forgotten(buckets[at], self._last_forgotten)
            self._next_swept = (first + _SWEEP_BUCKETS) % BUCKETS
            self._unswept -= _SWEEP_BUCKETS

    # --- moves ---

    def scan(self, start: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the position and the content of each request from the position `start` on. Of an id, the newest one."""
        for index in range(int.from_bytes(start[:_INDEX_BYTES], "big"), BUCKETS):
            if bucket := drop_forgotten(self._buckets[index], self._last_forgotten):
                contents = [bucket[at + CONTENT_AT : at + PACKED_BYTES] for at in range(0, len(bucket), PACKED_BYTES)]
                newest = {index.to_bytes(_INDEX_BYTES, "big") + each[:_ID_HASH_BYTES]: each for each in contents}
                yield from sorted([item for item in newest.items() if item[0] >= start])

    def has_content(self, content: bytes) -> bool:
        """Return whether a request from another window's `scan` is remembered."""
        return content in drop_forgotten(self._buckets[bucket_of(content, self._seed)], self._last_forgotten)

    # --- snapshots ---

    def summarize(self, log_ms: int) -> RequestSum:
        """Return the sum for a leader's next batch header. `log_ms` is the log's time of the last applied record."""
        second, kept_seconds = log_ms // 1000, int(min(self.window_ms, self.compaction_lag_ms) / 1000)
        since = second - max(kept_seconds - _MARGIN_SECONDS, kept_seconds // 2)
        return self._sum_since(second, max(since, self._complete_from, 1))  # the mark 0 stands for none

    def _sum_since(self, second: int, since: int) -> RequestSum:
        count, total = self._forgotten, self._forgotten_sum
        for group in self._groups:
            if group[2] >= since:
                break
            count, total = group[3], group[4]
        return RequestSum(second, since, self._added - count, (self._added_sum - total) & _SUM_MASK)

    def _compare(self, expected: RequestSum) -> None:
        is_equal = self._sum_since(expected.second, expected.since) == expected
        self.check = RequestCheck.PASSED if is_equal else RequestCheck.DIFFERS

    @property
    def changes(self) -> int:
        """Number of requests that were added or forgotten. Each has replaced a bucket, or soon will."""
        return self._added + self._forgotten

    def copy_content(self) -> WindowContent:
        """Return the present content. It takes about a millisecond, because the buckets never change."""
        buckets, groups = self._buckets.copy(), list(self._groups)
        return WindowContent(self._seed, buckets, groups, self._last_forgotten, self._mark, self._complete_from)

    def adopt(self, content: WindowContent) -> None:
        """Replace the content, and compare it with the next `RequestSum`. Counts and sums must begin at 0."""
        self.clear()
        self.check = RequestCheck.PENDING
        self._seed, self._buckets, groups, self._last_forgotten, self._mark, self._complete_from = content
        self._groups.extend(groups)
        if groups:
            _, _, _, self._added, self._added_sum = groups[-1]


def group_at(packed: bytes, at: int) -> int:
    """Return the number of the group of the request that begins at `at`."""
    return packed[at] << 24 | packed[at + 1] << 16 | packed[at + 2] << 8 | packed[at + 3]


def bucket_of(content: bytes, seed: int) -> int:
    """Return the index of a request's bucket."""
    return _choose_bucket(content[:_ID_HASH_BYTES], seed)


def add_to_sum(total: int, content: bytes) -> int:
    """Return a sum of requests with one more request. The order of the requests does not matter."""
    return (total + (xxh3_64_intdigest(content) & _SUM_MASK)) & _SUM_MASK


def join_sums(first: int, second: int) -> int:
    """Return the sum of the requests of two sums."""
    return (first + second) & _SUM_MASK


def drop_forgotten(bucket: bytes, last_forgotten: int) -> bytes:
    """Return `bucket` without its requests up to the group `last_forgotten`."""
    at = 0
    while at < len(bucket) and group_at(bucket, at) <= last_forgotten:
        at += PACKED_BYTES
    return bucket[at:] if at else bucket


def decode_request(content: bytes) -> RecordedRequest | None:
    """Return a request from `IdempotencyWindow.scan` for a batch header; None if `content` is no request."""
    if len(content) != PACKED_BYTES - CONTENT_AT:
        return None
    id_hash, fingerprint, result = _CONTENT.unpack(content)
    return RecordedRequest(
        Revision(result // 2), _HASHED + id_hash.hex(), _HASHED + fingerprint.hex(), bool(result % 2)
    )


def _parse_hash(text: str, size_bytes: int) -> bytes:
    """Return the hash that `decode_request` has written as `text`; empty for any other text."""
    is_hashed = len(text) == len(_HASHED) + 2 * size_bytes and _HASHED_FORM.fullmatch(text) is not None
    return bytes.fromhex(text[len(_HASHED) :]) if is_hashed else b""


def _hash_id(request_id: str) -> bytes:
    return _parse_hash(request_id, _ID_HASH_BYTES) or xxh3_128_digest(request_id.encode())[:_ID_HASH_BYTES]


def _hash_fingerprint(fingerprint: str) -> bytes:
    return _parse_hash(fingerprint, _FINGERPRINT_HASH_BYTES) or xxh32_digest(fingerprint.encode())


def _choose_bucket(id_hash: bytes, seed: int) -> int:
    return xxh32_intdigest(id_hash, seed) % BUCKETS

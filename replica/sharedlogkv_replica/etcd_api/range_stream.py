"""etcd's `RangeStream`: the response of a `Range` in chunks. Only the last chunk has the header, `more` and `count`.

The range is read page by page at one revision, while the client reads. So a stream holds at most one page.
"""

from collections import deque
from typing import Final, final

import msgspec

from sharedlogkv_replica.core.access.authorization import key_end
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.reads.ranges import has_filters
from sharedlogkv_replica.core.reads.readers import ITEM_MEMORY_BYTES
from sharedlogkv_replica.core.writes.branches import Branch, Item, Range, RangeResult, SortTarget
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.etcd_api.encoding import encode_key_value, encode_number, encode_prefix
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.runner import Runner
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import UNIMPLEMENTED, StatusError

PAGE_KEYS: Final = (LARGE_BYTES - 1) // ITEM_MEMORY_BYTES
"""A larger page would reserve memory until the call ends."""
CHUNK_BYTES: Final = 2 * LARGE_BYTES
"""A chunk ends with the key that reaches this size."""


@final
class RangeStream:
    """One call.

    Raises:
        StatusError: `query` has a sort order or a revision filter. etcd refuses them too.
    """

    def __init__(self, call: RpcCall, query: Range, headers: ResponseHeaders, runner: Runner) -> None:
        if query.is_descending or query.sort_target is not SortTarget.KEY:
            raise StatusError(UNIMPLEMENTED, "RangeStream does not support custom sort orders")
        if has_filters(query):
            raise StatusError(UNIMPLEMENTED, "RangeStream does not support revision filters")
        self._call = call
        self._headers = headers
        self._runner = runner
        self._unread: Range | None = query
        self._unsent: deque[Item] = deque()
        self._final_fields = b""  # known from the first page on

    def read_page(self, *, is_linearizable: bool) -> None:
        """Read the next page, and then send it. The first call starts the stream."""
        unread = self._unread
        assert unread is not None, "a page is left"
        page = unread if 0 < unread.limit < PAGE_KEYS else msgspec.structs.replace(unread, limit=PAGE_KEYS)
        self._call.on_writable = None
        self._runner.read(self._call, Branch((), (page,)), self._take_page, is_linearizable=is_linearizable)

    def _take_page(self, call: RpcCall, result: BranchResult) -> None:
        query, page = self._unread, result.steps[0]
        assert query is not None, "a page was read"
        assert isinstance(page, RangeResult), "the step was a range"
        if not self._final_fields:
            is_cut = page.more and 0 < query.limit < page.count
            header = self._headers.encode(result.revision)
            self._final_fields = header + encode_number(3, int(is_cut)) + encode_number(4, page.count)
        self._unread = _find_rest(query, page)
        self._unsent.extend(page.items)
        call.on_writable = self._send_chunk
        self._send_chunk()

    def _send_chunk(self) -> None:
        call = self._call
        if not call.may_send():
            return
        parts, size_bytes = list[bytes](), 0
        while self._unsent and size_bytes < CHUNK_BYTES:
            key, rev, value = self._unsent.popleft()
            parts.append(encode_key_value(2, key, rev, value))
            size_bytes += len(parts[-1])
        if not self._unsent and self._unread is None:
            size_bytes += len(self._final_fields)
            call.respond(b"".join([encode_prefix(1, size_bytes), *parts, self._final_fields]))
            return
        call.send(b"".join([encode_prefix(1, size_bytes), *parts]))
        if self._unsent:
            call.wake()
        else:
            self.read_page(is_linearizable=False)  # the map has the revision of the first page


def _find_rest(query: Range, page: RangeResult) -> Range | None:
    """Return the part of `query` that follows its first page, at the same revision; None if nothing follows."""
    if not page.more or query.limit == len(page.items):
        return None
    limit = max(0, query.limit - len(page.items))
    revision = query.revision or page.revision
    return msgspec.structs.replace(query, key=key_end(page.items[-1][0]), revision=revision, limit=limit)

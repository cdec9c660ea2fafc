"""Renders the results of `core/writes/branches.py` as the responses of etcd's service `KV`.

A small response is encoded at once. A large one is long work, and is never in memory as a whole:

    1. Its lists of keys are measured in slices, because a message begins with its size.
    2. The rest of the message is encoded.
    3. The lists are encoded in pieces, while the client reads.
"""

from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.reads.readers import ITEM_MEMORY_BYTES
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.writes.branches import (
    DeleteResult,
    Item,
    NestedResult,
    RangeResult,
    StepResult,
    UpdateResult,
)
from sharedlogkv_replica.etcd_api.encoding import (
    encode_field,
    encode_key_value,
    encode_number,
    encode_prefix,
    measure_key_value,
)
from sharedlogkv_replica.grpc_server.call import RpcCall

_SLICE_ITEMS: Final = 2000
_PIECE_BYTES: Final = 2 * LARGE_BYTES
_ITEM_WORK_BYTES: Final = 256  # encoding an item takes as long as sending so many bytes
_COUNT_OF_ONE: Final = encode_number(4, 1)


def send_result(call: RpcCall, header: bytes, result: StepResult) -> None:
    """End `call` with the response for `result`. The result of a whole transaction is a `NestedResult`."""
    lists: list[list[Item]] = []
    _collect_lists(result, lists)
    if _is_small(lists):
        message = _Message(None)
        message.add_response(header, result)
        call.respond(b"".join(message.parts))
    else:
        call.held_bytes = ITEM_MEMORY_BYTES * sum([len(items) for items in lists])
        call.defer(_LargeResponse(call, header, result, lists).measure, needs_room=False, may_refuse=False)


def send_key(call: RpcCall, header: bytes, key: bytes, found: Versioned | None) -> None:
    """End `call` with the response for a `Range` of one key without options."""
    if found is None:
        call.respond(header)
    elif len(found[1]) < LARGE_BYTES:
        call.respond(header + encode_key_value(2, key, found[0], found[1]) + _COUNT_OF_ONE)
    else:
        send_result(call, header, RangeResult(Revision(0), [(key, found[0], found[1])], 1))


def _collect_lists(result: StepResult, lists: list[list[Item]]) -> None:
    """Add the lists of keys in `result` to `lists`, in the order of the response."""
    if isinstance(result, RangeResult):
        lists.append(result.items)
    elif isinstance(result, UpdateResult):
        lists.append([] if result.previous is None else [result.previous])
    elif isinstance(result, DeleteResult):
        lists.append(result.previous)
    else:
        for step in result.steps:
            _collect_lists(step, lists)


def _is_small(lists: list[list[Item]]) -> bool:
    size_bytes = 0
    for items in lists:
        for key, _, value in items:
            size_bytes += _ITEM_WORK_BYTES + len(key) + len(value)
            if size_bytes >= LARGE_BYTES:
                return False
    return True


@final
class _Message:
    """A response in the making.

    Args:
        list_sizes: the encoded sizes of the lists of keys, which are then left out. None to encode the lists, too.

    Attributes:
        parts: the bytes of the message.
        size_bytes: size of the whole message.
        gaps: field number and keys of each list that is left out, by the index of the empty part in its place.
    """

    def __init__(self, list_sizes: Iterator[int] | None) -> None:
        self.parts: list[bytes] = []
        self.size_bytes = 0
        self.gaps: dict[int, tuple[int, list[Item]]] = {}
        self._list_sizes = list_sizes

    def add_response(self, header: bytes, result: StepResult) -> None:
        self._add(header)
        if isinstance(result, RangeResult):
            self._add_items(2, result.items)
            self._add(encode_number(3, int(result.more)) + encode_number(4, result.count))
        elif isinstance(result, UpdateResult):
            self._add_items(2, [] if result.previous is None else [result.previous])
        elif isinstance(result, DeleteResult):
            self._add(encode_number(2, result.deleted))
            self._add_items(3, result.previous)
        else:
            self._add(encode_number(2, int(result.succeeded)))
            for step in result.steps:
                self._add_operation(step)

    def _add_operation(self, result: StepResult) -> None:
        """Add a `ResponseOp`. Its header has only the revision. A nested transaction has an empty header."""
        at, size_before = len(self.parts), self.size_bytes
        self.parts.append(b"")
        revision = 0 if isinstance(result, NestedResult) else result.revision
        self.add_response(encode_field(1, encode_number(3, revision)), result)
        size_bytes = self.size_bytes - size_before
        prefix = encode_prefix(_find_operation_field(result), size_bytes)
        self.parts[at] = encode_prefix(3, len(prefix) + size_bytes) + prefix
        self.size_bytes += len(self.parts[at])

    def _add_items(self, field: int, items: list[Item]) -> None:
        if self._list_sizes is None:
            for key, rev, value in items:
                self._add(encode_key_value(field, key, rev, value))
        else:
            self.gaps[len(self.parts)] = field, items
            self.parts.append(b"")
            self.size_bytes += next(self._list_sizes)

    def _add(self, part: bytes) -> None:
        self.parts.append(part)
        self.size_bytes += len(part)


def _find_operation_field(result: StepResult) -> int:
    if isinstance(result, UpdateResult):
        return 2
    if isinstance(result, RangeResult):
        return 1
    return 3 if isinstance(result, DeleteResult) else 4


@final
class _LargeResponse:
    """Takes a large response through the three steps."""

    def __init__(self, call: RpcCall, header: bytes, result: StepResult, lists: list[list[Item]]) -> None:
        self._call = call
        self._header = header
        self._result = result
        self._lists = lists
        self._sizes = [0] * len(lists)
        self._list_index = self._item_index = 0

    def measure(self) -> None:
        """Measure the next slice of items. After the last one, begin to send."""
        remaining = _SLICE_ITEMS
        while self._list_index < len(self._lists):
            items = self._lists[self._list_index][self._item_index : self._item_index + remaining]
            self._sizes[self._list_index] += sum([measure_key_value(key, rev, value) for key, rev, value in items])
            remaining -= len(items)
            if not remaining:
                self._item_index += len(items)
                self._call.defer(self.measure, needs_room=False, may_refuse=False)
                return
            self._list_index, self._item_index = self._list_index + 1, 0
        message = _Message(iter(self._sizes))
        message.add_response(self._header, self._result)
        self._call.respond_lazily(message.size_bytes, _encode_pieces(message))


def _encode_pieces(message: _Message) -> Iterator[bytes]:
    """Yield the whole message in pieces of about `_PIECE_BYTES`."""
    piece: list[bytes] = []
    size_bytes = 0
    for index, part in enumerate(message.parts):
        piece.append(part)
        if index not in message.gaps:
            continue
        field, items = message.gaps[index]
        for key, rev, value in items:
            if size_bytes >= _PIECE_BYTES:
                yield b"".join(piece)
                piece, size_bytes = [], 0
            piece.append(encode_key_value(field, key, rev, value))
            size_bytes += len(piece[-1])
    yield b"".join(piece)

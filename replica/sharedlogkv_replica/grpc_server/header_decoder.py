"""Decodes the header blocks of one connection (HPACK, RFC 7541), and keeps only the fields that the server reads.

A block is decoded as it arrives, and other fields are dropped at once. So a block of any size needs bounded memory, and
leaves the dynamic table intact for the other streams. The package `hpack` supplies the two tables of the RFC. Its own
decoder needs the whole block, and takes longer than all the rest of a call.
"""

from typing import Final, TypeAlias, final

from hpack.huffman_table import HUFFMAN_COMPLETE, HUFFMAN_EMIT_SYMBOL, HUFFMAN_FAIL, HUFFMAN_TABLE
from hpack.table import HeaderTable

from sharedlogkv_replica.errors import ReplicaError

Fields: TypeAlias = dict[bytes, bytes]
"""Values by name. Of a repeated field, the last value counts."""

TOO_LARGE: Final = b""
"""A name among the `Fields` of a block that has exceeded the limit. Some of its fields are missing."""

_TABLE_BYTES: Final = 4096  # the default of SETTINGS_HEADER_TABLE_SIZE
_ENTRY_BYTES: Final = 32  # the size of an entry beside its name and its value
_FIRST_DYNAMIC_INDEX: Final = 62
_LEAST_SKIPPED_BYTES: Final = 4 * _TABLE_BYTES  # a code has at most 30 bits, so no such string fits into the table
_FIELD: Final = 0
_NAME: Final = 1
_VALUE: Final = 2

_STATIC_TABLE: Final[list[tuple[bytes, bytes]]] = [(b"", b""), *HeaderTable.STATIC_TABLE]
# A state machine that reads four bits in each step. The index of the next step is the new state plus the next bits.
_FAILED: Final = len(HUFFMAN_TABLE)  # a further state, which is never left
_STEPS: Final[list[tuple[int, int, int]]] = [*HUFFMAN_TABLE, *[(0, HUFFMAN_FAIL, 0)] * 16, (0, HUFFMAN_COMPLETE, 0)]
_FIRST_STEP: Final = len(_STEPS) - 1
_STATES: Final[list[int]] = [_FAILED if step[1] & HUFFMAN_FAIL else 16 * step[0] for step in _STEPS]
_SYMBOLS: Final[list[int]] = [step[2] if step[1] & HUFFMAN_EMIT_SYMBOL else -1 for step in _STEPS]
_MAY_END: Final[list[bool]] = [step[1] & (HUFFMAN_COMPLETE | HUFFMAN_FAIL) == HUFFMAN_COMPLETE for step in _STEPS]


class MalformedBlock(ReplicaError):
    """A block can't be decoded. The table is lost, and with it the connection."""


class _Incomplete(Exception):
    """The fragment ends within an item."""


@final
class HeaderDecoder:
    """The decoding context of one connection.

    Args:
        names: the fields to keep.
        limit_bytes: limit of their values in one block. Values from the table, which has 4 KiB, need not count.
    """

    def __init__(self, names: frozenset[bytes], limit_bytes: int) -> None:
        self._names = names
        self._limit_bytes = limit_bytes
        self._longest_bytes = max(limit_bytes, _LEAST_SKIPPED_BYTES)  # of a string that is not skipped
        self._table = _STATIC_TABLE.copy()  # by index: the static entries, and then the newest dynamic one
        self._table_bytes = 0
        self._table_limit_bytes = _TABLE_BYTES

        self._fields: Fields = {}
        self._kept_bytes = 0
        self._expected = _FIELD  # the next item
        self._name = b""  # of the literal field that is being read
        self._is_indexed = False  # whether this field enters the table
        self._rest = b""  # the start of an incomplete item
        self._position = 0  # of the next byte; beyond the fragment while a string is skipped

    def feed(self, fragment: bytes) -> None:
        """Decode the next part of a block.

        Raises:
            MalformedBlock: the block is not valid.
        """
        data = self._rest + fragment if self._rest else fragment
        position, size = self._position, len(data)
        table, names, fields = self._table, self._names, self._fields
        try:
            while position < size:
                index = data[position] - 0x80
                if 0 < index < 0x7F and index < len(table) and self._expected == _FIELD:  # the usual case, in short
                    name, value = table[index]
                    if name in names:
                        fields[name] = value
                    position += 1
                    continue
                self._position = position
                if self._expected == _FIELD:
                    self._read_start(data)
                elif self._expected == _NAME:
                    self._read_name(data)
                else:
                    self._read_value(data)
                position = self._position
        except _Incomplete:
            self._rest, self._position = data[position:], 0
        else:
            self._rest, self._position = b"", position - size

    def finish(self) -> Fields:
        """End the block, and return its fields.

        Raises:
            MalformedBlock: the block ends within a field.
        """
        if self._rest or self._position or self._expected != _FIELD:
            raise MalformedBlock("the block ends within a field")
        fields = self._fields
        self._fields, self._kept_bytes = {}, 0
        return fields

    # Each of the three items of a field (section 6) is read whole, or changes nothing but the position.

    def _read_start(self, data: bytes) -> None:
        first = data[self._position]
        if first & 0x80:
            name, value = self._find(self._read_integer(data, 0x7F))
            self._keep(name, value)
        elif first & 0x60 == 0x20:
            limit_bytes = self._read_integer(data, 0x1F)
            if limit_bytes > _TABLE_BYTES:
                raise MalformedBlock("the table may not be that large")
            self._table_limit_bytes = limit_bytes
            self._evict()
        else:
            self._is_indexed = first & 0x40 != 0
            index = self._read_integer(data, 0x3F if self._is_indexed else 0x0F)
            if index:
                self._name = self._find(index)[0]
            self._expected = _VALUE if index else _NAME

    def _read_name(self, data: bytes) -> None:
        name = self._read_string(data, is_needed=True)
        self._name = bytes(_TABLE_BYTES) if name is None else name  # too large for the table, and not kept
        self._expected = _VALUE

    def _read_value(self, data: bytes) -> None:
        name = self._name
        value = self._read_string(data, is_needed=self._is_indexed or name in self._names)
        if value is None:
            value = bytes(self._longest_bytes + 1)  # too large for the table, and for the limit
        self._keep(name, value)
        self._expected = _FIELD
        if self._is_indexed:
            self._table.insert(_FIRST_DYNAMIC_INDEX, (name, value))
            self._table_bytes += _ENTRY_BYTES + len(name) + len(value)
            self._evict()

    def _read_integer(self, data: bytes, mask: int) -> int:
        """Read an integer whose first byte has the bits of `mask` (section 5.1)."""
        number = data[self._position] & mask
        self._position += 1
        if number < mask:
            return number
        for shift in range(0, 35, 7):
            if self._position == len(data):
                raise _Incomplete
            byte = data[self._position]
            self._position += 1
            number += (byte & 0x7F) << shift
            if byte < 0x80:
                return number
        raise MalformedBlock("an integer is too large")

    def _read_string(self, data: bytes, *, is_needed: bool) -> bytes | None:
        """Read a string (section 5.2). Skip it and return None if it is too long; return it empty if not needed."""
        is_huffman = data[self._position] >= 0x80
        size_bytes = self._read_integer(data, 0x7F)
        start = self._position
        end = self._position = start + size_bytes
        if not is_needed:
            return b""
        if size_bytes > self._longest_bytes:
            return None
        if end > len(data):
            raise _Incomplete
        return _decode_huffman(data[start:end]) if is_huffman else data[start:end]

    def _find(self, index: int) -> tuple[bytes, bytes]:
        if not 0 < index < len(self._table):
            raise MalformedBlock("an index is not in the table")
        return self._table[index]

    def _keep(self, name: bytes, value: bytes) -> None:
        if name not in self._names:
            return
        if self._kept_bytes + len(value) > self._limit_bytes:
            self._fields[TOO_LARGE] = b""
        else:
            self._kept_bytes += len(value)
            self._fields[name] = value

    def _evict(self) -> None:
        while self._table_bytes > self._table_limit_bytes:
            name, value = self._table.pop()
            self._table_bytes -= _ENTRY_BYTES + len(name) + len(value)


def _decode_huffman(data: bytes) -> bytes:
    symbols: list[int] = []
    step = _FIRST_STEP
    for position in range(len(data)):  # compiled, this is faster than the iterator of bytes
        byte = data[position]
        first_step = _STATES[step] + (byte >> 4)
        step = _STATES[first_step] + (byte & 0x0F)
        if _SYMBOLS[first_step] >= 0:
            symbols.append(_SYMBOLS[first_step])
        if _SYMBOLS[step] >= 0:
            symbols.append(_SYMBOLS[step])
    if not _MAY_END[step]:
        raise MalformedBlock("a string has an invalid code, or invalid padding")
    return bytes(symbols)

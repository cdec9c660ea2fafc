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
# A state machine that reads four bits at a time. The index of a step is the state plus these bits.
_STATES: Final[list[int]] = [16 * step[0] for step in HUFFMAN_TABLE]
_SYMBOLS: Final[list[int]] = [step[2] if step[1] & HUFFMAN_EMIT_SYMBOL else -1 for step in HUFFMAN_TABLE]
_FAILS: Final[list[bool]] = [bool(step[1] & HUFFMAN_FAIL) for step in HUFFMAN_TABLE]
_MAY_END: Final[list[bool]] = [bool(step[1] & HUFFMAN_COMPLETE) for step in HUFFMAN_TABLE]


class MalformedBlock(ReplicaError):
    """A block can't be decoded. The table is lost, and with it the connection."""


class _Incomplete(Exception):
    """The fragment ends within an item."""


@final
class HeaderDecoder:
    """The decoding context of one connection.

    Args:
        names: the fields to keep.
        limit_bytes: limit of the values of these fields in one block.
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
        try:
            while position < size:
                first = data[position]
                if self._expected == _FIELD and 0x80 < first < 0xFF:  # the usual case, in short
                    self._keep(self._find(first - 0x80))
                    position += 1
                else:
                    self._position = position
                    self._read_item(data)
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

    def _read_item(self, data: bytes) -> None:
        """Read the start of a field, a name or a value (section 6). An incomplete item changes only the position."""
        if self._expected == _FIELD:
            self._read_start(data)
        elif self._expected == _NAME:
            name = self._read_string(data)
            self._name, self._expected = bytes(_TABLE_BYTES) if name is None else name, _VALUE  # as large, and unknown
        else:
            self._read_value(data)
            self._expected = _FIELD

    def _read_start(self, data: bytes) -> None:
        first = data[self._position]
        if first & 0x80:
            self._keep(self._find(self._read_integer(data, 0x7F)))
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

    def _read_value(self, data: bytes) -> None:
        name = self._name
        value = self._read_string(data, is_needed=self._is_indexed or name in self._names)
        field = name, bytes(self._longest_bytes + 1) if value is None else value  # too large for the table and to keep
        self._keep(field)
        if self._is_indexed:
            self._table.insert(_FIRST_DYNAMIC_INDEX, field)
            self._table_bytes += _ENTRY_BYTES + len(name) + len(field[1])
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

    def _read_string(self, data: bytes, *, is_needed: bool = True) -> bytes | None:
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

    def _keep(self, field: tuple[bytes, bytes]) -> None:
        name, value = field
        if name in self._names:
            self._kept_bytes += len(value)
            if self._kept_bytes <= self._limit_bytes:
                self._fields[name] = value
            else:
                self._kept_bytes -= len(value)
                self._fields[TOO_LARGE] = b""

    def _evict(self) -> None:
        while self._table_bytes > self._table_limit_bytes:
            name, value = self._table.pop()
            self._table_bytes -= _ENTRY_BYTES + len(name) + len(value)


def _decode_huffman(data: bytes) -> bytes:
    symbols: list[int] = []
    state = step = 0
    for position in range(2 * len(data)):
        byte = data[position >> 1]
        step = state + (byte & 0x0F if position & 1 else byte >> 4)
        state, symbol = _STATES[step], _SYMBOLS[step]
        if symbol >= 0:
            symbols.append(symbol)
        elif _FAILS[step]:
            raise MalformedBlock("a string has an invalid code")
    if data and not _MAY_END[step]:
        raise MalformedBlock("a string has invalid padding")
    return bytes(symbols)

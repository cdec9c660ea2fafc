"""Converts between JSON and encoded messages, by protobuf's mapping (protobuf.dev/programming-guides/json).

`json_format` does not fit: it drops the invalid characters of base64, which would store a wrong key, and it converts a
message only as a whole. As in etcd, responses have the names of the schema, and requests may also have them in camel
case. Unknown fields and unknown names of enum values are ignored. So is anything behind a message that does not begin
another one. tests/etcd/differential/test_gateway.py compares these rules with etcd's.
"""

import binascii
import contextlib
import decimal
import functools
import json
import re
from collections.abc import Iterator
from typing import Any, Final

import orjson
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from sharedlogkv_replica.core.json_members import join_members
from sharedlogkv_replica.etcd_api.encoding import encode_field, encode_number
from sharedlogkv_replica.etcd_api.errors import REQUEST_TOO_LARGE, build_error
from sharedlogkv_replica.grpc_server.status import INVALID_ARGUMENT, StatusError

MAX_VALUES: Final = 100_000
"""Limit of the objects, arrays and commas in a body. Parsing is one step, and each value needs time and memory."""

_MAX_DEPTH: Final = 100  # of messages, as in protobuf's parser
_WHOLE_BYTES: Final = 16 * 1024  # a larger response is converted field by field
_BLANKS: Final = re.compile(r"[ \t\r\n]*")
_NUMBER: Final = re.compile(rb"-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_MAX_DIGITS: Final = 20  # of a number with 64 bits
_URL_ALPHABET: Final = bytes.maketrans(b"-_", b"+/")
_LONG_TYPES: Final = (FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_UINT64)
_DECODER: Final = json.JSONDecoder(parse_int=str.encode, parse_float=str.encode, object_pairs_hook=tuple)
"""Numbers stay text, because a float would round a lease's id. Objects stay pairs, so that a repeated field shows."""


def parse_requests(body: bytes, kind: type[Message]) -> Iterator[bytes]:
    """Yield the encoded message for each JSON object in `body`.

    Raises:
        StatusError: the next object is malformed, or the body has too many values.
    """
    if body.count(b",") + body.count(b"{") + body.count(b"[") > MAX_VALUES:
        raise build_error(REQUEST_TOO_LARGE)
    try:
        text = body.decode(errors="surrogateescape")  # protobuf refuses such a character in a field
        position = _skip_blanks(text, 0)
        has_next = position < len(text)
        while has_next:
            document, position = _DECODER.raw_decode(text, position)
            yield kind(**_parse_fields(document, kind.DESCRIPTOR, 0)).SerializeToString()
            position = _skip_blanks(text, position)
            has_next = text.startswith("{", position)
    except RecursionError:
        raise StatusError(INVALID_ARGUMENT, "invalid JSON: it is nested too deeply") from None
    except ValueError as error:
        raise StatusError(INVALID_ARGUMENT, f"invalid JSON: {error}") from error


def _skip_blanks(text: str, position: int) -> int:
    blanks = _BLANKS.match(text, position)
    return position if blanks is None else blanks.end()


@functools.cache
def _index_fields(descriptor: Any) -> dict[str, Any]:
    return {name: field for field in descriptor.fields for name in (field.name, field.json_name)}


@functools.cache
def _index_values(enum_type: Any) -> dict[str, int]:
    """Return the numbers by name. protobuf's own index raises `SystemError` for a name with a surrogate."""
    return {value.name: value.number for value in enum_type.values}


def _parse_fields(document: object, descriptor: Any, depth: int) -> dict[str, Any]:
    """Return the arguments for the constructor of a message."""
    if not isinstance(document, tuple):
        raise ValueError(f"a {descriptor.name} must be an object")  # noqa: TRY004 # the client's mistake
    if depth > _MAX_DEPTH:
        raise RecursionError
    fields, parsed, used = _index_fields(descriptor), {}, set()
    for name, value in join_members(pair for pair in document if pair[0] in fields).items():
        if value is None:
            continue
        field = fields[name]
        place = field.containing_oneof or field
        if place in used:
            raise ValueError(f"{place.name} of a {descriptor.name} is set twice")
        used.add(place)
        if not field.is_repeated:
            parsed[field.name] = _parse_value(value, field, depth)
        elif isinstance(value, list):
            items = [_parse_value(item, field, depth) for item in value]
            parsed[field.name] = [item for item in items if item is not None]
        else:
            raise ValueError(f"{field.name} must be an array")
    return parsed


def _parse_value(value: object, field: Any, depth: int) -> object:
    """Return one value of `field`; None for an unknown name of an enum value. protobuf checks the range of a number."""
    if field.message_type is not None:
        return _parse_fields(value, field.message_type, depth + 1)
    if field.type == FieldDescriptor.TYPE_BYTES:
        return _parse_base64(value, field.name)
    if field.type in (FieldDescriptor.TYPE_BOOL, FieldDescriptor.TYPE_STRING):
        is_text = field.type == FieldDescriptor.TYPE_STRING
        if not isinstance(value, str if is_text else bool):
            raise ValueError(f"{field.name} must be {'a string' if is_text else 'true or false'}")
        return value
    if field.enum_type is not None and isinstance(value, str):
        return _index_values(field.enum_type).get(value)
    return _parse_integer(value, field.name)


def _parse_integer(value: object, name: str) -> int:
    """Accept a number of JSON without a fractional part, such as `1.0` or `1e3`, also within a string."""
    text = value.encode("ascii", "replace") if isinstance(value, str) else value
    if isinstance(text, bytes) and _NUMBER.fullmatch(text):
        with contextlib.suppress(decimal.InvalidOperation):  # the exponent is huge
            number = decimal.Decimal(text.decode())
            if number and number.adjusted() >= _MAX_DIGITS:
                raise ValueError(f"{name} is out of range")
            if number == number.to_integral_value():
                return int(number)
    raise ValueError(f"{name} must be an integer")


def _parse_base64(value: object, name: str) -> bytes:
    """Accept both alphabets of RFC 4648, with or without padding. Line ends are ignored, as in Go."""
    try:
        if isinstance(value, str):
            text = value.encode("ascii").translate(_URL_ALPHABET, b"\r\n")
            return binascii.a2b_base64(text + b"=" * (-len(text) % 4), strict_mode=True)
    except ValueError:
        pass
    raise ValueError(f"{name} must be a string in base64")


def render_response(kind: type[Message], size_bytes: int, parts: Iterator[bytes]) -> Iterator[bytes]:
    """Yield the JSON of the message in `parts`, in pieces that each take a short time.

    The items of a repeated field must follow each other, and no other field may occur twice.
    """
    return _render(kind, _Reader(parts), size_bytes)


def _render(kind: type[Message], reader: "_Reader", size_bytes: int) -> Iterator[bytes]:
    if size_bytes <= _WHOLE_BYTES:
        encoded = reader.take(size_bytes)
        try:
            whole = _render_whole(kind, encoded)
        except DecodeError:  # a response can be nested a little deeper than its request, and than `_MAX_DEPTH`
            reader = _Reader(iter([encoded]))
        else:
            yield whole
            return
    end, scalars = reader.position + size_bytes, []
    separator, open_list = b"{", None
    while reader.position < end:
        tag, number = reader.take_varint(), reader.take_varint()  # the schema has only numbers and lengths
        field: Any = kind.DESCRIPTOR.fields_by_number[tag >> 3]
        if field.message_type is None:
            is_number = not tag & 7
            scalars.append(
                encode_number(tag >> 3, number) if is_number else encode_field(tag >> 3, reader.take(number))
            )
            continue
        if field is open_list:
            yield b","
        else:
            name = b'"%b":%b' % (field.name.encode(), b"[" if field.is_repeated else b"")
            yield (b"]" if open_list else b"") + separator + name
            separator, open_list = b",", field if field.is_repeated else None
        yield from _render(GetMessageClass(field.message_type), reader, number)
    rest = _render_whole(kind, b"".join(scalars))
    if separator == b",":
        rest = (b"]" if open_list else b"") + (b"}" if rest == b"{}" else b"," + rest[1:])
    yield rest


def _render_whole(kind: type[Message], encoded: bytes) -> bytes:
    return orjson.dumps(_to_document(kind.FromString(encoded)))


def _to_document(message: Message) -> dict[str, object]:
    return {
        field.name: [_to_value(item, field) for item in value] if field.is_repeated else _to_value(value, field)
        for field, value in message.ListFields()
    }


def _to_value(value: Any, field: Any) -> object:
    field_type = field.type
    if field_type in _LONG_TYPES:
        return str(value)
    if field_type == FieldDescriptor.TYPE_BYTES:
        return binascii.b2a_base64(value, newline=False).decode()
    if field_type == FieldDescriptor.TYPE_MESSAGE:
        return _to_document(value)
    if field_type == FieldDescriptor.TYPE_ENUM:
        return field.enum_type.values_by_number[value].name
    return value


class _Reader:
    """Reads the concatenation of some parts, and asks for each part only when it is needed."""

    def __init__(self, parts: Iterator[bytes]) -> None:
        self.position = 0
        self._parts = parts
        self._part = b""
        self._offset = 0

    def take(self, size_bytes: int) -> bytes:
        self.position += size_bytes
        taken = []
        while size_bytes > len(self._part) - self._offset:
            taken.append(self._part[self._offset :])
            size_bytes -= len(taken[-1])
            self._part, self._offset = next(self._parts), 0
        taken.append(self._part[self._offset : self._offset + size_bytes])
        self._offset += size_bytes
        return b"".join(taken)

    def take_varint(self) -> int:
        number = shift = 0
        while True:
            byte = self.take(1)[0]
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                return number
            shift += 7

"""Converts the text in a spec to its one canonical form: `1m` to 60, `1Gi` to bytes, `leader` to `Leader`.

So the rest of the operator knows only canonical values, and another spelling of a value restarts no replica.
The type of a field selects its parser: `Seconds`, `Bytes`, an `Enum`, a `Literal`, or any type with `parsed_by`.
The CRD accepts only text that these parsers can read.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Annotated, Final

from msgspec import Meta, inspect

from sharedlogkv.inputs.addresses import add_scheme
from sharedlogkv.inputs.typed import parse_seconds, parse_size, parse_word
from sharedlogkv_operator.core.errors import SpecInvalid

Parse = Callable[[str], object]

REMEDY: Final = "change the value, or install the operator and the CRD of the release that knows it"


def parsed_by(parse: Parse, *members: str) -> Meta:
    """Return the annotation of a type whose text needs a parser. For a raw object, name the members with such text."""
    return Meta(extra=dict.fromkeys([f".{member}" for member in members] or [""], parse))


Seconds = Annotated[float, parsed_by(parse_seconds)]
Bytes = Annotated[int, parsed_by(parse_size)]
HttpsUrl = Annotated[str, parsed_by(partial(add_scheme, scheme="https"))]


def list_forms(type_: inspect.Type, path: str = "spec") -> Iterator[tuple[str, Parse]]:
    """Yield the path and the parser of each field that has one. A path through a list applies to each item."""
    if isinstance(type_, inspect.Metadata):
        yield from ((path + member, parse) for member, parse in (type_.extra or {}).items())
    elif isinstance(type_, inspect.EnumType):
        yield path, partial(parse_word, words=[member.value for member in type_.cls])
    elif isinstance(type_, inspect.LiteralType):
        yield path, partial(parse_word, words=list(map(str, type_.values)))
    elif isinstance(type_, inspect.CollectionType):
        yield from list_forms(type_.item_type, path)
    elif isinstance(type_, inspect.UnionType):
        for member in type_.types:
            yield from list_forms(member, path)
    elif isinstance(type_, inspect.StructType):
        for field in type_.fields:
            yield from list_forms(field.type, f"{path}.{field.encode_name}")


def normalize(value: object, forms: Mapping[str, Parse], path: str = "spec") -> object:
    """Return a copy of a raw spec with canonical values. Numbers and missing fields stay as they are.

    Raises:
        SpecInvalid: a text can't be read, so the installed CRD is of another version.
    """
    if isinstance(value, str):
        try:
            return forms[path](value) if path in forms else value
        except ValueError as error:
            raise SpecInvalid(f"{path} {error}: {REMEDY}") from error
    if isinstance(value, Mapping):
        return {name: normalize(item, forms, f"{path}.{name}") for name, item in value.items()}
    return [normalize(item, forms, path) for item in value] if isinstance(value, list) else value

"""The differences between two states of a prefix."""

from collections.abc import AsyncIterable, AsyncIterator, Iterable
from dataclasses import dataclass
from typing import Any, Final, Literal, TypeAlias, TypeVar

from sharedlogkv.cli import results
from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.client import Item
from sharedlogkv.client.model import Json, build_member, parse_item
from sharedlogkv.client.past.states import State

Kind: TypeAlias = Literal["created", "changed", "deleted"]

_Left = TypeVar("_Left")
_Right = TypeVar("_Right")
_SIGNS: Final = {"created": "+", "changed": "~", "deleted": "-"}


@dataclass(frozen=True, slots=True)
class Difference:
    """A key whose value or lease differs between two states. None means that it does not exist.

    In the plan of an undo, `ttl_seconds` is the time to live that `after` gets.
    """

    key: bytes
    before: Item | None
    after: Item | None
    ttl_seconds: int | None = None

    @property
    def kind(self) -> Kind:
        """How the key has changed."""
        return "created" if self.before is None else "deleted" if self.after is None else "changed"

    def format_line(self) -> str:
        """Return a line with a sign, the key, and the parts of the values that differ."""
        items = [item for item in (self.before, self.after) if item is not None]
        values = format_values([item.value for item in items])
        sides = [value + results.format_lease_suffix(item) for value, item in zip(values, items, strict=True)]
        ttl = "" if self.ttl_seconds is None else f" (expires in {format_duration(self.ttl_seconds)})"
        return f"{_SIGNS[self.kind]} {format_visibly(self.key)}   {' -> '.join(sides)}{ttl}"

    def build_json(self) -> dict[str, Any]:
        """Return the document for `--output json`."""
        items = {"before": self.before, "after": self.after}
        documents = {name: item and results.build_item(item) for name, item in items.items()}
        return {"type": self.kind} | build_member("key", self.key) | documents


async def compare_states(before: State, after: State) -> AsyncIterator[Difference]:
    """Yield the differences in the order of the keys. A key that was written again with its old value has none."""
    async for key, old, new in pair(before, after):
        if difference := compare_items(key, old, new):
            yield difference


def compare_items(key: bytes, old: Json | None, new: Json | None) -> Difference | None:
    """Return the difference between two items of states; None if their values and leases are equal."""
    if all((old or {}).get(member) == (new or {}).get(member) for member in ("value", "valueBase64", "lease")):
        return None
    return Difference(key, parse_item(old) if old else None, parse_item(new) if new else None)


async def pair(
    lefts: AsyncIterable[tuple[bytes, _Left]], rights: AsyncIterable[tuple[bytes, _Right]]
) -> AsyncIterator[tuple[bytes, _Left | None, _Right | None]]:
    """Yield each key of two streams with its entries in both. All three are in the order of the keys."""
    rest = aiter(rights)
    right = await anext(rest, None)
    async for key, left in lefts:
        while right is not None and right[0] < key:
            yield right[0], None, right[1]
            right = await anext(rest, None)
        if right is not None and right[0] == key:
            yield key, left, right[1]
            right = await anext(rest, None)
        else:
            yield key, left, None
    while right is not None:
        yield right[0], None, right[1]
        right = await anext(rest, None)


async def as_stream(entries: Iterable[_Right]) -> AsyncIterator[_Right]:
    """Yield the entries, for `pair`."""
    for entry in entries:
        yield entry

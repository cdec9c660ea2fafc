"""The differences between two states of a prefix."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Final, Literal, TypeAlias

from sharedlogkv.cli import results
from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.client import Item
from sharedlogkv.client.model import build_member, parse_item
from sharedlogkv.client.past.states import State

Kind: TypeAlias = Literal["created", "changed", "deleted"]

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
    olds, news = aiter(before), aiter(after)
    old, new = await anext(olds, None), await anext(news, None)
    while old is not None or new is not None:
        if old is not None and (new is None or old[0] < new[0]):
            yield Difference(old[0], parse_item(old[1]), None)
            old = await anext(olds, None)
        elif new is not None and (old is None or new[0] < old[0]):
            yield Difference(new[0], None, parse_item(new[1]))
            new = await anext(news, None)
        elif old is not None and new is not None:
            if any(old[1].get(member) != new[1].get(member) for member in ("value", "valueBase64", "lease")):
                yield Difference(old[0], parse_item(old[1]), parse_item(new[1]))
            old, new = await anext(olds, None), await anext(news, None)

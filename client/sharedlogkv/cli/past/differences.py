"""The differences between two states of a prefix, and the command `diff`."""

import collections
import contextlib
from argparse import Namespace
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from typing import Any, Final, Literal, TypeAlias

from sharedlogkv.cli import results, streams
from sharedlogkv.cli.past.states import State, open_states
from sharedlogkv.client import Item, Store
from sharedlogkv.client.model import Json, build_member, parse_item, parse_member

Kind: TypeAlias = Literal["created", "changed", "deleted"]

_SIGNS: Final = {"created": "+", "changed": "~", "deleted": "-"}


@dataclass(frozen=True, slots=True)
class Difference:
    """A key whose value or lease differs between two states. None means that it does not exist."""

    key: bytes
    before: Item | None
    after: Item | None

    @property
    def kind(self) -> Kind:
        """How the key has changed."""
        return "created" if self.before is None else "deleted" if self.after is None else "changed"

    def format_line(self) -> str:
        """Return a line with a sign, the key, and the beginnings of the values."""
        values = [_format_item(item) for item in (self.before, self.after) if item is not None]
        return f"{_SIGNS[self.kind]} {results.format_key(self.key)}   {' -> '.join(values)}".rstrip()

    def build_json(self) -> dict[str, Any]:
        """Return the document for `--output json`."""
        items = {"before": self.before, "after": self.after}
        documents = {name: item and results.build_item(item) for name, item in items.items()}
        return {"type": self.kind} | build_member("key", self.key) | documents


def _format_item(item: Item) -> str:
    return results.format_value(item.value) + (f" (lease {results.format_key(item.lease)})" if item.lease else "")


async def compare_states(before: State, after: State) -> AsyncIterator[Difference]:
    """Yield the differences in the order of the keys. A key that was written again with its old value has none."""
    async with contextlib.aclosing(_read_keys(before)) as olds, contextlib.aclosing(_read_keys(after)) as news:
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


async def _read_keys(state: State) -> AsyncGenerator[tuple[bytes, Json], None]:
    async for page in state.read_items():
        for item in page:
            yield parse_member(item, "key"), item


async def show_diff(store: Store, arguments: Namespace) -> None:
    """Run `slkv diff`."""
    counts = collections.Counter[Kind]()
    async with open_states(store.transport, arguments.prefix, [arguments.first, arguments.second]) as (before, after):
        async for difference in compare_states(before, after):
            counts[difference.kind] += 1
            if arguments.output == "json":
                streams.write_json(difference.build_json())
            else:
                streams.write_lines([difference.format_line()])
    summary = f"{counts['created']:,} created, {counts['changed']:,} changed, {counts['deleted']:,} deleted"
    streams.note(f"from revision {before.revision} to {after.revision}: {summary}")

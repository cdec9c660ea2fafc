"""The differences between two states of a prefix, and the command `diff`."""

import collections
import contextlib
from argparse import Namespace
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, Literal, TypeAlias

from sharedlogkv.cli import results
from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.past.states import State, open_states
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.client import Item, Store
from sharedlogkv.client.model import Json, build_member, parse_item, parse_member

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


class CountedState:
    """A `State` that counts its keys.

    Attributes:
        keys: the number of keys that the last iteration of `read_items` has yielded.
    """

    def __init__(self, state: State) -> None:
        self.revision = state.revision
        self.keys = 0
        self._state = state

    async def read_items(self) -> AsyncIterator[list[Json]]:
        """See `State`."""
        self.keys = 0
        async for page in self._state.read_items():
            self.keys += len(page)
            yield page


def describe_keys(prefix: bytes) -> str:
    """Return the words for the keys with a prefix."""
    return f"the keys with the prefix '{format_visibly(prefix)}'" if prefix else "all keys"


def describe_no_match(prefix: bytes, first: int, second: int) -> str:
    """Return the message about a prefix that has no keys at two revisions."""
    hint = "; a prefix is plain text, without wildcards" if b"*" in prefix else ""
    return f"no key begins with '{format_visibly(prefix)}' at revision {first} or {second}{hint}"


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
    async with open_states(store.transport, arguments.scope.name, [arguments.first, arguments.second]) as states:
        before, after = map(CountedState, states)
        async for difference in compare_states(before, after):
            counts[difference.kind] += 1
            if arguments.output == "json":
                streams.write_json(difference.build_json())
            else:
                streams.write_lines([difference.format_line()])
    summary = f"{counts['created']:,} created, {counts['changed']:,} changed, {counts['deleted']:,} deleted"
    if before.revision > after.revision:
        streams.note("--from is later than --to, so the lines show the changes in reverse")
    if arguments.scope.name and not before.keys and not after.keys:
        streams.note(describe_no_match(arguments.scope.name, before.revision, after.revision))
    if isinstance(arguments.first, datetime):
        streams.note(f"--from is {describe_point(arguments.first, before.revision, now=datetime.now(UTC))}")
    streams.note(f"from revision {before.revision} to {after.revision}: {summary}")

"""The keys that `get` and `ls` show at a point in the past."""

import contextlib
from collections.abc import AsyncGenerator

from sharedlogkv.cli.options.keys import ListArguments
from sharedlogkv.cli.past.states import State, open_states
from sharedlogkv.client import Item, Snapshot, Store
from sharedlogkv.client.model import parse_item, to_bytes


async def read_past_snapshot(store: Store, arguments: ListArguments) -> Snapshot:
    """Return the keys that the arguments of `ls` select, at `arguments.at`. It reaches as far as an undo does."""
    items: list[Item] = []
    async with (
        open_states(store.transport, arguments.scope, [arguments.at]) as (state,),
        contextlib.aclosing(_read_items(state)) as all_items,
    ):
        async for item in all_items:
            key = to_bytes(item.key)
            if len(items) == arguments.limit or (arguments.end is not None and key >= arguments.end):
                break
            if key >= (arguments.start or b""):
                items.append(item)
    return Snapshot(state.revision, tuple(items))


async def _read_items(state: State) -> AsyncGenerator[Item, None]:
    async for page in state.read_items():
        for item in page:
            yield parse_item(item)

"""Reads that see all earlier writes. `slkv` needs them, because each command is a new client without a token."""

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from sharedlogkv.client.errors import Refused, Unavailable
from sharedlogkv.client.model import Consistency
from sharedlogkv.client.store import Store

UNUSED_PREFIX: Final = b"\xff\xff\xff\xff"
"""A prefix that is unlikely to have keys. Listing it transfers no values, and needs `read` on any one prefix."""

_T = TypeVar("_T")


async def read_latest(read: Callable[[Consistency | None], Awaitable[_T]], chosen: Consistency | None = None) -> _T:
    """Call `read` with the chosen consistency. The default is linearizable, or None if the store is read-only."""
    try:
        return await read(chosen or "linearizable")
    except Refused as error:
        if chosen or error.code != "consistency-unavailable":
            raise
    return await read(None)


def require_reached(point: object, present: int) -> None:
    """Raise `Unavailable` if `point` is a revision after `present`. A read would wait for it until the timeout."""
    if isinstance(point, int) and point > present:
        raise Unavailable(f"the store has not reached revision {point}; it is at revision {present}")


async def require_revision(store: Store, chosen: Consistency | None, point: object) -> None:
    """Like `require_reached`, but ask the store. A weaker read than a linearizable one may show a lagging replica."""

    async def check(level: Consistency | None) -> None:
        if isinstance(point, int) and level == "linearizable":
            require_reached(point, (await store.list(UNUSED_PREFIX, limit=1, consistency=level)).revision)

    await read_latest(check, chosen)

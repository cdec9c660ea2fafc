"""The small reads that check a command's arguments, and the advice for reads in an outage."""

import asyncio
import contextlib
import re
from collections.abc import Iterator
from typing import Final

from sharedlogkv.cli.scope import Scope, as_folder
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Consistency, Store, StoreError, Unavailable
from sharedlogkv.client.consistency import read_latest
from sharedlogkv.client.model import to_bytes

_ADVICE: Final = "to accept an older state, pass `--consistency eventual`"
_READ_ADVICE: Final = re.compile(r"; [^;]*consistency=eventual[^;]*")


@contextlib.contextmanager
def advise_in_outage(chosen: Consistency | None, advice: str = _ADVICE) -> Iterator[None]:
    """Give advice if a read lacks the log or a leader, unless the user has chosen the consistency."""
    try:
        yield
    except Unavailable as error:
        if chosen or error.code not in ("log-unavailable", "no-leader", "read-timeout"):
            raise
        raise Unavailable(f"{_READ_ADVICE.sub('', str(error))}; {advice}") from error


async def has_key(store: Store, scope: Scope, chosen: Consistency | None = None) -> bool:
    """Return whether the store has a key in `scope` that the caller may read."""
    found = await read_latest(lambda level: store.list(scope.name, end=scope.end, limit=1, consistency=level), chosen)
    return bool(found)


async def widen_folder(store: Store, scope: Scope, chosen: Consistency | None = None) -> Scope:
    """Return `scope`. A name that ends with `/` and is no key becomes a prefix, with a note."""
    if scope.is_prefix or not scope.name.endswith(b"/") or await has_key(store, scope, chosen):
        return scope
    folder = Scope(scope.name, is_prefix=True)
    streams.note(f"the name ends with / and is no key, so it means {folder.describe()}")
    return folder


async def warn_of_spread(store: Store, scope: Scope, *, timeout_seconds: float) -> None:
    """Warn if `--prefix app` also covers `app-prod/`. A user who may not read, or a slow store, gets no warning."""
    if scope.is_prefix and as_folder(scope.name) != scope.name:
        starts = scope.name, scope.name + b"/", scope.name + b"0"  # before, in and after the folder
        with contextlib.suppress(StoreError, TimeoutError):
            async with asyncio.timeout(timeout_seconds):
                firsts = [await store.list(scope.name, start=each, limit=1, consistency="eventual") for each in starts]
            if warning := scope.describe_spread(to_bytes(item.key) for first in firsts for item in first):
                streams.note(f"warning: {warning}")

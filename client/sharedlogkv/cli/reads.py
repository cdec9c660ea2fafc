"""The consistency of a command's reads, and the small reads that check its arguments."""

from collections.abc import Awaitable, Callable
from typing import TypeVar

from sharedlogkv.cli.endpoint_status import UNUSED_PREFIX
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Consistency, Refused, Store, Unavailable

_T = TypeVar("_T")


async def read_with_consistency(chosen: Consistency | None, read: Callable[[Consistency | None], Awaitable[_T]]) -> _T:
    """Call `read` with the chosen consistency.

    The default is linearizable: each command is a new client without a token, and must see earlier commands' writes.
    """
    if chosen is not None:
        return await read(chosen)
    try:
        return await read("linearizable")
    except Unavailable as error:
        if error.code not in ("log-unavailable", "no-leader", "read-timeout"):
            raise
        raise Unavailable(f"{error}; to accept an older state, pass `--consistency eventual`") from error
    except Refused as error:
        if error.code != "consistency-unavailable":
            raise
    return await read(None)


async def require_revision(store: Store, chosen: Consistency | None, revision: int | str | None) -> None:
    """Fail at once if the store has not reached a revision. The read itself would wait for it until the timeout."""

    async def check(level: Consistency | None) -> None:
        # Only a linearizable read shows the store's revision. Other reads show a replica's, which may be behind.
        if isinstance(revision, int) and level == "linearizable":
            now = await store.list(UNUSED_PREFIX, limit=1, consistency=level)
            if now.revision < revision:
                message = f"the store has not reached revision {revision}; it is at revision {now.revision}"
                raise CommandFailed(message, ExitStatus.UNAVAILABLE)

    await read_with_consistency(chosen, check)


async def has_key(store: Store, scope: Scope, chosen: Consistency | None = None) -> bool:
    """Return whether the store has a key in `scope` that the caller may read."""
    found = await read_with_consistency(
        chosen, lambda level: store.list(scope.name, end=scope.end, limit=1, consistency=level)
    )
    return bool(found)


async def widen_folder(store: Store, scope: Scope, chosen: Consistency | None = None) -> Scope:
    """Return `scope`. A name that ends with `/` and is no key becomes a prefix, with a note."""
    if scope.is_prefix or not scope.name.endswith(b"/") or await has_key(store, scope, chosen):
        return scope
    folder = Scope(scope.name, is_prefix=True)
    streams.note(f"the name ends with / and is no key, so it means {folder.describe()}")
    return folder

"""Decides what an undo does with a key that has a lease, or had one.

A lease usually belongs to a running client, and its key may be a lock, a leadership or a registration. If an undo
brought such a key back, nobody would release it. If an undo removed it, two clients could hold one lock.

| change | by default | with `--with-leases` |
|---|---|---|
| the key is a place in the queue of a lock or an election | left out | left out |
| a new value under the same lease | undone | undone |
| a key without a lease was overwritten with its own time to live | undone | undone |
| the key's former lease has ended | left out | undone if it was the key's own, and time is left |
| any other | left out | undone |

A key that was *created* with a time to live is left out by default, because the HTTP API's simple lock is such a key.
"""

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.past.log_state import LogState, open_log_state
from sharedlogkv.cli.past.states import State
from sharedlogkv.cli.plans.plan import Plan, Reason, is_in_lock_queue
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import HistoryGone, LeaseNotFound, Unsupported
from sharedlogkv.client.keepalives import lease_path
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import Json
from sharedlogkv.client.transport import Transport

MIN_TTL_SECONDS: Final = 2
MAX_TTL_SECONDS: Final = 365 * 86400
_CACHED_LEASES: Final = 10_000


@contextlib.asynccontextmanager
async def open_lease_rules(
    transport: Transport, scope: Scope, past: State, *, with_leases: bool
) -> AsyncIterator["LeaseRules"]:
    """Yield the rules for an undo that takes back changes after the state `past`."""
    async with contextlib.AsyncExitStack() as stack:
        log_state, is_read = (past, True) if isinstance(past, LogState) else (None, False)

        async def find_expiry(lease: str) -> datetime | None:
            """Only the log has the expiries, so it is read at the first question."""
            nonlocal log_state, is_read
            if not is_read:
                is_read = True
                with contextlib.suppress(HistoryGone):
                    opening = open_log_state(transport, scope, past.revision, consistency="eventual")
                    log_state = await stack.enter_async_context(opening)
            return None if log_state is None else log_state.find_expiry(lease)

        yield LeaseRules(transport, find_expiry, with_leases=with_leases)


class LeaseRules:
    """The rules for one undo.

    Args:
        transport: the connection to the store.
        find_expiry: returns when a key's own lease was going to expire, in the wanted state; None if it is unknown.
        with_leases: the option `--with-leases`.
    """

    def __init__(
        self, transport: Transport, find_expiry: Callable[[str], Awaitable[datetime | None]], *, with_leases: bool
    ) -> None:
        self._transport = transport
        self._find_expiry = find_expiry
        self._with_leases = with_leases
        self._leases: dict[str, Json | None] = {}

    async def add(self, plan: Plan, write: Difference, remark: str) -> None:
        """Add a write to the plan, or leave it out."""
        outcome = await self._judge(write)
        if isinstance(outcome, Reason):
            plan.leave_out(write.key, outcome)
        else:
            plan.add(outcome, remark)

    async def _judge(self, write: Difference) -> Difference | Reason:
        """Return the write to send, or the reason to leave it out."""
        present, wanted = (item and item.lease for item in (write.before, write.after))
        if any(lease and is_in_lock_queue(write.key, lease) for lease in (present, wanted)):
            return Reason.LOCK
        if present == wanted:
            return write
        if wanted and await self._describe(wanted) is None:
            return await self._renew(write, wanted)
        if self._with_leases:
            return write
        if not present:
            return Reason.WAS_LEASED
        was_lasting = write.after is not None and not wanted
        return write if was_lasting and (await self._describe(present) or {}).get("endsWhenEmpty") else Reason.LEASED

    async def _renew(self, write: Difference, lease: str) -> Difference | Reason:
        """Return the write with a new lease for the time that the ended one would have left."""
        expiry = await self._find_expiry(lease)
        seconds = 0 if expiry is None else int((expiry - datetime.now(UTC)).total_seconds())
        if seconds < MIN_TTL_SECONDS or write.after is None:
            return Reason.LEASE_ENDED
        if not self._with_leases:
            return Reason.WAS_LEASED
        return replace(write, after=replace(write.after, lease=None), ttl_seconds=min(seconds, MAX_TTL_SECONDS))

    async def _describe(self, lease: str) -> Json | None:
        """Return the answer of `GET /v1/leases/ID` without its keys; None if the user can't use this lease."""
        if lease not in self._leases:
            if len(self._leases) >= _CACHED_LEASES:
                self._leases.clear()
            try:
                answer = await self._transport.call(Request("GET", lease_path(lease)))
                self._leases[lease] = {**answer.json(), "keys": []}
            except (LeaseNotFound, Unsupported):
                self._leases[lease] = None
        return self._leases[lease]

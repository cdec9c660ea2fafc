"""Decides what an undo does with a key that has a lease, or had one.

A lease usually belongs to a running client, and its key may be a lock, a leadership or a registration. If an undo
brought a released lock back, it would stay until its lease ends. If it removed a lock, two clients could hold it.

| change | by default | with `--with-leases` |
|---|---|---|
| a deletion, if the past state is not proven | left out | left out |
| the key is a place in the queue of a lock or an election | left out | left out |
| a new value under the same lease | undone | undone |
| a key without a lease was overwritten with its own time to live | undone | undone |
| its former lease lasts, and a single put has taken the key from it | undone | undone |
| its former lease lasts, and another user has deleted the key | undone, with a remark | undone, with a remark |
| the key's former lease has ended | left out | undone if it was the key's own, and time is left |
| any other | left out | undone |

A key that was *created* with a time to live is left out by default, because the HTTP API's simple lock is such a key.
"""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.plans.plan import Plan, Reason, is_in_lock_queue
from sharedlogkv.client import Change, Store
from sharedlogkv.client.model import Json
from sharedlogkv.client.past.states import State
from sharedlogkv.client.plans import ask_lease

MIN_TTL_SECONDS: Final = 2
MAX_TTL_SECONDS: Final = 365 * 86400
_CACHED_LEASES: Final = 10_000


class LeaseRules:
    """The rules for an undo that takes back changes after the state `past`, with the option `--with-leases`."""

    def __init__(self, store: Store, past: State, *, with_leases: bool) -> None:
        self._store = store
        self._past = past
        self._with_leases = with_leases
        self._leases: dict[str, Json | None] = {}

    async def add(self, plan: Plan, write: Difference, remark: str, change: Change | None) -> bool:
        """Add a write to the plan, or leave it out and return False.

        `change` is the change that the write takes back; None if there may be several.
        """
        outcome = await self._judge(write, change)
        if isinstance(outcome, Reason):
            plan.leave_out(write.key, outcome)
            return False
        if write.before is None and write.after is not None and write.after.lease:
            remark += f"{remark and '; '}warning: if this was a released lock, it is held again"
        plan.add(outcome, remark)
        return True

    async def _judge(self, write: Difference, change: Change | None) -> Difference | Reason:
        """Return the write to send, or the reason to leave it out."""
        if write.after is None and self._past.doubt:
            return Reason.UNPROVEN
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
            return Reason.WAS_LEASED if _may_be_released(write, change) else write
        was_lasting = write.after is not None and not wanted
        return write if was_lasting and (await self._describe(present) or {}).get("endsWhenEmpty") else Reason.LEASED

    async def _renew(self, write: Difference, lease: str) -> Difference | Reason:
        """Return the write with a new lease for the time that the ended one would have left."""
        expiry = await self._past.find_expiry(lease)
        seconds = 0 if expiry is None else int((expiry - datetime.now(UTC)).total_seconds())
        if seconds < MIN_TTL_SECONDS or write.after is None:
            return Reason.LEASE_ENDED
        if not self._with_leases:
            return Reason.WAS_LEASED
        return replace(write, after=replace(write.after, lease=None), ttl_seconds=min(seconds, MAX_TTL_SECONDS))

    async def _describe(self, lease: str) -> Json | None:
        if lease not in self._leases:
            if len(self._leases) >= _CACHED_LEASES:
                self._leases.clear()
            self._leases[lease] = await ask_lease(self._store, lease)
        return self._leases[lease]


def _may_be_released(write: Difference, change: Change | None) -> bool:
    """Return whether the writer of the wanted key may have deleted it, as the holder of a lock does."""
    if change is None:
        return True
    writer = write.after and write.after.user
    return write.before is None and (not writer or change.user in (None, writer))

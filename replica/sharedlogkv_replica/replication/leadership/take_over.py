"""A person's request to take over a store from its owner. `core/leadership/ownership.py` has the rules."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, final

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import TakeOverRefused
from sharedlogkv_replica.replication.follow.follower import Follower

QUIET_SECONDS: Final = 10.0
"""A take-over is refused if a record has arrived within this time. The other store still runs then, or the log is still
being copied. A leader sends a heartbeat more often, unless its lease is longer than three times this value."""

TAKE_OVER_SECONDS: Final = 30.0
"""Time for which a request for a take-over is valid. The operator repeats the request until the take-over has ended.
So a request that was withdrawn has no effect later."""


@final
@dataclass(eq=False, repr=False)
class TakeOver:
    """Checks a request, and withdraws it after some time. The committer appends the record that carries it out."""

    follower: Follower
    write_mode: WriteMode
    require_ready: Callable[[], None]
    _timer: asyncio.TimerHandle | None = None

    def request(self, store_id: str) -> None:
        """Take over the store `store_id` from its owner as soon as possible.

        The request ends after `TAKE_OVER_SECONDS`, unless it is repeated.

        Raises:
            NotReady: the log was not read to its end yet.
            TakeOverRefused: the log has no such store, it is an incomplete copy, or another program writes to it.
        """
        if self.follower.copy_problem:
            raise TakeOverRefused(self.follower.copy_problem)
        if not self.follower.state.has_map:
            self.require_ready()
        current = self.follower.state.ownership.current
        if self.write_mode is WriteMode.READ_ONLY:
            raise TakeOverRefused("a store with writeMode ReadOnly needs no take-over")
        if current is None or current.store_id != store_id:
            found = "names no owner" if current is None else f"has the store {current.store_id}"
            raise TakeOverRefused(f"there is no store {store_id} to take over; the log {found}")
        if self.follower.state.ownership.refusal is None:
            raise TakeOverRefused("the log already belongs to this replica's store")
        if self._timer is not None:
            self._timer.cancel()
        elif self.follower.quiet_seconds < QUIET_SECONDS:
            raise TakeOverRefused(
                f"the log got a record {self.follower.quiet_seconds:.0f} s ago; stop the other store, or the program "
                f"that copies the log, and wait for {QUIET_SECONDS:g} s"
            )
        self.follower.state.ownership.request_take_over(store_id)
        self._timer = asyncio.get_running_loop().call_later(TAKE_OVER_SECONDS, self._end)

    def _end(self) -> None:
        self._timer = None
        self.follower.state.ownership.request_take_over(None)

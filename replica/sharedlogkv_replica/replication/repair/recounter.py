"""The slow check in the background: recounts the map (`core/repair/recount.py`) again and again, in every write mode.

A slice takes about a millisecond. So the check takes 0.2 % of a core while a pass runs, and 0.05 % if the replica is
idle. A small store needs one slice for each pass.
"""

from typing import Final

from sharedlogkv_replica.aio import idle, long_work
from sharedlogkv_replica.core.repair.recount import Recount
from sharedlogkv_replica.replication.resources.load import BACKGROUND
from sharedlogkv_replica.replication.state.applied_state import AppliedState

PASS_PAUSE_SECONDS: Final = 300.0
SLICE_PAUSE_SECONDS: Final = 0.5
IDLE_SLICE_PAUSE_SECONDS: Final = 2.0


async def recount_regularly(state: AppliedState) -> None:
    """Recount the map until cancelled."""
    while True:
        await idle.sleep(PASS_PAUSE_SECONDS)
        await recount_once(state)


async def recount_once(state: AppliedState) -> None:
    """Make one pass over the map, and note damage in `state.digest_check`."""
    recount = Recount(state.store)
    while True:
        await long_work.take_turn()
        state.load.book_to(BACKGROUND)
        if state.has_map and not recount.next_slice():
            break
        await idle.sleep(SLICE_PAUSE_SECONDS, idle_seconds=IDLE_SLICE_PAUSE_SECONDS)
    if recount.damaged_part:
        state.digest_check.note_damage(recount.damaged_part)
        state.judge()

"""Tells the other replicas of a loss through the log. `core/lost_revisions.py` has the rules.

The report does not wait for the replay. Otherwise a replica that has not seen the loss could finish its replay first,
and give the lost revisions to new writes.
"""

import asyncio
import contextlib
import logging
from typing import Final

from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 0.25


async def report_losses(follower: Follower, committer: PlainCommitter, *, has_leader: bool) -> None:
    """Report each loss until cancelled.

    A leader skips the revisions with its next heartbeat. Without a leader, this function also requests these batches.
    """
    state = follower.state
    while True:
        await follower.loss_found.wait()
        logger.warning("the log has lost records", extra={"revision": state.lost.pending})
        sent = None  # the last report and its replay, which may not have reached it yet
        while state.lost.pending:
            report, position = state.lost.missing_report(), state.position
            may_skip = state.follows_log and state.ownership.may_write and not committer.fence_gate.refusal
            with contextlib.suppress(ReplicaError):
                if report is not None and (report, follower.starts) != sent and state.may_report_loss:
                    await committer.append_records([report])
                    sent = report, follower.starts
                elif not has_leader and may_skip:
                    await state.offset_waiters.wait(await committer.barrier(), timeout_seconds=RETRY_SECONDS)
            if has_leader or state.position == position:
                await asyncio.sleep(RETRY_SECONDS)
        follower.loss_found.clear()

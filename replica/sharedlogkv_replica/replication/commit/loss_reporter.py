"""Tells the other replicas of a loss through the log. `core/lost_revisions.py` has the rules.

The report does not wait for the replay. Otherwise a replica that has not seen the loss could finish its replay first,
and give the lost revisions to new writes. The replica's copies of the accounts go first, so that the leader recovers
them before it skips (`core/access/recovery.py`).
"""

import asyncio
import contextlib
import logging
from typing import Final

from sharedlogkv_replica.core.access.accounts import FIRST_AUTH_REVISION, NO_OFFSET, AccountsCopy
from sharedlogkv_replica.core.access.copy_records import encode_copy
from sharedlogkv_replica.core.control_records import AccountsCopyPart
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 0.25
"""Pause between two attempts. It ends no append, so a far log costs further barriers at most."""
COPY_PART_BYTES: Final = 256 << 10


async def report_losses(follower: Follower, committer: PlainCommitter, *, has_leader: bool) -> None:
    """Report each loss until cancelled.

    A leader skips the revisions with its next heartbeat. Without a leader, this function also requests these batches.
    """
    state = follower.state
    sent_copies: list[AccountsCopy] = []  # since the map was last dropped

    def follow_accounts(_: object) -> None:
        if not state.has_map and state.accounts.state_offset == NO_OFFSET:
            sent_copies.clear()
        elif _find_unsent(state, sent_copies):  # the store may have skipped before this replica saw the loss
            follower.loss_found.set()

    state.account_listeners.append(follow_accounts)
    while True:
        await follower.loss_found.wait()
        if state.lost.pending:
            logger.warning("the log has lost records", extra={"revision": state.lost.pending})
        sent = None  # the last report and its replay, which may not have reached it yet
        while state.lost.pending or _find_unsent(state, sent_copies):
            with contextlib.suppress(ReplicaError):
                for copy in _find_unsent(state, sent_copies):
                    await _send_copy(copy, committer)
                    sent_copies.append(copy)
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


def _find_unsent(state: AppliedState, sent: list[AccountsCopy]) -> list[AccountsCopy]:
    """Return the copies that the leader may need. Accounts that have never changed only matter against a doubt."""
    accounts = state.accounts
    if not state.may_report_loss or not (state.lost.pending or state.follows_log):
        return []
    is_detached = state.has_map and not state.follows_log
    copies = [*accounts.kept_copies, accounts.copy()] if is_detached else accounts.kept_copies
    return [
        each
        for each in copies
        if (each.state.enabled or each.state.changed_at > FIRST_AUTH_REVISION or accounts.is_in_doubt)
        and each not in sent
    ]


async def _send_copy(copy: AccountsCopy, committer: PlainCommitter) -> None:
    for entry in encode_copy(copy, part_bytes=min(COPY_PART_BYTES, committer.queue.batch_room_bytes // 2)):
        await committer.append_records([AccountsCopyPart(entry)])

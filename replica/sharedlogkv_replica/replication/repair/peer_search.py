"""Finds out whether a replica with a complete map runs, while this replica's map is incomplete or wrong.

A complete replica may be cut off from the log, or from this replica. So either sign of it counts: its report in the log
(`core/repair/turns.py`), or its answer on the peers' port. An answer or a refused connection overrules a report.
"""

import asyncio
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import RepairStage
from sharedlogkv_replica.core.health.distance import Distance
from sharedlogkv_replica.replication.leadership.peer_poll import Answers, PeerPoll
from sharedlogkv_replica.replication.state.applied_state import AppliedState

STEP_SECONDS: Final = 0.25
POLL_SECONDS: Final = 5.0
ANSWER_SECONDS: Final = 2.0
"""Time for the peers to answer a poll, and to answer this replica's report with their own. The second wait grows
with the distance from the log."""
REPORT_SECONDS: Final = 10.0
"""Longest wait for this replica's own report, which the log may refuse. The search goes on afterwards."""


class PeerSearch:
    """Keeps `Evidence.has_complete_peer` up to date for the replica `name`."""

    def __init__(self, name: str, state: AppliedState, poll: PeerPoll, distance: Distance) -> None:
        self._name = name
        self._state = state
        self._poll = poll
        self._distance = distance

    async def run(self) -> None:
        """Search whenever the verdict depends on it, until cancelled."""
        wake = self._state.checks.watch()
        while True:
            wake.clear()
            await (self._search() if self._state.verdict.yields_to_peers else wake.wait())

    async def _search(self) -> None:
        state, evidence, began_at = self._state, self._state.evidence, self._state.position
        answers: Answers = {}
        poll_at = clock.monotonic()
        alone_from = poll_at + REPORT_SECONDS
        polled_position = began_at
        while state.evidence is evidence and state.verdict.yields_to_peers:
            if clock.monotonic() >= poll_at:
                polled_position, poll_at = state.position, clock.monotonic() + POLL_SECONDS
                answers = await self._poll.ask_all(timeout_seconds=ANSWER_SECONDS)
            if (state.difference_reports.find_offset(self._name) or -1) >= began_at:
                alone_from = min(alone_from, clock.monotonic() + ANSWER_SECONDS + self._distance.extra_seconds)
            is_found = self._has_complete_peer(answers, polled_position)
            if is_found or clock.monotonic() >= alone_from:
                evidence.has_complete_peer = is_found
                state.judge()
            await asyncio.sleep(STEP_SECONDS)
        evidence.has_complete_peer = None

    def _has_complete_peer(self, answers: Answers, polled_position: int) -> bool:
        return any(summary is not None and summary.is_complete for summary in answers.values()) or any(
            seen.report.stage in (RepairStage.KEEPS, RepairStage.CONFIRMED)
            and (seen.report.address not in answers or seen.offset >= polled_position)
            for seen in self._state.difference_reports.list_valid(clock.monotonic(), except_of=self._name)
        )

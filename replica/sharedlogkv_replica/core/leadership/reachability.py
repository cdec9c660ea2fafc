"""Notices a leader that reaches the log, but that its peers can't reach, and decides when it hands over.

Such a leader sends its heartbeats, so the election keeps it. But the writes of all other replicas fail.

1. A follower that reads heartbeats for `UNREACHABLE_SECONDS` while its connection fails appends an `UnreachableReport`,
   and repeats it. A dead leader sends no heartbeats, so an ordinary failover causes no report.
2. The leader hands over if at least `MIN_REPORTS` peers report it, and if fewer peers than these are connected to it.
   The successor is a peer that reports it.
3. A replica that has handed over is not a candidate in its own reports, and it never names the same successor twice. So
   if no replica reaches another one, each replica leads once, and the last one stays.
4. A replica forgets that it has handed over after `SETTLED_SECONDS` with one leader that can be reached.

A hand-over is an ordinary transfer of the leadership (`core/leadership/election.py`). So a wrong report can cost an
election, but no write. docs/internals/adr/0005-peers-on-their-own-port.md has the alternatives.
"""

import math
from collections.abc import Collection
from typing import Final

from sharedlogkv_replica.core.control_records import Term, UnreachableReport

UNREACHABLE_SECONDS: Final = 5.0
"""Longer than an attempt to connect and the pause after it. It is also the interval of the reports."""

REPORT_VALID_SECONDS: Final = 12.0
"""Time for which the leader counts a report. One report may be lost."""

MIN_REPORTS: Final = 2
"""A single report does not show whether the leader or the follower is cut off."""

SETTLED_SECONDS: Final = 120.0
"""Longer than an unreachable leader needs to hand over, also with the longest lease."""


class Reachability:
    """State of one replica, as a follower and as the leader. Times are in seconds of the monotonic clock.

    Attributes:
        is_leader_unreachable: True while this replica reports the leader.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self.is_leader_unreachable = False
        self._term: Term | None = None
        self._next_report_at = math.inf  # finite while the connection fails
        self._reports: dict[str, tuple[UnreachableReport, float]] = {}  # by replica, with the time of arrival
        self._named_successors: set[str] = set()
        self._settled_at = math.inf

    @property
    def is_leader_alive(self) -> bool:
        """True if a heartbeat has arrived since the connection to the leader failed."""
        return self._next_report_at < math.inf

    def begin_term(self, term: Term | None, now: float) -> None:
        """Forget everything about the previous leader. `term` is None while there is no leader."""
        self._term = term
        self.is_leader_unreachable, self._next_report_at = False, math.inf
        self._reports.clear()
        self._settled_at = now + SETTLED_SECONDS

    def note_heartbeat(self, now: float, *, has_failure: bool) -> UnreachableReport | None:
        """Note a heartbeat of another replica that leads. Return the report to append, if one is due.

        `has_failure` is True if the connection to the leader has failed, and is not open again.
        """
        self._settle(now, has_problem=has_failure)
        if not has_failure or self._term is None:
            self.is_leader_unreachable, self._next_report_at = False, math.inf
            return None
        if now < self._next_report_at:
            self._next_report_at = min(self._next_report_at, now + UNREACHABLE_SECONDS)
            return None
        self.is_leader_unreachable, self._next_report_at = True, now + UNREACHABLE_SECONDS
        return UnreachableReport(self._term, self._name, is_candidate=not self._named_successors)

    def note_report(self, report: UnreachableReport, now: float) -> None:
        """Note a report that this replica has read as the leader."""
        if report.term == self._term:
            self._reports[report.replica] = report, now

    def choose_successor(self, connected_peers: Collection[str], now: float) -> str | None:
        """Return the peer to which this leader must hand over now; None if it stays."""
        self._reports = {
            name: (report, at)
            for name, (report, at) in self._reports.items()
            if now < at + REPORT_VALID_SECONDS and name not in connected_peers
        }
        is_unreachable = len(self._reports) >= MIN_REPORTS and len(self._reports) > len(connected_peers)
        self._settle(now, has_problem=is_unreachable)
        candidates = {name for name, (report, _) in self._reports.items() if report.is_candidate}
        successor = min(candidates - self._named_successors, default=None) if is_unreachable else None
        if successor is not None:
            self._named_successors.add(successor)
        return successor

    def _settle(self, now: float, *, has_problem: bool) -> None:
        if has_problem:
            self._settled_at = now + SETTLED_SECONDS
        elif now >= self._settled_at:
            self._named_successors.clear()

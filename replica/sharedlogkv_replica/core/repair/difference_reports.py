"""The reports of replicas whose maps differ, as the applied part of the log has them. `turns.py` uses them.

A replica repeats its report while it holds. So the report of a dead replica *expires*. The time counts from the moment
at which this replica has applied the report. A replica that reads late therefore waits longer, and never too briefly.
"""

from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.control_records import DifferenceEnd, DifferenceReport, RepairStage
from sharedlogkv_replica.core.records import Offset

RENEW_SECONDS: Final = 10.0
EXPIRY_SECONDS: Final = 60.0
REMOVE_SECONDS: Final = 600.0
"""Age at which the leader deletes a report. It is long, so that the deletion does not race with a late renewal."""


class SeenReport(NamedTuple):
    """A report, with the offset and time of its last renewal, and the time of its first appearance."""

    report: DifferenceReport
    offset: Offset
    renewed_at: float
    began_at: float


@final
class DifferenceReports:
    """The newest report of each replica."""

    def __init__(self) -> None:
        self._by_replica: dict[str, SeenReport] = {}

    def __len__(self) -> int:
        return len(self._by_replica)

    def apply(self, offset: Offset, record: DifferenceReport | DifferenceEnd, now: float) -> None:
        """Apply a record of the log."""
        previous = self._by_replica.pop(record.replica, None)
        if isinstance(record, DifferenceReport):
            began_at = previous.began_at if previous is not None and previous.report == record else now
            self._by_replica[record.replica] = SeenReport(record, offset, now, began_at)

    def find_offset(self, replica: str) -> Offset | None:
        """Return the offset of a replica's report; None if it has none."""
        seen = self._by_replica.get(replica)
        return None if seen is None else seen.offset

    def list_valid(self, now: float, *, except_of: str, stage: RepairStage | None = None) -> list[SeenReport]:
        """Return the other replicas' reports that have not expired, in log order. A `stage` selects among them."""
        return [
            seen
            for replica, seen in self._by_replica.items()
            if replica != except_of and now - seen.renewed_at < EXPIRY_SECONDS and stage in (None, seen.report.stage)
        ]

    def find_abandoned(self, now: float) -> str | None:
        """Return a replica whose report is due for deletion; None if there is none."""
        return next((name for name, seen in self._by_replica.items() if now - seen.renewed_at > REMOVE_SECONDS), None)

    def clear(self) -> None:
        """Forget all reports, because the map was dropped."""
        self._by_replica.clear()

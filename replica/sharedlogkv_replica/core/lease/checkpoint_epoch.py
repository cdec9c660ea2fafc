"""Tells a new leader which checkpoints of leases it may use. tests/models/Lease.tla checks these rules.

A leader below `CHECKPOINTS_VERSION` confirms keepalives without removing checkpoints. After its term, a checkpoint
could end a lease early. So each checkpoint names an *epoch*: a series of terms without such a leader. While there are
checkpoints, each batch header names the epoch of its leader.

A new leader continues the epoch of the newest such header. It begins another epoch, in which each lease has its whole
time to live again, if one of these follows the header:

- a claim of such a leader;
- a gap, where compaction may have removed such a claim;
- a take-over, because the original store may have confirmed keepalives that its copy lacks.
"""

from typing import final

from sharedlogkv_replica.core.control_records import CHECKPOINTS_VERSION, BatchHeader, Claim, ControlRecord
from sharedlogkv_replica.core.records import Offset, Position


@final
class CheckpointEpoch:
    """The newest epoch in the part of the log that was applied."""

    def __init__(self) -> None:
        self._epoch = 0
        self._header_offset = Offset(0)

    def apply(self, offset: Offset, record: ControlRecord) -> None:
        """Apply a control record."""
        if isinstance(record, BatchHeader):
            if record.checkpoint_epoch:
                self._epoch, self._header_offset = record.checkpoint_epoch, offset
        elif isinstance(record, Claim) and record.version < CHECKPOINTS_VERSION:
            self._epoch = 0

    def find(self, *, intact_from: Position, is_take_over: bool) -> int:
        """Return the epoch that a new leader continues; 0 if there is none. See `Completeness` for `intact_from`."""
        return self._epoch if intact_from <= self._header_offset and not is_take_over else 0

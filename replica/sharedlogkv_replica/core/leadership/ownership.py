"""The log names its owner, so that two Kubernetes clusters can't write to one topic by accident.

The newest `Ownership` record in the log names the owner of the store, and the id of the log:

| owner in the record | log id in the record | the replica |
|---|---|---|
| no record | no record | appends a record with its own owner, and then writes |
| this replica's | of this log | writes |
| this replica's | of another log | does not write: the log is a copy, and may lack the last writes |
| another | any | does not write |
| any, with a successor | of this log | answers only `eventual` reads: the store has left the log |

A replica that does not write does not become Ready. If it was Ready before it read the record, it continues to serve
reads.

**Take-over.** A person may give the store to another owner, or make a copy writable. They name the store id that they
have seen. Each new record gets a new store id. So of two take-overs of the same store, the second one finds another id
and ends.

**Successor.** The record of a switch (`replication/commit/switch.py`) keeps the store id. Its owner ends with
`LEFT_SUFFIX`, so earlier releases take it for another owner. A take-over reopens the log.

Leaders append the record under their claim, after they have applied everything before it. So two leaders never both
become the owner. Without a leader, the newest record wins, and each replica reads the log again before its first write.
All replicas of an owner compute the same store id, so it does not matter which one appends the record.
"""

from dataclasses import replace
from typing import Final

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.core.control_records import Ownership
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.store_ids import derive_store_id

TAKE_OVER_REVISIONS: Final = 1_000_000_000
"""Number of revisions that a take-over skips at least. A copy may lack the last revisions of the original."""

LEFT_SUFFIX: Final = " (moved to another topic)"


def first_revision_after_take_over(revision: Revision, *, now_us: int) -> Revision:
    """Return the revision with which a store continues after a take-over.

    It is above all revisions that the original of a copy can have. Two copies of one store are taken over at different
    times, so they do not use the same revisions either.

    Args:
        revision: the last revision in the log.
        now_us: microseconds since the epoch.
    """
    return Revision(max(revision + TAKE_OVER_REVISIONS, now_us))


class OwnershipTracker:
    """Owner of the log, according to the part that was applied, and what this replica may do.

    Attributes:
        current: the newest record; None if the log names no owner.
        refusal: the reason why the log does not belong to this replica's owner, and the remedy; None if it does, or if
            it names no owner.
        successor: the log to which the store has moved, by a record or by `leave`; None if it has not.
    """

    def __init__(self, owner: str, *, is_checked: bool = True) -> None:
        """Create a tracker that has not seen a log yet.

        Args:
            owner: the owner of this replica's store. Without a name, the replica writes only to logs without an owner,
                and does not name one.
            is_checked: False if this replica never writes. Then every owner is accepted.
        """
        self._owner = owner
        self._is_checked = is_checked
        self._log_id = ""
        self._requested_store_id: str | None = None
        self.current: Ownership | None = None
        self.refusal: str | None = None
        self.successor: Successor | None = None
        self._decided: Successor | None = None

    def begin(self, log_id: str) -> None:
        """Begin to read the log with this id from its beginning."""
        self._log_id = log_id
        self.current = None
        self._judge()

    def apply(self, record: Ownership) -> None:
        """Apply a record of the log."""
        if self.current is not None and self.current.successor == self._decided and record.successor is None:
            self._decided = None  # a take-over
        self.current = record
        self._judge()

    def leave(self, successor: Successor) -> None:
        """Note that the store has moved, although the log does not say so. This outlasts a replay."""
        self._decided = successor
        self._judge()

    def _judge(self) -> None:
        self.successor = self._recorded_successor or self._decided
        if self.successor is not None:
            self.refusal = f"the store has moved to {self.successor}; use the replicas of that topic"
        else:
            self.refusal = self._find_refusal(self.current) if self._is_checked and self.current else None

    @property
    def _recorded_successor(self) -> Successor | None:
        return self.current.successor if self.current and self.current.log_id == self._log_id else None

    @property
    def is_closed_by_record(self) -> bool:
        """True if the log itself names a successor or another owner, or is a copy."""
        return bool(self._recorded_successor or (self.current and self._find_refusal(self.current)))

    def build_switch(self, successor: Successor) -> Ownership:
        """Return the record that says that the store has moved to `successor`."""
        record = self.identify("")
        return replace(record, owner=record.owner + LEFT_SUFFIX, successor=successor)

    @property
    def may_write(self) -> bool:
        """True if this replica may append to the log: it belongs to our owner or to no owner, or we take it over."""
        return self.refusal is None or self._is_take_over_requested

    @property
    def store_id(self) -> str:
        """Id of the store, also while its first record is still to be appended; empty if the store has no name."""
        record = self.current or self.missing_record()
        return "" if record is None else record.store_id

    def request_take_over(self, store_id: str | None) -> None:
        """Take over the store with this id as soon as possible. None withdraws the request."""
        self._requested_store_id = store_id

    def missing_record(self) -> Ownership | None:
        """Return the record that this replica must append before its first write; None if there is none."""
        if not self._is_checked or not (self._is_take_over_requested or (self.current is None and self._owner)):
            return None
        previous = "" if self.current is None else self.current.store_id
        return Ownership(self._owner, self._log_id, derive_store_id(previous, self._owner, self._log_id), previous)

    def identify(self, copy_id: str) -> Ownership:
        """Return the store as its backups name it (ADR 22). `copy_id` comes from `LogDescription`.

        A log without an owner has an id too. A copy that was not taken over has another id than its original.
        """
        record = self.current or self.missing_record() or Ownership("", "", "")
        record = replace(record, owner=record.owner.removesuffix(LEFT_SUFFIX))
        if record.log_id == self._log_id and not copy_id:
            return record
        store_id = derive_store_id(record.store_id, record.owner, self._log_id + copy_id)
        return Ownership(record.owner, self._log_id, store_id)

    @property
    def _is_take_over_requested(self) -> bool:
        """True if a take-over of the current store was requested."""
        return (
            self.refusal is not None and self.current is not None and self.current.store_id == self._requested_store_id
        )

    def _find_refusal(self, record: Ownership) -> str | None:
        if record.owner.removesuffix(LEFT_SUFFIX) != self._owner:
            problem = (
                f"the log belongs to {record.owner or 'a store without a name'}, not to {self._owner or 'this one'}"
            )
        elif record.log_id != self._log_id:
            problem = f"the log is a copy of {record.log_id}, and may lack the last writes"
        else:
            return None
        return f"{problem}; this replica writes nothing until the store {record.store_id} is taken over"

"""Detects that a log was replaced or lost records. All logs use this module.

There are two signs:

- The log's name now belongs to a log with another id.
- An acknowledged offset is not above the previous one. The next write already shows this. If a log kept its id and lost
  acknowledged records, there is no other sign.
"""

from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.errors import LogReplaced, LogTruncated, LogUnavailable, OutcomeUnknown


class Continuity:
    """Identity and last acknowledged offsets of the log that one handle uses.

    Args:
        name: the log's name, for messages.
        expected_id: the only id that is accepted. None accepts any id until the first `bind`.

    Attributes:
        generation: a number that rises whenever the log is bound, or was found to be replaced. A claim of an earlier
            generation is no longer valid, because the log may have lost it.
        acknowledged_end: position after the last record that was acknowledged to any writer since `bind`.
    """

    def __init__(self, name: str, *, expected_id: str | None) -> None:
        self._name = name
        self._expected_id = expected_id
        self._ends: dict[object, Position] = {}  # by writer: the position after its last acknowledged record
        self._problem: str | None = None  # why the log is no longer trusted; None while it is
        self.generation = 0
        self.acknowledged_end = Position(0)

    def bind(self, log_id: str) -> None:
        """Accept only this id from now on, and any offset again. Call it after the log was opened successfully.

        Raises:
            LogReplaced: another id was expected, or was bound before.
        """
        self.check_id(log_id)
        self._expected_id = log_id
        self._ends.clear()
        self.acknowledged_end = Position(0)
        self._problem = None
        self.generation += 1

    @property
    def is_bound(self) -> bool:
        """True if only one id is accepted."""
        return self._expected_id is not None

    def check_id(self, log_id: str) -> None:
        """Raise `LogReplaced` if another id is expected, or was bound."""
        if self._expected_id not in (None, log_id):
            raise LogReplaced(self._describe_replacement(log_id))

    def check_whole(self) -> None:
        """Check that the log has shown no sign of a replacement or of lost records since the last `bind`.

        Raises:
            LogTruncated: it has shown one.
        """
        if self._problem is not None:
            raise LogTruncated(self._problem)

    def check_writable(self, log_id: str | None = None) -> None:
        """Check the same as `check_whole` before a write, and also the log's current id if it is known.

        Raises:
            LogUnavailable: the log must be opened again first.
        """
        if log_id is not None and log_id != self._expected_id:
            self._distrust(self._describe_replacement(log_id))
        if self._problem is not None:
            raise LogUnavailable(f"{self._problem}; the replica writes nothing until it has opened the log again")

    def acknowledge(self, writer: object, first: Offset, *, records: int) -> None:
        """Note that `records` records of `writer` were acknowledged, the first one with the offset `first`.

        Offsets are compared for each writer separately. A writer has only one batch in flight at a time, so its
        acknowledgements arrive in log order. Acknowledgements to different writers may not.

        Raises:
            OutcomeUnknown: an earlier acknowledgement to this writer had a higher offset, so this batch went to another
                log.
        """
        end = self._ends.get(writer, Position(0))
        if first < end:
            problem = (
                f"a batch got the offset {first} although an earlier batch already had the offset {end - 1}: "
                f"{self._name} lost records, or was deleted and created again"
            )
            self._distrust(problem)
            raise OutcomeUnknown(problem)
        self._ends[writer] = self.acknowledged_end = Position(first + records)

    def _distrust(self, problem: str) -> None:
        self._problem = problem
        self.generation += 1

    def _describe_replacement(self, log_id: str) -> str:
        return (
            f"{self._name} has the id {log_id}, but {self._expected_id} was expected: it was deleted and created again"
        )

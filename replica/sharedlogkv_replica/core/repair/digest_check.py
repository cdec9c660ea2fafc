"""Compares a replica's state with the leader's digests (`core/digests.py`). A false alarm is the worst outcome.

A match always counts. A mismatch proves nothing by itself:

| case | rule |
|---|---|
| Compaction has removed a record whose successor is still to come. | A mismatch counts only on a complete map. |
| The map may be unlike the log, as after a skipped record. | While there is such a *doubt*, no mismatch counts. |
| Another program has written the header. | Only `MISMATCHES` in a row count; the leader's next header ends the row. |

These rules decide when people are warned. An audit begins earlier, with any mismatch that is the newest result. For it,
the check keeps the *marks* of `audit.MapMarks`.
"""

import enum
from collections.abc import Callable
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.digests import Digest, Sums
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.recount import PART_NAMES

MISMATCHES: Final = 3


class FoundBy(enum.Enum):
    """The check that has found a difference. The values are labels of a metric."""

    DIGEST = "digest"
    RECOUNT = "recount"


class Difference(NamedTuple):
    """A difference, and the parts of the state that have it, as words for people."""

    found_by: FoundBy
    parts: str


class DigestState(enum.Enum):
    """The result of the comparisons. The values appear in `/status`."""

    MATCHES = "matches"
    UNCHECKED = "unchecked"
    DIFFERS = "differs"


@final
class DigestCheck:
    """The results of the checks of the present map. `first_offset` is the log's accepted beginning.

    Attributes:
        matched_at: offset of the newest header whose digest has matched; None if there was none.
        mismatched_at: the same for a mismatch, also on an incomplete map.
        compared_at, compared_sums, confirmed_at, agreed_at: the marks. Unlike `matched_at`, they include a replay.
        disputed_from: offset of the first mismatch since the last match; None if there is none.
        has_doubt: returns whether the map may be unlike the log for a known reason.
        on_difference: called with each new difference.
    """

    def __init__(self, first_offset: int = 0) -> None:
        self._first_offset = first_offset
        self.matched_at: Offset | None = None
        self.mismatched_at: Offset | None = None
        self.compared_at: Offset | None = None
        self.compared_sums: Sums | None = None
        self.confirmed_at: Offset | None = None
        self.agreed_at: Offset | None = None
        self.disputed_from: Offset | None = None
        self.has_doubt: Callable[[], bool] = lambda: False
        self.on_difference: Callable[[Difference], None] = lambda _: None
        self._is_matching = False  # the last comparison was a match
        self._mismatches = 0  # in a row
        self._mismatched_parts = ""
        self._damaged_part = ""

    @property
    def difference(self) -> Difference | None:
        """The present difference. Damage lasts until the map is dropped, and a mismatch until a digest matches."""
        if self._damaged_part:
            return Difference(FoundBy.RECOUNT, self._damaged_part)
        if self._mismatches >= MISMATCHES and not self.has_doubt():
            return Difference(FoundBy.DIGEST, self._mismatched_parts)
        return None

    @property
    def state(self) -> DigestState:
        """The result for `/status`."""
        if self.difference is not None:
            return DigestState.DIFFERS
        return DigestState.MATCHES if self._is_matching and not self.has_doubt() else DigestState.UNCHECKED

    @property
    def is_damaged(self) -> bool:
        """True if a recount has found damage."""
        return bool(self._damaged_part)

    @property
    def may_donate(self) -> bool:
        """True if nothing speaks against this map. The receiver of a snapshot checks it anyway."""
        return self.matched_at is not None and not (self._mismatches or self._damaged_part or self.has_doubt())

    def compare(self, offset: Offset, digest: Digest, sums: Sums, *, log_id: str | None, is_complete: bool) -> None:
        """Compare the digest in the header at `offset` with `sums`, this replica's state before this header.

        `is_complete` is True if this state certainly had the last record of each key up to there.
        """
        if not digest.describes(log_id, offset):
            return
        self.mark(offset, digest, sums)
        if sums == digest.sums:
            self.matched_at, self._is_matching, self._mismatches = offset, True, 0
            return
        self.mismatched_at = offset
        if is_complete and not self.has_doubt():
            self._is_matching = False
            self._mismatches += 1
            self._mismatched_parts = ", ".join(
                [name for at, name in enumerate(PART_NAMES) if sums[at] != digest.sums[at]]
            )
            if self._mismatches == MISMATCHES:
                self.on_difference(Difference(FoundBy.DIGEST, self._mismatched_parts))

    def mark(self, offset: Offset, digest: Digest, sums: Sums) -> None:
        """Move the marks to a digest that describes this offset. A replay calls this for its last digest."""
        if digest.first_offset != self._first_offset:
            return
        self.compared_at, self.compared_sums = offset, sums
        if sums == digest.sums:
            self.confirmed_at, self.disputed_from = offset, None
        elif self.disputed_from is None:
            self.disputed_from = offset

    def note_agreement(self, offset: Offset | None) -> None:
        """Note that the map of another replica has written or matched the digest at `offset`."""
        if offset is not None and (self.agreed_at or 0) < offset <= (self.confirmed_at or 0):
            self.agreed_at = offset

    def forget_marks(self) -> None:
        """Note that the digests so far no longer count."""
        self.compared_at = self.confirmed_at = self.agreed_at = self.disputed_from = None
        self.compared_sums = None

    def forget_comparisons(self) -> None:
        """Note that the leader has changed, or writes no digests. The last digests may have been the wrong ones."""
        self._is_matching, self._mismatches = False, 0

    def note_damage(self, part: str) -> None:
        """Note that a recount has found this part of the state damaged."""
        if not self._damaged_part:
            self._damaged_part = part
            self.on_difference(Difference(FoundBy.RECOUNT, part))

    def clear(self) -> None:
        """Forget all results, because the map was dropped."""
        self.matched_at = self.mismatched_at = None
        self.forget_marks()
        self._damaged_part = ""
        self.forget_comparisons()

"""Collects what a replica learns about one map and the log, and reduces it to the facts of `rules.py`."""

import enum
from typing import NamedTuple

from sharedlogkv_replica.core.control_records import DamageEnd, LogDamage, LossAcceptance, RepairStage
from sharedlogkv_replica.core.records import START, Offset
from sharedlogkv_replica.core.repair.audit import Finding, MapMarks
from sharedlogkv_replica.core.repair.difference_reports import SeenReport
from sharedlogkv_replica.core.repair.digest_check import DigestCheck
from sharedlogkv_replica.core.repair.rules import Fact, Verdict, decide


class Detachment(enum.Enum):
    """The reason why a map can't take the log's next records."""

    TOPIC = "the topic is gone, or another one has its name"
    RECORDS = "the log has lost records, or deletions that the map has not read"
    MEMORY = "the map has reached the memory limit"


class Trouble(NamedTuple):
    """Everything about a map that calls for an audit. A finding answers only the trouble with which its audit began.

    Attributes:
        detachment: see `Detachment`; None while the map follows the log.
        disputed_from: see `DigestCheck`.
        is_damaged: True if a recount has found damage in memory.
    """

    detachment: Detachment | None = None
    disputed_from: Offset | None = None
    is_damaged: bool = False


class Evidence:
    """The evidence about one map. The next map gets a new object.

    Args:
        check: compares the map with the leader's digests.
        first_offset: the offset at which the log is known to begin.

    Attributes:
        detachment: see `Trouble`.
        has_lost_beginning: True if the log has lost a beginning that the map has read.
        has_missed_beginning: True if the beginning was already lost when this map's replay began.
        has_skipped_records: True if the map lacks records that were damaged, or deleted before this replica read them.
        may_lack_displaced: True if compaction may have removed records for forged ones before this replica read them.
        gapless_from, intact_from: as in `Completeness`, but never above the map's position.
        damage: the log's record of its own damage; None if none holds.
        accepted_at: offset of the last `LossAcceptance`; 0 if there is none.
        is_replay: True until a replay from the log's beginning has ended. Such a map has nothing that the log lacks.
        is_given_up: True if a person has accepted the loss of the records that only this map may have.
        finding: the result of the last audit; None if there was none.
        log_accepted_at: `accepted_at` by the last audit's scan. The log may have lost the map's `LossAcceptance`.
        has_complete_peer: see `decide`.
    """

    def __init__(self, check: DigestCheck, first_offset: int) -> None:
        self._check = check
        self._first_offset = first_offset
        self.detachment: Detachment | None = None
        self.has_lost_beginning = self.has_missed_beginning = self.has_skipped_records = self.may_lack_displaced = False
        self.gapless_from = self.intact_from = START
        self.damage: LogDamage | None = None
        self.accepted_at = self.log_accepted_at = 0
        self.is_replay = True
        self.is_given_up = False
        self.finding: Finding | None = None
        self._audited: Trouble | None = None
        self._is_damage_refuted = False  # by this replica's own audit, after the record
        self.has_complete_peer: bool | None = None

    def apply(self, offset: Offset, record: LogDamage | DamageEnd | LossAcceptance, log_id: str) -> None:
        """Apply a record of the log `log_id`."""
        if isinstance(record, DamageEnd):
            self.damage = None
        elif isinstance(record, LogDamage):
            if record == LogDamage(log_id, self._first_offset, self.accepted_at, record.is_total, record.lost_end):
                self.damage, self._is_damage_refuted = record, False
        elif record.log_id == log_id:
            self.damage, self.accepted_at, self.is_given_up = None, offset, not self.is_replay
            self._check.forget_marks()

    def note_beginning(self, *, is_lost: bool) -> None:
        """Set `has_lost_beginning`. A detached map keeps it until an audit, because an emptied log also begins at 0."""
        if is_lost:
            self.has_lost_beginning = True
        elif self.has_lost_beginning and self.detachment is None:
            # Audit again: no audit scans a log that lacks its beginning.
            self.has_lost_beginning, self._audited = False, None

    def attach(self) -> None:
        """Note that the detached map follows the log again, because the log lacks none of its changes."""
        self.detachment = self._audited = None
        if self.has_lost_end:
            self.finding = None

    # --- audits ---

    @property
    def has_lost_end(self) -> bool:
        """True if the log has gone back to before changes that this map keeps."""
        return self.finding in (Finding.EMPTIED, Finding.ROLLED_BACK)

    @property
    def trouble(self) -> Trouble:
        """The present trouble of the map."""
        return Trouble(self.detachment, self._check.disputed_from, self._check.is_damaged)

    @property
    def is_audited(self) -> bool:
        """True if `finding` answers the present trouble."""
        return self._audited == self.trouble

    @property
    def is_log_suspect(self) -> bool:
        """True if an audit of any replica has found a loss, and none of this replica has cleared the log since."""
        is_recorded = self.damage is not None and not self._is_damage_refuted
        return is_recorded or (self.finding is not None and self.finding.is_loss)

    def find_marks(self) -> MapMarks:
        """Return the marks for an audit that begins now."""
        check, is_whole = self._check, not (self._lacks_records or self._is_unconfirmed)
        return MapMarks(
            compared_at=check.compared_at,
            sums=check.compared_sums,
            confirmed_at=check.confirmed_at if is_whole else None,
            agreed_at=check.agreed_at if is_whole else None,
            accepted_at=self.accepted_at,
            is_log_suspect=self.is_log_suspect,
            is_only_end_lost=self.has_lost_end and self.damage is None,
            lost_end=self._lost_end,
        )

    def note_finding(self, finding: Finding, trouble: Trouble, marks: MapMarks) -> None:
        """Note the result of the audit that began with `trouble` and `marks`."""
        # Compaction and new leaders hide the first finding of a loss, so a later audit does not replace it.
        if not (self._is_sole_keeper and (finding.is_loss or self.is_loss_total)):
            self.finding = finding
        if finding is Finding.RETURNED:
            self.damage = None
        self._audited = trouble
        self.is_given_up |= finding is Finding.ACCEPTED
        # If the log gives a map that differs from the digests, it still contradicts them.
        is_contradicted = finding.is_loss or (finding is Finding.CONFIRMED and trouble.disputed_from is not None)
        was_suspect = marks.is_log_suspect or self._is_damage_refuted
        self._is_damage_refuted = was_suspect and not is_contradicted and not self.is_loss_total

    def find_due_record(self, log_id: str, position: int, peers: list[SeenReport]) -> LogDamage | DamageEnd | None:
        """Return the record that tells the other replicas of the last finding; None if they know it.

        `position` is the map's. `peers` has their valid reports.
        """
        if self.is_given_up or self._lost_end:
            return None
        if self.has_lost_end:
            return LogDamage(log_id, self._first_offset, self.log_accepted_at, is_total=True, lost_end=position)
        if self.finding is Finding.FORGOTTEN and self.detachment is None:
            return (
                None if self.is_loss_total else LogDamage(log_id, self._first_offset, self.accepted_at, is_total=True)
            )
        if self.finding is not None and self.finding.is_loss:
            if self.detachment is not None:  # the log may have lost an earlier record
                return LogDamage(log_id, self._first_offset, self.log_accepted_at, is_total=False)
            return None if self.damage else LogDamage(log_id, self._first_offset, self.accepted_at, is_total=False)
        is_over = self.finding is Finding.CONFIRMED and self._is_damage_refuted and self.detachment is None
        does_peer_lack = any(seen.report.stage is RepairStage.LACKS for seen in peers)
        return DamageEnd() if self.damage is not None and is_over and not does_peer_lack else None

    # --- the verdict ---

    def decide(self) -> Verdict:
        """Return the verdict about the map, whose replay must have ended."""
        check, is_audited = self._check, self.is_audited
        facts = {
            Fact.TOPIC_LOST: self.detachment is Detachment.TOPIC,
            Fact.BEGINNING_LOST: self.has_lost_beginning,
            Fact.LOG_DAMAGED: self.is_log_suspect or (self.may_lack_displaced and self._lacks_records),
            Fact.LOSS_ACCEPTED: self.is_given_up,
            Fact.DETACHED: self.detachment is not None,
            Fact.INCOMPLETE: self._lacks_records,
            Fact.OUTDATED: self._lost_end > 0,
            Fact.WRONG: check.is_damaged or self.finding is Finding.REFUTED,
            Fact.UNCONFIRMED: self._is_unconfirmed and not is_audited,
            Fact.DISPUTED: check.disputed_from is not None and not is_audited,
            Fact.WITNESS: check.difference is not None and self.finding is Finding.CONFIRMED and is_audited,
        }
        holding = [fact for fact, holds in facts.items() if holds]
        return decide(holding, can_rebuild=is_audited, has_complete_peer=self.has_complete_peer)

    @property
    def _is_unconfirmed(self) -> bool:
        """True if the last digest has differed, and none has matched since the map passed missing offsets."""
        return self._check.disputed_from is not None and (self._check.confirmed_at or 0) < self.gapless_from

    @property
    def is_loss_total(self) -> bool:
        """See `LogDamage.is_total`."""
        return self.damage is not None and self.damage.is_total

    @property
    def _lost_end(self) -> int:
        return 0 if self.damage is None or self._is_sole_keeper else self.damage.lost_end

    @property
    def _is_sole_keeper(self) -> bool:
        """True if this map has data that no map from the present log has, whatever the digests say."""
        return self.has_lost_end or self.finding is Finding.FORGOTTEN

    @property
    def _lacks_records(self) -> bool:
        if self._is_sole_keeper:
            return self.has_missed_beginning or self.has_skipped_records
        if self.has_missed_beginning or self.is_loss_total:
            return True
        if self._is_unconfirmed and (self.is_log_suspect or self.has_lost_beginning or self.finding is Finding.REFUTED):
            return True
        is_confirmed = self._check.confirmed_at is not None and self._check.confirmed_at >= self.intact_from
        return not is_confirmed and (self.has_skipped_records or self.is_log_suspect)

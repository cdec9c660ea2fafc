"""The messages of a verdict's warnings. `follow/log_monitor.py` has the message of `BeginningLost`."""

from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_replica.core.repair.audit import Finding
from sharedlogkv_replica.core.repair.digest_check import FoundBy
from sharedlogkv_replica.core.repair.rules import Fact
from sharedlogkv_replica.replication.follow.log_monitor import RESCUE_ADVICE
from sharedlogkv_replica.replication.state.applied_state import AppliedState

_KEEPS: Final = f"this replica may have the last copy; do not restart it, and {RESCUE_ADVICE}"
_LACKS: Final = f"this replica lacks some data; do not restart older replicas, and {RESCUE_ADVICE}"
_ACCEPTS: Final = "to give the data up without the operator, send `POST /loss/accept` to the admin port as an admin"


def describe_warnings(state: AppliedState, *, has_given_up: bool) -> dict[Reason, str]:
    """Return the messages by reason, the gravest first. For `has_given_up` see `Turns`."""
    reasons, warnings = state.verdict.warnings, {}
    advice = _LACKS if state.lacks_records else _KEEPS
    if Reason.TOPIC_LOST in reasons:
        warnings[Reason.TOPIC_LOST] = f"{state.detached_by}; {advice}"
    if Reason.BEGINNING_LOST in reasons and not state.follows_log:
        warnings[Reason.BEGINNING_LOST] = "after a further loss, it answers only eventual reads"
    if Reason.LOG_DAMAGED in reasons:
        warnings[Reason.LOG_DAMAGED] = f"{_describe_damage(state)}; {advice}; {_ACCEPTS}"
    if Reason.MAP_DIFFERS in reasons or state.digest_check.difference is not None:  # also before the audit has ended
        warnings[Reason.MAP_DIFFERS] = (
            f"{_describe_difference(state)}; {_describe_remedy(state, has_given_up=has_given_up)}"
        )
    return warnings


def _describe_damage(state: AppliedState) -> str:
    if state.evidence.finding is Finding.EMPTIED:
        return "the log has lost all its records"
    if state.evidence.finding is Finding.ROLLED_BACK:
        changes = max(1, state.lost.audited.changes)
        return f"the log has lost its end (lost changes: at least {changes}); a disk may be old"
    if state.evidence.may_lack_displaced:
        return "compaction may have replaced real records with forged ones, and no digest confirms the map"
    return "a replica has found that the log lacks records, so a broker has probably lost a segment or a disk"


def _describe_difference(state: AppliedState) -> str:
    difference = state.digest_check.difference
    if difference is None:
        return "this replica's map differs from the log"
    if difference.found_by is FoundBy.RECOUNT:
        return f"the {difference.parts} in this replica's memory are damaged"
    return f"this replica's {difference.parts} differ from the leader's"


def _describe_remedy(state: AppliedState, *, has_given_up: bool) -> str:
    verdict = state.verdict
    if verdict.is_last_copy:
        return "it keeps its map, because the log may lack some keys"
    if not state.evidence.is_audited:
        return "it checks whether the log can rebuild its map; do not restart it yet"
    if Fact.WRONG not in verdict.facts:
        return "it has just read the log, so the leader is probably wrong; if this stays, report a bug"
    if not state.checks.has_peers:
        return "restart it"
    if has_given_up:
        return "this has happened several times, so it no longer reads the log again; move it to another machine"
    return "it reads the log again in its turn, while another replica leads; restart it if it is the only one"

"""Judges the old and the new replicas of a move.

| the old replicas | the copy comes from | the switch is | accepted only with `allowDataLoss` |
|---|---|---|---|
| have a leader | the leader | a fenced record | an incomplete map |
| are Leaderless, and reach Kafka | the best one | a record | also a silent pod |
| have lost the topic | the best one | a write of the status | the same |
| have had no leader or no Kafka for a minute | the best one | a write of the status | also a last leader that is gone |
"""

from typing import Final, NamedTuple

from sharedlogkv.api.names import Feature
from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.errors import MoveBlocked
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.core.model.starts import REPLAYING
from sharedlogkv_operator.core.topic.rescue import format_rescue_command

OUTAGE_SECONDS: Final = 60
"""After this time without a leader or without Kafka, the old topic counts as gone."""

_STARTING: Final = ("Starting", REPLAYING)


class Source(NamedTuple):
    """The replica that is copied. It appends the record of the switch if `is_recorded`, as a leader if `is_fenced`."""

    pod: str
    is_recorded: bool = False
    is_fenced: bool = False


def choose_source(resource: Resource, old: Replicas, *, is_explicit: bool, no_leader_seconds: float) -> Source | None:
    """Return the source; None while the replicas may still elect a leader, or reach their log again.

    Raises:
        MoveBlocked: there is no source, or the move might lose data.
    """
    if earlier := [pod for pod, status in old.statuses.items() if Feature.MOVE not in status.features]:
        command = format_rescue_command(resource.identity)
        raise MoveBlocked(f"{min(earlier)} is of an earlier release; upgrade the store, or run: {command}")
    if (best := find_best_copy(old)) is None:
        raise MoveBlocked("no replica with the data answers")
    writer = find_writer(old)
    if writer is not None and old.maps[writer].complete >= old.maps[best].complete:
        source = Source(writer, is_recorded=True, is_fenced=old.write_mode is WriteMode.LEADER)
    elif old.maps[best].detached or max(old.log_unavailable_seconds, no_leader_seconds) >= OUTAGE_SECONDS:
        source = Source(best)
    else:
        return None
    risks = _list_risks(old, source, is_explicit=is_explicit)
    if risks and not is_explicit:
        raise MoveBlocked(risks[0])
    if risks and not resource.spec.topic.allow_data_loss:
        raise MoveBlocked(f"{risks[0]}; to move nevertheless, set topic.allowDataLoss to true")
    return source


def _list_risks(old: Replicas, source: Source, *, is_explicit: bool) -> list[str]:
    status, state = old.statuses[source.pod], old.maps[source.pod]
    risks = [] if state.complete else ["no complete copy is left, so keys may be missing or wrong"]
    if source.is_fenced:
        return risks
    risks += [f"{pod} does not answer, and may have later writes" for pod in old.silent_pods]
    if not is_explicit:
        risks += [f"{pod} is not complete" for pod in old.statuses if pod not in old.maps or not old.maps[pod].complete]
    # A lost topic can't return these writes, so an explicit rescue goes on.
    may_return = old.write_mode is WriteMode.LEADER and not state.detached
    if (may_return or not is_explicit) and status.last_leader not in old.maps:
        risks.append("the last leader is not among the pods, so the last writes may be missing")
    return risks


def have_stopped(old: Replicas, source: Source) -> bool:
    """Return True if the source has stopped its writes. Without a leader's fence, all others must have stopped too."""
    pods = [source.pod] if source.is_fenced else {source.pod, *old.maps}
    return all(pod in old.statuses and old.statuses[pod].writes == "Stopped" for pod in pods)


def find_best_copy(old: Replicas, *, has_left: bool = False) -> str | None:
    """Return the pod with the best map; None if there is none. With `has_left`, it must know of the switch."""

    def rank(pod: str) -> tuple[bool, int, int]:
        status = old.statuses[pod]
        return old.maps[pod].complete, status.store.revision or 0, status.log.position

    whole = [pod for pod in old.maps if not ((restore := old.statuses[pod].restore) and restore.is_pending)]
    return max((pod for pod in whole if old.statuses[pod].successor or not has_left), key=rank, default=None)


def find_writer(replicas: Replicas) -> str | None:
    """Return a pod that can append to the log, and knows all writes or can learn them: the leader, if there is one."""
    for pod, state in replicas.maps.items():
        status = replicas.statuses[pod]
        if status.is_writer and not (state.detached or status.log.unavailable_seconds):
            return pod
    return None


def is_switch_ruled_out(old: Replicas) -> bool:
    """Return True if no record of a switch can appear any more. The replicas were told to resume their writes."""
    if (writer := find_writer(old)) is not None:
        return old.statuses[writer].writes == "Accepted" and old.successor is None
    return bool(old.maps) and all(state.detached for state in old.maps.values())


def find_prepared_leader(resource: Resource, new: Replicas) -> str | None:
    """Return the leader of the new replicas; None while they start. Pods that can't start are not waited for.

    Raises:
        MoveBlocked: there is no leader, and there will be none until a person acts.
    """
    leader = find_writer(new)
    failing = {pod.name: pod.trouble for pod in new.pods if pod.trouble}
    failing |= {pod: f"{why}: {text}" for pod, (why, text) in new.unready.items() if why not in _STARTING}
    is_starting = any(pod.name not in failing and pod.name not in new.maps for pod in new.pods)
    is_starting = is_starting or (len(new.pods) < new.wanted and not new.deployment.failure)
    if leader is not None:
        return None if is_starting and not new.deployment.is_overdue else leader
    if new.leadership is not None and new.leadership.refusal:
        raise MoveBlocked(f"no new replica can lead: {new.leadership.refusal}")
    if all(pod.is_unschedulable for pod in new.pods) and (cause := new.deployment.failure or _first(failing)):
        raise MoveBlocked(f"no new pod can start: {cause}. {advise_rescue_in_place(resource)}")
    if (failing and not new.maps) or new.deployment.is_overdue:
        cause = _first(failing) or "see their events and logs"
        if Reason.TOPIC_NOT_ENCRYPTED in cause or Reason.TOPIC_ENCRYPTED in cause:
            cause += ". A topic keeps its first encryption, so name another one in topic.name, or revert the commit"
        raise MoveBlocked(f"the new pods do not start: {cause}")
    return None


def advise_rescue_in_place(resource: Resource) -> str:
    """Return the sentence with the command for a namespace that is full."""
    return f"If there is no room for more pods, run: {format_rescue_command(resource.identity)} --in-place"


def is_open(new: Replicas) -> bool:
    """Return True if the new replicas serve clients."""
    return any(status.restore is not None and status.restore.state == "Finished" for status in new.statuses.values())


def _first(problems: dict[str, str]) -> str:
    return next(iter(problems.values()), "")

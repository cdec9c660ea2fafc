"""Decides whether a store can be rescued, from which copy, and into which topic."""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from sharedlogkv.api.names import Feature
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.rescue import RescueRequest, name_next_topic
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.rescue import RescueArguments
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.encryption import STAYS_PLAIN, EncryptionChange
from sharedlogkv.cli.plugin.rescue.observation import BACKUP_ADVICE, Observation, ReplicaCopy, describe_unverified_file
from sharedlogkv.cli.plugin.rescue.patches import apply_patch, build_patch
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content


class RescueFile(NamedTuple):
    """The absolute path of the file, and its first line if it exists.

    `secret` names the Secret for the file's key. It is empty if the file may be plain.
    """

    path: str
    header: Header | None = None
    secret: str = ""


class Destination(NamedTuple):
    """A topic in a Kafka."""

    servers: str
    topic: str


@dataclass(frozen=True, slots=True)
class RescuePlan:
    """The remaining steps of a rescue.

    Attributes:
        request: the annotation.
        file: the file. Its path is empty for a move that no command has begun.
        source: the replica to save, or the first line of the file if it has the data already. None if the command
            only follows a move.
        destination: the new topic.
        is_in_place: False for a move by the operator.
        switches: False if the switch is requested already, so that only the restore or the wait is left.
        patch: `request.changes`, and those that last only until the end of the move.
        risks: the reasons why data may be lost.
        encryption: the effect of the switch on the encryption.
    """

    request: RescueRequest
    file: RescueFile
    source: ReplicaCopy | Header | None
    destination: Destination
    is_in_place: bool = False
    switches: bool = False
    patch: Manifest = field(default_factory=dict)
    risks: Sequence[str] = ()
    encryption: EncryptionChange = STAYS_PLAIN


def plan_following(progress: Progress, arguments: RescueArguments) -> RescuePlan | None:
    """Return the plan to follow a running move; None if there is none, or if the options ask for another one."""
    move, spec = progress.move, progress.get("spec")
    if move is None:
        return None
    wanted = apply_patch(spec, arguments.changes)
    if progress.is_switching and wanted != spec:
        raise refuse(f"the store is switching to the topic {move.topic}; first follow that, without options")
    if not progress.is_switching and not (progress.is_move_wanted and _allow_data_loss(wanted, arguments) == spec):
        return None
    request = progress.request or RescueRequest(move.from_topic_id)
    file = RescueFile(request.file, secret=request.file_secret)
    return RescuePlan(request, file, None, Destination(move.bootstrap_servers, move.topic))


def needs_rescue(progress: Progress, seen: Observation, changes: Manifest, encryption: EncryptionChange) -> bool:
    """Return False for a healthy store with the wanted place and encryption. So a finished rescue can be repeated.

    Raises:
        CommandFailed: the store can't be rescued.
    """
    if not progress.topic.get("id"):
        raise refuse("the store has never had a topic, so it has no data to rescue")
    spec, bound = _find_start(progress, seen)
    if spec.get("writeMode", "").lower() == "readonly":
        raise refuse(f"another program fills the topic of a ReadOnly store, so it must refill it; {BACKUP_ADVICE}")
    if old := seen.list_pods_lacking(Feature.RESCUE):
        raise refuse(f"{old[0]} is of an earlier release, which can't stop its writes; {BACKUP_ADVICE}")
    is_healthy = any(each.follows_log for each in seen.copies) and not _has_loss(progress, seen)
    wants_move = apply_patch(spec, changes) != spec or _locate(spec) != bound or encryption.needs_new_topic
    if progress.request or progress.has_switched or not is_healthy or wants_move:
        return True
    if seen.list_pods_without(writes="Accepted"):
        raise refuse("the store reports no loss, but its writes are stopped; resume them with --cancel")
    return False


def build_plan(
    progress: Progress,
    seen: Observation,
    arguments: RescueArguments,
    file: RescueFile,
    encryption: EncryptionChange,
    *,
    is_in_place: bool,
) -> RescuePlan:
    """Return the plan for a store that `needs_rescue`. Without changes, an interrupted rescue keeps its own.

    Raises:
        CommandFailed: there is no plan.
    """
    earlier, (spec, bound) = progress.request or RescueRequest(""), _find_start(progress, seen)
    changes = arguments.changes or ({} if progress.has_switched else earlier.changes)
    wanted, source = apply_patch(spec, changes), seen.choose_source(file.header)
    if isinstance(source, Header):
        if not is_in_place:
            raise refuse(f"{file.path} has more data than the replicas; to restore it, add --in-place")
        if file.secret and not source.is_encrypted:
            raise refuse(f"{file.path} is plain; finish this rescue without spec.encryption, and add that afterwards")
    is_topic_unfit = _is_topic_gone(progress) or encryption.encrypts or encryption.lost
    if progress.has_switched and _locate(wanted) == bound and not is_topic_unfit:
        if wanted != spec:
            raise refuse("the store has its new topic; change its spec with kubectl, and repeat without --patch")
        return RescuePlan(_add_remains(earlier, progress, bound, STAYS_PLAIN), file, source, bound, is_in_place=True)
    if not changes and _locate(spec) == bound and _is_topic_gone(progress) and any(c.follows_log for c in seen.copies):
        raise refuse("the replicas read a topic that the operator can't find; check kafka.bootstrapServers")
    # Only the operator knows whether a topic that has replaced the bound one is empty. In place, the user must say so.
    is_replaced = progress.find_condition("TopicReady").get("reason") == Reason.TOPIC_REPLACED
    may_be_used = is_in_place and is_replaced and "name" not in changes.get("topic", {})
    if _locate(wanted) == bound and (may_be_used or not _is_topic_gone(progress)):
        wanted = _rename(wanted, changes, has_reason=_has_loss(progress, seen) or encryption.needs_new_topic)
    if not is_in_place:
        wanted = apply_patch(wanted, {"topic": {"moveFrom": progress.topic["id"]}})
    elif wanted.get("writeMode", "Leader").lower() != "leader":
        wanted["writeMode"] = "Leader"
    own, risks = _name_topic(progress), seen.list_risks(source)
    patch = build_patch(own, wanted if is_in_place else _allow_data_loss(wanted, arguments))
    request = RescueRequest(
        progress.topic["id"],
        run=secrets.token_hex(8) if is_in_place else "",
        file=file.path,
        changes=build_patch(own, wanted),
        undo=build_patch(apply_patch(progress.own_spec, patch), progress.own_spec),
        key=encryption.key,
        file_secret=file.secret,
    )
    if file.header and progress.has_verified(file.header) and source.revision <= file.header.revision:
        request = replace(request, content=describe_content(file.header))  # the file stays verified
    elif isinstance(source, Header):
        risks.append(describe_unverified_file(file.path))
    request = _add_remains(request, progress, bound, encryption)
    return RescuePlan(request, file, source, _locate(wanted), is_in_place, True, patch, risks, encryption)


def refuse(message: str) -> CommandFailed:
    """Return the error for a state that does not allow the command."""
    return CommandFailed(message, ExitStatus.CONDITION_FAILED)


def _name_topic(progress: Progress) -> Manifest:
    """Return the user's spec, with the default of `topic.name` filled in."""
    default = "{namespace}.{name}".format_map(progress.get("metadata"))
    return apply_patch({"topic": {"name": default}}, progress.own_spec)


def _find_start(progress: Progress, seen: Observation) -> tuple[Manifest, Destination]:
    """Return the spec to which the options apply, and the bound place.

    Only with `moveFrom` does the spec name a wanted place. Otherwise another name in it is outdated.
    """
    spec, name = _name_topic(progress), progress.topic["name"]
    if spec["topic"].get("moveFrom") == progress.topic["id"]:
        return spec, Destination(seen.servers or _locate(spec).servers, name)
    return apply_patch(spec, {"topic": {"name": name}}), Destination(_locate(spec).servers, name)


def _rename(spec: Manifest, changes: Manifest, *, has_reason: bool) -> Manifest:
    topic = spec["topic"]["name"]
    if "name" in changes.get("topic", {}):
        raise refuse(f"a topic {topic} exists, and a rescue deletes none; name another one with --topic")
    if not has_reason:
        advice = "to move the store, name its new place with --topic or --bootstrap-servers"
        raise refuse(f"the topic {topic} is not known to have lost data, and an outage needs no rescue; {advice}")
    return apply_patch(spec, {"topic": {"name": name_next_topic(topic)}})


def _allow_data_loss(spec: Manifest, arguments: RescueArguments) -> Manifest:
    return apply_patch(spec, {"topic": {"allowDataLoss": True}}) if arguments.allow_data_loss else spec


def _add_remains(
    request: RescueRequest, progress: Progress, bound: Destination, change: EncryptionChange
) -> RescueRequest:
    """Add the work that is left to the user. After a switch, only the annotation knows the former topic."""
    topics = {f"{bound.topic} at {bound.servers}"} if change.encrypts and not _is_topic_gone(progress) else set()
    keys = set(change.retired)
    if (earlier := progress.request) and (progress.has_switched or progress.awaits_data):
        topics.update(earlier.plain_topics)
        keys.update(earlier.retired_keys)
    keys.discard(progress.wanted_key)
    return replace(request, plain_topics=tuple(sorted(topics)), retired_keys=tuple(sorted(keys)))


def _has_loss(progress: Progress, seen: Observation) -> bool:
    is_recorded = progress.topic.get("lastCopy") or progress.topic.get("beginningLost") or _is_topic_gone(progress)
    return bool(is_recorded) or any(each.is_last_copy or not each.is_complete for each in seen.copies)


def _is_topic_gone(progress: Progress) -> bool:
    """Return True if the bound topic's name is free, or another topic has it. The operator checks that one is empty."""
    return progress.find_condition("TopicReady").get("reason") in (Reason.TOPIC_LOST, Reason.TOPIC_REPLACED)


def _locate(spec: Manifest) -> Destination:
    servers, topic = spec["kafka"].get("bootstrapServers"), spec["topic"].get("name")
    if not servers or not topic:
        raise CommandFailed("--patch must not remove kafka.bootstrapServers or topic.name", ExitStatus.USAGE)
    return Destination(servers, topic)

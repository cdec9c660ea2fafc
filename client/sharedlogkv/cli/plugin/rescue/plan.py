"""Decides whether a store can be rescued, from which copy, and into which topic."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from sharedlogkv.api.names import Feature
from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.encryption import STAYS_PLAIN, EncryptionChange
from sharedlogkv.cli.plugin.rescue.observation import Observation, ReplicaCopy, describe_unverified_file
from sharedlogkv.cli.plugin.rescue.patches import apply_patch, build_patch
from sharedlogkv.cli.plugin.rescue.progress import Progress, describe_content

_TOPIC_CHARACTERS: Final = 249
_BACKUP_ADVICE: Final = "`kubectl slkv backup NAME FILE --consistency eventual` saves the data for a new store"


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
        file: the file.
        source: the replica to save, or the first line of the file if it has the data already.
        destination: the new topic.
        switches: False if only the restore is left.
        changes: the patch of the spec.
        undo: the patch that takes it back.
        risks: the reasons why data may be lost.
        encryption: the effect of the switch on the encryption.
        plain_topics: `TOPIC at SERVERS` of the topics that keep plain data of a store that is encrypted afterwards.
        retired_keys: `SECRET/NAME` of the keys that the store does not need afterwards.
        lacks_recipients: True if the store is encrypted afterwards, and its scheduled backups have no recipients.
    """

    file: RescueFile
    source: ReplicaCopy | Header
    destination: Destination
    switches: bool
    changes: Manifest = field(default_factory=dict)
    undo: Manifest = field(default_factory=dict)
    risks: Sequence[str] = ()
    encryption: EncryptionChange = STAYS_PLAIN
    plain_topics: tuple[str, ...] = ()
    retired_keys: tuple[str, ...] = ()
    lacks_recipients: bool = False


def needs_rescue(progress: Progress, seen: Observation, changes: Manifest, encryption: EncryptionChange) -> bool:
    """Return False for a healthy store with the wanted place and encryption. So a finished rescue can be repeated.

    Raises:
        CommandFailed: the store can't be rescued.
    """
    if not progress.topic.get("id"):
        raise _refuse("the store has never had a topic, so it has no data to rescue")
    spec = progress.bound_spec
    if spec.get("writeMode", "").lower() == "readonly":
        raise _refuse(f"another program fills the topic of a ReadOnly store, so it must refill it; {_BACKUP_ADVICE}")
    if old := [pod for pod, status in seen.statuses.items() if Feature.RESCUE not in status.features]:
        raise _refuse(f"{min(old)} is of an earlier release, which can't stop its writes; {_BACKUP_ADVICE}")
    is_healthy = any(each.follows_log for each in seen.copies) and not _has_loss(progress, seen)
    wants_move = apply_patch(spec, changes) != spec or encryption.needs_new_topic
    if progress.request or progress.has_switched or not is_healthy or wants_move:
        return True
    if seen.list_pods_without(writes="Accepted"):
        raise _refuse("the store reports no loss, but its writes are stopped; resume them with --cancel")
    return False


def build_plan(
    progress: Progress, seen: Observation, changes: Manifest, file: RescueFile, encryption: EncryptionChange
) -> RescuePlan:
    """Return the plan for a store that `needs_rescue`. Without `changes`, an interrupted rescue keeps its own.

    Raises:
        CommandFailed: there is no plan.
    """
    request, spec = progress.request, progress.bound_spec
    if request is not None and request.is_cancelling:
        raise _refuse("a cancellation has not finished; repeat it with --cancel first")
    _check_file(progress, file)
    is_topic_unfit = _is_topic_gone(progress) or encryption.encrypts or bool(encryption.lost)
    if progress.has_switched and _locate(apply_patch(spec, changes)) == _locate(spec) and not is_topic_unfit:
        assert file.header is not None
        if apply_patch(spec, changes) != spec:
            raise _refuse("the store has its new topic; change its spec with kubectl, and repeat without --patch")
        plan = RescuePlan(file, file.header, _locate(spec), switches=False, changes=request.changes if request else {})
        return _add_remains(plan, progress)
    source = seen.choose_source(file.header)
    if not changes and request is not None and not progress.has_switched:
        changes = request.changes
    if not changes and _is_topic_gone(progress) and any(each.follows_log for each in seen.copies):
        raise _refuse("the replicas read a topic that the operator can't find; check kafka.bootstrapServers")
    wanted = _choose_spec(progress, changes, needs_new_topic=_has_loss(progress, seen) or encryption.needs_new_topic)
    risks = seen.list_risks(source)
    if isinstance(source, Header) and not progress.has_verified(source):
        risks.append(describe_unverified_file(file.path))
    plan = RescuePlan(
        file,
        source,
        _locate(wanted),
        switches=True,
        changes=build_patch(spec, wanted),
        undo=build_patch(wanted, spec),
        risks=risks,
        encryption=encryption,
    )
    return _add_remains(plan, progress)


def require_saved_content(progress: Progress, saved: Header) -> None:
    """Raise `CommandFailed` if another command has switched the store, with other data than `saved`."""
    request = progress.request
    if request is not None and request.content != describe_content(saved):
        raise _refuse(f"another command has taken this rescue over, with the file {request.file}")


def require_restored(path: str, saved: Header, *, backup_revision: int) -> None:
    """Raise `CommandFailed` unless the store's finished restore is the restore of `saved`."""
    if backup_revision != saved.revision:
        problem = f"the store has finished another restore, and lacks the data of {path}"
        raise _refuse(f"{problem}; keep this file, and restore it with `kubectl slkv restore`")


def _add_remains(plan: RescuePlan, progress: Progress) -> RescuePlan:
    """Add the work that is left to the user. After a switch, only the annotation knows the former topic."""
    bound = _locate(progress.bound_spec)  # the new topic may have the same name in another Kafka
    topics = (
        {f"{bound.topic} at {bound.servers}"} if plan.encryption.encrypts and not _is_topic_gone(progress) else set()
    )
    keys, request = set(plan.encryption.retired), progress.request
    if request is not None and (progress.has_switched or progress.awaits_data):
        topics.update(request.plain_topics)
        keys.update(request.retired_keys)
    return replace(
        plan,
        plain_topics=tuple(sorted(topics)),
        retired_keys=tuple(sorted(keys - {progress.wanted_key})),
        lacks_recipients=bool(progress.wanted_key) and "backup" in progress.bound_spec and not progress.recipients,
    )


def _check_file(progress: Progress, file: RescueFile) -> None:
    """Refuse a file that is not of this rescue. After the switch, the file must exist."""
    request, header = progress.request, file.header
    if header is None:
        if progress.has_switched:
            where = f", which was saved as {request.file}" if request else ""
            raise _refuse(
                f"the old pods are replaced, and the data is in the rescue's file{where}; name it with --file"
            )
        return
    metadata = progress.manifest["metadata"]
    is_own = header.store_name.split("/")[-2:] == [metadata["namespace"], metadata["name"]]
    if request is None:
        is_own = is_own and progress.has_switched
    else:
        is_unrecorded = is_own and request.file == file.path and not progress.has_switched
        is_own = is_unrecorded or request.content == describe_content(header)
    if not is_own:
        wanted = f"the one of {request.content}" if request and progress.has_switched else "a new one"
        raise _refuse(f"{file.path} exists, and is not the file of this rescue; name {wanted} with --file")


def _choose_spec(progress: Progress, changes: Manifest, *, needs_new_topic: bool) -> Manifest:
    spec = progress.bound_spec
    wanted = apply_patch(spec, changes)
    if spec.get("writeMode", "Leader").lower() != "leader":
        wanted["writeMode"] = "Leader"
    if _locate(wanted) != _locate(spec) or _is_topic_gone(progress):
        return wanted
    topic = spec["topic"]["name"]
    if "name" in changes.get("topic", {}):
        raise _refuse(f"a topic {topic} exists, and a rescue deletes none; name another one with --topic")
    if not needs_new_topic:
        advice = "to move the store, name its new place with --topic or --bootstrap-servers"
        raise _refuse(f"the topic {topic} is not known to have lost data, and an outage needs no rescue; {advice}")
    return apply_patch(wanted, {"topic": {"name": _name_next_topic(topic)}})


def _name_next_topic(topic: str) -> str:
    """Return a name with the same prefix, so that ACLs and the operator's rules for tenants still fit."""
    earlier = re.fullmatch(r"(.+)-rescued-([0-9]+)", topic)
    stem, suffix = (earlier[1], f"-rescued-{int(earlier[2]) + 1}") if earlier else (topic, "-rescued-1")
    return stem[: _TOPIC_CHARACTERS - len(suffix)] + suffix


def _has_loss(progress: Progress, seen: Observation) -> bool:
    is_recorded = progress.topic.get("lastCopy") or progress.topic.get("beginningLost") or _is_topic_gone(progress)
    return bool(is_recorded) or any(each.is_last_copy or not each.is_complete for each in seen.copies)


def _is_topic_gone(progress: Progress) -> bool:
    return progress.find_condition("TopicReady").get("reason") == Reason.TOPIC_LOST


def _locate(spec: Manifest) -> Destination:
    servers, topic = spec["kafka"].get("bootstrapServers"), spec["topic"].get("name")
    if not servers or not topic:
        raise CommandFailed("--patch must not remove kafka.bootstrapServers or topic.name", ExitStatus.USAGE)
    return Destination(servers, topic)


def _refuse(message: str) -> CommandFailed:
    return CommandFailed(message, ExitStatus.CONDITION_FAILED)

"""Decides the encryption that new pods get, and finds the pods with the only copy of a key (ADR 52).

A topic gets the spec's encryption when it is bound. After that, the spec takes effect only as far as it is safe:

| the spec or the Secret has | new pods get | reason |
|---|---|---|
| another key | this key, once all replicas have loaded it | EncryptionKeyPending |
| another Secret | this Secret, if it has all needed keys | EncryptionKeyMissing |
| no entry for `key` | the former key | EncryptionKeyMissing |
| lost a needed key | nothing: pods that have loaded the key are held | EncryptionKeyMissing |
| gained or lost `encryption` | the former settings | NewTopicNeeded |

The operator reads no record, so only replicas can tell that an adopted topic does not fit the spec. They then write
nothing. Their report never turns encryption off while the spec asks for it: any writer of the topic could cause it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.rescue import name_next_topic
from sharedlogkv.api.status import KeyRef
from sharedlogkv.inputs.topic_keys import derive_key_id, parse_key
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.encryption import EncryptionSpec, EncryptionStatus
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.resource import Resource, WriteMode
from sharedlogkv_operator.core.topic.rescue import format_rescue_command

_PRUNED: Final = "an older CRD has removed spec.encryption, so the topic would get plain data; upgrade the CRD"
_UPGRADE: Final = "remove spec.image, or set it to the operator's version"
_REFUSALS: Final = (Reason.ENCRYPTION_KEY_MISSING.value, Reason.TOPIC_NOT_ENCRYPTED.value)


@dataclass(frozen=True, slots=True)
class KeySecret:
    """A Secret with keys, without their bytes.

    Attributes:
        name: name of the Secret.
        ids: the id of each valid key, by entry.
        errors: the reason why each other entry is no key.
        problem: set if the Secret was not read, as the end of a sentence about it.
    """

    name: str
    ids: Mapping[str, str] = field(default_factory=dict)
    errors: Mapping[str, str] = field(default_factory=dict)
    problem: str = ""

    def find_missing(self, keys: Iterable[KeyRef]) -> list[KeyRef]:
        """Return the keys that no entry has."""
        return [key for key in keys if key.id not in self.ids.values()]

    def find_problem(self, entry: str, needed: Iterable[KeyRef] = ()) -> str | None:
        """Return the reason why a replica can't start with this Secret and this entry as its key, with the remedy."""
        if missing := self.find_missing(needed):
            causes = "; ".join(dict.fromkeys(self._describe(key.name) for key in missing))
            return f"{causes}. The topic needs the key {', '.join(map(str, missing))}: put it into this Secret"
        return None if entry in self.ids else f"{self._describe(entry)}. Correct the Secret or spec.encryption"

    def _describe(self, entry: str) -> str:
        if entry in self.ids:
            return f"the entry {entry} of the Secret {self.name} has another key"
        if entry in self.errors:
            return f"the entry {entry} of the Secret {self.name} is no key: {self.errors[entry]}"
        return f"the Secret {self.name} {self.problem or f'has no entry {entry}'}"


@dataclass(frozen=True, slots=True)
class EncryptionDecision:
    """The result for one store.

    Attributes:
        encryption: the settings for new pods; None for a plain topic.
        finding: set if the store does not follow `spec.encryption`, or lacks a key.
        key_holders: the pods that may have a needed key that new pods would lack.
    """

    encryption: EncryptionStatus | None
    finding: Finding | None = None
    key_holders: frozenset[str] = frozenset()


def parse_key_secret(name: str, entries: Mapping[str, bytes]) -> KeySecret:
    """Return the ids of the keys in a Secret's entries."""
    ids, errors = {}, {}
    for entry, content in sorted(entries.items()):
        try:
            ids[entry] = derive_key_id(parse_key(content))
        except ValueError as error:
            errors[entry] = str(error)
    return KeySecret(name, ids, errors)


def reset_encryption(resource: Resource) -> Resource:
    """Return the resource with the spec's encryption in force, for a newly bound topic."""
    return take_encryption(resource, resource.spec.encryption)


def take_encryption(resource: Resource, settings: EncryptionSpec | None) -> Resource:
    """Return the resource with these settings in force, for a newly bound topic."""
    return replace(resource, encryption=_to_status(settings))


def recover_encryption(resource: Resource, replicas: Replicas | None) -> Resource:
    """Return the resource with the encryption of its topic, if the status lacks it.

    A restore of the resource or an older CRD removes it from the status. An older operator removes it from the
    Deployment too.
    """
    if resource.encryption is not None or resource.binding is None:
        return resource
    if replicas is None or replicas.template_topic_id != resource.binding.id:
        return reset_encryption(resource) if resource.binding.store_id is None else resource
    if replicas.template_encryption is not None:
        return replace(resource, encryption=_to_status(replicas.template_encryption))
    for pod in replicas.pods:
        if pod.encryption is not None and pod.name in replicas.keys and replicas.keys[pod.name].needed_keys:
            return replace(resource, encryption=_to_status(pod.encryption))
    return reset_encryption(resource) if _is_reported(Reason.TOPIC_ENCRYPTED, replicas) else resource


def find_start_obstacle(resource: Resource, replicas: Replicas | None) -> Finding | None:
    """Return the reason why the first pods of a topic must not start; None if they may, or are not the first."""
    has_pods = replicas and resource.binding and replicas.template_topic_id == resource.binding.id
    return Finding(Reason.SPEC_INVALID, _PRUNED) if _is_pruned(resource) and not has_pods else None


def find_key_obstacle(resource: Resource, replicas: Replicas | None, secrets: Mapping[str, KeySecret]) -> str | None:
    """Return the reason why a rescue can't give its new topic the spec's encryption; None if it can."""
    if (wanted := resource.spec.encryption) is None:
        return _PRUNED if _is_pruned(resource) else None
    if replicas is not None and replicas.lacks_encryption:
        return f"the replicas' image is too old for spec.encryption. Take the change back, and {_UPGRADE}"
    return secrets[wanted.secret_name].find_problem(wanted.key)


def decide_encryption(
    resource: Resource, replicas: Replicas | None, secrets: Mapping[str, KeySecret], *, default_image: str
) -> EncryptionDecision:
    """Return the decision for a bound store. `secrets` has all of `resource.encryption_secret_names`."""
    current = resource.encryption
    if current is not None:
        current = structs.replace(current, needed_keys=_merge_needed_keys(current.needed_keys, replicas))
    if current is None or _is_withdrawn(resource, current, replicas):
        return EncryptionDecision(None, _describe_plain_store(resource, replicas))
    wanted, keys = resource.spec.encryption or current, _collect_keys(resource, current, replicas)
    problem = secrets[wanted.secret_name].find_problem(wanted.key, keys.required)
    chosen = _choose_settings(current, wanted, secrets, keys)
    secret = secrets[chosen.secret_name]
    if loss := secret.find_problem(chosen.key, keys.required):
        message = loss if problem is None or secret.name == wanted.secret_name else f"{problem}. Also: {loss}"
        holders = keys.find_holders(secret.find_missing(keys.required))
        return EncryptionDecision(chosen, Finding(Reason.ENCRYPTION_KEY_MISSING, message), holders)
    kept = f"New records still use the key {chosen.key} of the Secret {secret.name}"
    if problem is not None:
        return EncryptionDecision(chosen, Finding(Reason.ENCRYPTION_KEY_MISSING, f"{problem}. {kept}"))
    if (chosen.secret_name, chosen.key) != (wanted.secret_name, wanted.key):
        pods = ", ".join(keys.list_pods_without(secrets[wanted.secret_name].ids[wanted.key]))
        message = f"waiting for the key {wanted.key} in {pods}. {kept}"
        return EncryptionDecision(chosen, Finding(Reason.ENCRYPTION_KEY_PENDING, message))
    finding = _describe_old_image(resource, replicas, default_image) or _describe_encrypted_store(resource, replicas)
    return EncryptionDecision(chosen, finding)


@dataclass(frozen=True, slots=True)
class _KeysInUse:
    """The keys of a topic and of its running pods.

    Attributes:
        required: the topic's keys, then the keys that ready replicas may announce at any moment.
        loaded: the ids by pod; None for a pod that does not answer.
        readers: the pods that a record with an unknown key would stop.
    """

    required: Sequence[KeyRef]
    loaded: Mapping[str, set[str] | None] = field(default_factory=dict)
    readers: Sequence[str] = ()

    def list_pods_without(self, key_id: str) -> list[str]:
        return [pod for pod in self.readers if key_id not in (self.loaded[pod] or ())]

    def find_holders(self, keys: Sequence[KeyRef]) -> frozenset[str]:
        """Return the pods that have loaded one of these keys, and all pods that do not answer."""
        return frozenset(pod for pod, ids in self.loaded.items() if ids is None or any(key.id in ids for key in keys))


def _collect_keys(resource: Resource, current: EncryptionStatus, replicas: Replicas | None) -> _KeysInUse:
    if replicas is None or resource.binding is None:
        return _KeysInUse(current.needed_keys)
    reports = replicas.keys

    def is_reader(pod: PodView) -> bool:
        is_stopped = replicas.unready.get(pod.name, ("", ""))[0] in _REFUSALS
        return not is_stopped if pod.name in reports else pod.is_ready

    pods = [pod for pod in replicas.pods if pod.ip and pod.encryption and pod.topic_id == resource.binding.id]
    writers = [] if resource.spec.write_mode is WriteMode.READ_ONLY else reports.keys() - replicas.unready.keys()
    return _KeysInUse(
        _drop_repeated([*current.needed_keys, *(key for pod in sorted(writers) if (key := reports[pod].key))]),
        {pod.name: {key.id for key in reports[pod.name].loaded_keys} if pod.name in reports else None for pod in pods},
        [pod.name for pod in pods if is_reader(pod)],
    )


def _choose_settings(
    current: EncryptionStatus, wanted: EncryptionSpec, secrets: Mapping[str, KeySecret], keys: _KeysInUse
) -> EncryptionStatus:
    """Return the settings that are nearest to the spec, and stop no replica.

    Pods load keys only from their own Secret. So a new key in a new Secret takes two rollouts, and the first one keeps
    the latest key of the topic.
    """
    asked = structs.replace(current, secret_name=wanted.secret_name, key=wanted.key)
    if not keys.required and not keys.readers:
        return asked
    secret = secrets[wanted.secret_name]
    if secret.find_problem(wanted.key, keys.required) is not None:
        secret = secrets[current.secret_name]
    elif not keys.list_pods_without(secret.ids[wanted.key]):
        return asked
    if secret.find_missing(keys.required) or (secret.name == current.secret_name and current.key in secret.ids):
        return current
    entries = (entry for key in reversed(keys.required) for entry, id_ in secret.ids.items() if id_ == key.id)
    return next((structs.replace(current, secret_name=secret.name, key=entry) for entry in entries), current)


def _merge_needed_keys(known: Sequence[KeyRef], replicas: Replicas | None) -> list[KeyRef]:
    """Return the topic's keys, the first one first. A key is forgotten only if all replicas serve without it."""
    if replicas is None:
        return list(known)
    reported = [key for report in replicas.keys.values() for key in report.needed_keys]
    is_complete = reported and len(replicas.keys) == len(replicas.pods) and not (replicas.unready or replicas.warnings)
    return _drop_repeated(reported if is_complete else [*known, *reported])


def _is_withdrawn(resource: Resource, current: EncryptionStatus, replicas: Replicas | None) -> bool:
    """Return True if the field was removed from a store that has never served, and awaits no rescued data.

    With `moveFrom`, the field is meant for the next topic. So it does not count either if the bound topic is plain.
    """
    if current.needed_keys or _is_pruned(resource):
        return False
    is_source = resource.binding is not None and resource.spec.topic.move_from == resource.binding.id
    if _is_reported(Reason.TOPIC_NOT_ENCRYPTED, replicas):
        return resource.spec.encryption is None or is_source
    if resource.spec.encryption is not None:
        return False
    is_rescued = resource.binding is not None and resource.binding.rescued
    return not (is_rescued or resource.spec.suspend or (replicas is not None and replicas.deployment.ready))


def _describe_plain_store(resource: Resource, replicas: Replicas | None) -> Finding | None:
    topic = resource.spec.topic.name
    if _is_reported(Reason.TOPIC_ENCRYPTED, replicas):
        message = f"topic {topic} is encrypted; name its keys in spec.encryption"
        if resource.spec.topic.move_from:
            message += f". If the store has moved, create it again with its new topic, such as {name_next_topic(topic)}"
        return Finding(Reason.TOPIC_ENCRYPTED, message)
    if resource.spec.encryption is None:
        return None
    message = f"topic {topic} is not encrypted, because it is older than spec.encryption. {_advise_move(resource)}"
    return Finding(Reason.NEW_TOPIC_NEEDED, message)


def _describe_old_image(resource: Resource, replicas: Replicas | None, default_image: str) -> Finding | None:
    """Return a finding if a pod may end because its image does not know `--encryption-key`.

    Such an image is from `spec.image`, or is the previous default: new stores get it until an upgrade is proven.
    """
    if replicas is None or replicas.template_image == default_image:
        return None
    if (pod := next((pod for pod in replicas.pods if pod.refuses_settings), None)) is None:
        return None
    cause = f"pod {pod.name} refuses its settings. If {replicas.template_image} is too old for spec.encryption"
    remedy = _UPGRADE if resource.spec.image else f"wait for the upgrade, or set spec.image to {default_image}"
    return Finding(Reason.SETTINGS_UNSUPPORTED, f"{cause}, {remedy}")


def _describe_encrypted_store(resource: Resource, replicas: Replicas | None) -> Finding | None:
    topic = resource.spec.topic.name
    if _is_reported(Reason.TOPIC_NOT_ENCRYPTED, replicas):
        return Finding(
            Reason.TOPIC_NOT_ENCRYPTED,
            f"topic {topic} has plain records, and the replicas leave it unchanged. If the records are yours, remove "
            f"spec.encryption until the store is Ready, then add it again. {_advise_move(resource)}",
        )
    if resource.spec.encryption is not None or _is_pruned(resource):
        return None
    message = f"topic {topic} stays encrypted without spec.encryption, so keep its Secret. {_advise_move(resource)}"
    return Finding(Reason.NEW_TOPIC_NEEDED, message)


def _advise_move(resource: Resource) -> str:
    if resource.spec.write_mode is WriteMode.READ_ONLY:
        return "Only the store that writes the topic can change this, with topic.moveFrom"
    resume = "resume it and " if resource.spec.suspend else ""
    kind = "a plain" if resource.spec.encryption is None else "an encrypted"
    field = f"set topic.moveFrom to {resource.binding.id}, or " if resource.binding else ""
    return f"To move the store to {kind} topic, {resume}{field}run: {format_rescue_command(resource.identity)}"


def _is_reported(reason: Reason, replicas: Replicas | None) -> bool:
    return replicas is not None and any(each == reason.value for each, _ in replicas.unready.values())


def _is_pruned(resource: Resource) -> bool:
    return "spec.encryption" in resource.ignored.pruned


def _to_status(settings: EncryptionSpec | None) -> EncryptionStatus | None:
    return None if settings is None else EncryptionStatus(settings.secret_name, settings.key)


def _drop_repeated(keys: Iterable[KeyRef]) -> list[KeyRef]:
    by_id: dict[str, KeyRef] = {}
    for key in keys:
        by_id.setdefault(key.id, key)
    return list(by_id.values())

"""Decides about the topic, from the spec, the observed topic and the resource's binding.

The first rule that applies decides:

1. The resource is bound and the topic is missing: `TopicLost`. The operator does not create it again.
2. The resource is bound and the topic has another id: `TopicReplaced`. The operator does not use the new topic.
3. The topic is missing: it is created if there are enough brokers. A ReadOnly store waits for it instead.
4. A setting that the store needs is neither reported nor declared with a safe value: `KafkaUnsupported`.
5. The resource is not bound: the topic is adopted if it has one partition, and `adoptionPolicy` allows that.
6. Settings that differ from the spec are corrected or reported, by `driftPolicy`. A ReadOnly store changes nothing.

`sharedlogkv.kafka.topic_settings` has the settings. Two kinds are special:

- `cleanup.policy` of an adopted topic is changed only with `allowDataLoss`, because compaction deletes records.
- `RAISABLE` settings are raised even under `adoptionPolicy: IfCompatible`, because this deletes no data.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from msgspec import structs

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.topic_settings import (
    CLEANUP_POLICY,
    MAX_MESSAGE_BYTES,
    MIN_COMPACTION_LAG,
    MIN_ISR,
    RAISABLE,
    SETTINGS,
    TIMESTAMP_TYPE,
    UNCLEAN_ELECTION,
    KnownConfig,
    build_config,
    is_equal,
    merge_declared,
    parse_number,
)
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.adoption import is_kept, is_owned_or_adoptable, names_topic
from sharedlogkv_operator.core.children.manifests import parse_log_url
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.pods import read_first_offset, read_number, read_template_variables
from sharedlogkv_operator.core.model.resource import (
    AdoptionPolicy,
    DriftPolicy,
    LastCopy,
    Resource,
    Spec,
    TopicBinding,
    TopicOrigin,
    TopicSpec,
    WriteMode,
)
from sharedlogkv_operator.core.topic.rescue import is_hold_requested, is_rescue_target

MAX_COMPACTION_LAG: Final = "max.compaction.lag.ms"
NO_TOPIC_ID: Final = "A" * 22
"""The id of every topic on a broker without topic ids (KIP-516)."""

ENCRYPTED_BATCH_BYTES: Final = 4 << 20
"""Encrypted records are larger. With this limit, each transaction of a plain store still fits into a batch."""

COMPACTION_LOSS: Final = "compaction deletes records without a key, and all but the newest record of each key"

OWNED_SETTINGS: Final[Mapping[str, str]] = {
    name: SETTINGS[name].value for name in (CLEANUP_POLICY, TIMESTAMP_TYPE, UNCLEAN_ELECTION)
}
"""The needed settings that have only one safe value. The CRD refuses them in `topic.config`."""


@dataclass(frozen=True, slots=True)
class ObservedTopic:
    """A topic as Kafka describes it.

    Attributes:
        id: the topic id.
        partitions: the number of partitions.
        replication_factor: the replication factor of partition 0.
        config: the effective settings, including defaults of the broker.
        acls: the ACL operations that our Kafka user has on it; None if Kafka does not report them.
    """

    id: str
    partitions: int
    replication_factor: int
    config: Mapping[str, str]
    acls: frozenset[str] | None = None


@dataclass(frozen=True, slots=True)
class CreateTopic:
    """There is no topic yet: create it with one partition."""

    name: str
    replication_factor: int
    config: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class UseTopic:
    """The topic is usable: apply `alterations`, and bind the resource to `id`.

    Attributes:
        id: the topic id.
        adopted: True if the resource is not bound to the topic yet, and the operator did not create it.
        alterations: the settings to change, with their new values.
        reason: reason of the condition `TopicReady`.
        message: message of that condition.
        missing_acls: the ACL operations that the replicas need and lack.
    """

    id: str
    adopted: bool
    alterations: Mapping[str, str]
    reason: Reason
    message: str
    missing_acls: Sequence[str]


@dataclass(frozen=True, slots=True)
class RefuseTopic:
    """The topic can't be created or used; `reason` and `message` say why."""

    reason: Reason
    message: str


TopicDecision = CreateTopic | UseTopic | RefuseTopic


@dataclass(frozen=True, slots=True)
class Difference:
    """A difference between topic and spec. `setting` is the Kafka setting and value that would correct it, if any."""

    name: str
    actual: str
    wanted: str
    setting: tuple[str, str] | None = None
    advice: str = ""

    def __str__(self) -> str:
        return f"{self.name}: is {self.actual}, must be {self.wanted}" + (f" ({self.advice})" if self.advice else "")


def recover_binding(resource: Resource, deployment: JsonObject) -> TopicBinding | None:
    """Return the binding in the Deployment of a resource that has lost its status; None if it has no binding.

    A restored Deployment counts too. The Deployment does not record the topic's origin, so the topic counts as adopted
    and is never deleted.
    """
    variables = read_template_variables(deployment)
    topic_id, (servers, name) = variables.get(names.ENV_TOPIC_ID), parse_log_url(variables) or ("", "")
    if topic_id is None or not names_topic(deployment, resource):
        return None
    has_owner = bool(get_objects(deployment, "metadata", "ownerReferences"))
    if has_owner and not is_owned_or_adoptable(deployment, resource):
        return None
    template = get_object(deployment, "spec", "template")
    pause = get_object(deployment, "metadata", "labels").get(constants.PAUSE_LABEL)
    awaits_restore = constants.ENV_AWAIT_RESTORE in read_template_variables(deployment)
    is_rescued = awaits_restore and (resource.spec.bootstrap is None or is_rescue_target(resource))
    wanted_servers = resource.spec.kafka.bootstrap_servers
    is_reverted = is_rescued and is_kept(deployment, resource.identity.name) and wanted_servers != servers
    return TopicBinding(
        name,
        topic_id,
        TopicOrigin.ADOPTED,
        first_offset=read_first_offset(template),
        beginning_lost=pause == constants.PAUSED_FOR_BEGINNING,
        last_copy=LastCopy(Reason.LOSS_SUSPECTED.value) if pause == constants.PAUSED_FOR_LAST_COPY else None,
        rescued=is_rescued,
        former_servers=wanted_servers if is_reverted and resource.spec.topic.move_from is None else None,
        lost_revision=read_number(template, constants.ENV_LOST_REVISION),
    )


def may_bind(resource: Resource) -> bool:
    """Return True if a pass might give the resource its first binding, or another binding."""
    requests = {constants.ACCEPT_LOSS_ANNOTATION, constants.TAKE_OVER_ANNOTATION, names.RESCUE_ANNOTATION}
    return resource.binding is None or not requests.isdisjoint(resource.annotations)


def find_bound_id(resource: Resource, observed: ObservedTopic | None) -> str | None:
    """Return the id of the topic that the resource is bound to; None if it is not bound.

    If this topic was lost or replaced, either of two annotations ends the binding:

    - `accept-topic-loss` with the id of the bound topic.
    - `take-over` with the id of the store, if another topic (usually a copy) has the name now.

    Both need `allowDataLoss`, because the operator does not check that a topic is a copy. Neither acts during a rescue.
    """
    if resource.binding is None:
        return None
    if not resource.spec.topic.allow_data_loss or is_hold_requested(resource):
        return resource.binding.id
    is_lost = observed is None or observed.id != resource.binding.id
    accepted_id = resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION)
    is_accepted = accepted_id == resource.binding.id
    store_id = resource.annotations.get(constants.TAKE_OVER_ANNOTATION)
    is_taken_over = observed is not None and store_id is not None and store_id == resource.binding.store_id
    return None if is_lost and (is_accepted or is_taken_over) else resource.binding.id


def refuse_empty_start(resource: Resource) -> RefuseTopic | None:
    """Return the refusal of a missing or empty topic, if the manifest of a new resource says that a move fills it."""
    topic = resource.spec.topic
    if resource.binding is not None or not topic.move_from or topic.allow_data_loss or resource.spec.bootstrap:
        return None
    return RefuseTopic(
        Reason.DATA_LOSS_NOT_ALLOWED,
        f"topic {topic.name} has no data, and no pod has the topic with the id {topic.move_from}. Name that topic in "
        f"the spec until the store is Ready, and then move it. To start empty instead, remove topic.moveFrom.",
    )


def decide_topic(
    spec: Spec,
    observed: ObservedTopic | None,
    *,
    bound_id: str | None,
    broker_count: int,
    is_created: bool = False,
    store_id: str | None = None,
) -> TopicDecision:
    """Return the decision by the rules of this module.

    Args:
        spec: the desired state.
        observed: the topic that has the name now; None if there is none.
        bound_id: the result of `find_bound_id`.
        broker_count: the number of live brokers; used only if the topic is missing.
        is_created: True if the operator created the observed topic for this resource.
        store_id: id of the store in the bound topic; None if it is not known.
    """
    topic = spec.topic
    if observed is None:
        return _decide_absent(spec, bound_id=bound_id, broker_count=broker_count)
    if bound_id is not None and observed.id != bound_id:
        copy = ""
        if store_id is not None:
            annotation = f"{constants.TAKE_OVER_ANNOTATION}={store_id}"
            copy = f"If it is a copy, set topic.allowDataLoss to true and annotate this SharedLogKV with {annotation}. "
        if bound_id == NO_TOPIC_ID:
            copy = f"Kafka had no topic ids at the binding, so it may be the same topic; treat it as a copy. {copy}"
        return RefuseTopic(
            Reason.TOPIC_REPLACED,
            f"topic {topic.name} has the id {observed.id}, but this resource is bound to {bound_id}: it is another "
            f"topic, and may hold other data. Replicas refuse it. {copy}To accept the loss of {bound_id} and go on "
            f"with the data that is there, {_format_acceptance(bound_id)}.",
        )
    known = merge_declared(observed.config, topic.declared_config)
    if (refusal := _refuse_unreported_settings(spec, known) or _refuse_declarations(spec, known)) is not None:
        return refusal
    observed = replace(observed, config=known.values)
    if bound_id is None and is_created:
        # Completing the settings of a new topic is part of its creation, so `driftPolicy: Warn` does not prevent it.
        spec = structs.replace(spec, topic=structs.replace(topic, drift_policy=DriftPolicy.ENFORCE))
    is_adopting = bound_id is None and not is_created
    if is_adopting and topic.adoption_policy is AdoptionPolicy.NEVER and spec.write_mode is not WriteMode.READ_ONLY:
        return RefuseTopic(
            Reason.TOPIC_NOT_ADOPTED,
            f"topic {topic.name} exists, id {observed.id}, and topic.adoptionPolicy is Never: name another topic, "
            f"or delete this topic. To serve the data that it has, set the policy to IfCompatible.",
        )
    if differences := _find_obstacles(spec, observed, is_bound=not is_adopting):
        text = f"topic {topic.name} exists and can't be used: {_describe(spec, differences)}"
        return RefuseTopic(Reason.TOPIC_INCOMPATIBLE, text)
    decision = _use(spec, observed, adopted=is_adopting)
    if CLEANUP_POLICY in decision.alterations and not is_created and not topic.allow_data_loss:
        actual = observed.config.get(CLEANUP_POLICY, "unset")
        return RefuseTopic(
            Reason.DATA_LOSS_NOT_ALLOWED,
            f"topic {topic.name} has {CLEANUP_POLICY}={actual}, but a store needs {OWNED_SETTINGS[CLEANUP_POLICY]}, "
            f"and {COMPACTION_LOSS}. The operator did not create this topic, so it changes nothing there. To keep the "
            f"records, create a SharedLogKV with another topic.name. To accept the loss, set topic.allowDataLoss to "
            f"true.",
        )
    return decision


def _find_missing_acls(spec: Spec, observed: ObservedTopic) -> list[str]:
    """Return the ACL operations that the replicas lack. They log in as the same user as the operator."""
    needed = ["Read"] if spec.write_mode is WriteMode.READ_ONLY else ["Read", "Write"]
    return [] if observed.acls is None else [acl for acl in needed if acl not in observed.acls]


def build_topic_config(topic: TopicSpec, *, is_encrypted: bool = False) -> dict[str, str]:
    """Return all settings of a new topic."""
    larger = {MAX_MESSAGE_BYTES: str(ENCRYPTED_BATCH_BYTES)} if is_encrypted else {}
    return build_config(topic.min_in_sync_replicas, {**larger, **topic.config})


def describe_settings(spec: Spec, observed: ObservedTopic, *, is_created: bool) -> dict[str, Finding]:
    """Return the conditions `TopicLimited` and `TopicUnverified` of a usable topic, if they apply.

    An adopted topic keeps its own helpful settings, so only the hidden ones are named.
    """
    topic, writes = spec.topic, spec.write_mode is not WriteMode.READ_ONLY
    known, notices = merge_declared(observed.config, topic.declared_config), {}
    if costs := known.list_costs(writes=writes, chosen=topic.config if is_created else SETTINGS):
        notices["TopicLimited"] = Finding(Reason.SETTINGS_MISSING, f"the store works, but {'; '.join(costs)}")
    if declared := known.describe_declared(writes=writes):
        text = f"the store's guarantees rest on topic.declaredConfig, because Kafka does not report: {declared}"
        notices["TopicUnverified"] = Finding(Reason.SETTINGS_DECLARED, text)
    return notices


def _decide_absent(spec: Spec, *, bound_id: str | None, broker_count: int) -> TopicDecision:
    topic = spec.topic
    if bound_id is not None:
        return RefuseTopic(
            Reason.TOPIC_LOST,
            f"topic {topic.name} with the id {bound_id} is gone. It is not created again by "
            f"itself. {_describe_recovery(spec)}, {_format_acceptance(bound_id)}.",
        )
    if spec.write_mode is WriteMode.READ_ONLY:
        return RefuseTopic(
            Reason.TOPIC_ABSENT,
            f"there is no topic {topic.name} on {spec.kafka.bootstrap_servers}: writeMode ReadOnly serves a topic that "
            f"others create and write.",
        )
    if topic.replication_factor > broker_count:
        brokers = "1 broker" if broker_count == 1 else f"{broker_count} brokers"
        return RefuseTopic(
            Reason.NOT_ENOUGH_BROKERS,
            f"topic.replicationFactor is {topic.replication_factor}, but {spec.kafka.bootstrap_servers} has "
            f"{brokers} up: "
            f"add brokers, or lower topic.replicationFactor and topic.minInSyncReplicas.",
        )
    config = build_topic_config(topic, is_encrypted=spec.encryption is not None)
    return CreateTopic(topic.name, topic.replication_factor, config)


def _refuse_unreported_settings(spec: Spec, known: KnownConfig) -> RefuseTopic | None:
    """Return the refusal of a topic with settings that the operator can't check. Setting them would never end."""
    topic, writes = spec.topic, spec.write_mode is not WriteMode.READ_ONLY
    wanted = {name: value for name, value in build_topic_config(topic).items() if name in (MIN_ISR, *topic.config)}
    if least := known.propose_declarations(writes=writes, wanted=wanted):
        fields = ", ".join(f'{name}: "{value}"' for name, value in least.items())
        return RefuseTopic(
            Reason.KAFKA_UNSUPPORTED,
            f"{spec.kafka.bootstrap_servers} does not report {', '.join(least)} of topic {topic.name}, and the store's "
            f"guarantees depend on that. Ask the provider of this Kafka how the topic behaves. Only if it confirms "
            f"these values, or safer ones, add them to topic.declaredConfig: {{{fields}}}",
        )
    if writes and (missing := sorted(set(topic.config).difference(known.values))):
        return RefuseTopic(
            Reason.KAFKA_REFUSED,
            f"unknown topic config: {spec.kafka.bootstrap_servers} does not report {', '.join(missing)} of topic "
            f"{topic.name}. Correct the name in topic.config, or remove the setting.",
        )
    return None


def _refuse_declarations(spec: Spec, known: KnownConfig) -> RefuseTopic | None:
    """Return the refusal of declared values that do not suffice. The operator can't correct a hidden setting."""
    topic, writes = spec.topic, spec.write_mode is not WriteMode.READ_ONLY
    unsafe = [each for each in known.list_unsafe(writes=writes) if each.name in known.declared]
    problems = list(map(known.describe_unsafe, unsafe))
    if writes and not problems:
        wanted = build_topic_config(topic)
        for name in known.declared:
            value = known.values[name]
            if name == MIN_ISR and _number(value) < topic.min_in_sync_replicas:
                problems.append(f"{name} is declared as {value}, but topic.minInSyncReplicas is {wanted[name]}")
            elif name in topic.config and not is_equal(value, wanted[name]):
                problems.append(f"{name} is declared as {value}, but {_name_field(spec, name)} asks for {wanted[name]}")
    if not problems:
        return None
    return RefuseTopic(
        Reason.KAFKA_UNSUPPORTED,
        f"{'; '.join(problems)}. The operator can't change a setting that Kafka does not report. Have it changed on "
        f"topic {topic.name} and correct topic.declaredConfig, or ask for less, or use another Kafka.",
    )


def describe_needs(spec: Spec, settings: Mapping[str, str]) -> str:
    """Return the reason for each of these changes, for the case that Kafka does not make them."""
    needs = []
    for name, value in sorted(settings.items()):
        if name == MIN_ISR or name in spec.topic.config:
            needs.append(f"{_name_field(spec, name)} asks for {name}={value}")
        else:
            needs.append(f"the store needs {name}={value}, or {SETTINGS[name].risk}")
    return "; ".join(needs)


def _name_field(spec: Spec, setting: str) -> str:
    """Return the field of the spec that asks for a setting."""
    if setting == MIN_COMPACTION_LAG and spec.history.retention_seconds is not None:
        return "history.retentionSeconds"
    return "topic.minInSyncReplicas" if setting == MIN_ISR else "topic.config"


def _find_obstacles(spec: Spec, observed: ObservedTopic, *, is_bound: bool) -> list[Difference]:
    """Return the differences that make the topic unusable, because the operator can't or may not correct them."""
    topic, for_readers = spec.topic, _reader_differences(observed)
    if not is_bound and observed.partitions != 1:
        advice = "a topic can't lose partitions: use another one"
        for_readers.insert(0, Difference("partitions", str(observed.partitions), "1", advice=advice))
    if spec.write_mode is WriteMode.READ_ONLY:
        return for_readers
    for_readers += _compaction_lag_conflicts(topic, observed)
    for_writers = _writer_differences(spec, observed)
    if not is_bound and topic.adoption_policy is not AdoptionPolicy.ALWAYS:
        may_alter = topic.drift_policy is DriftPolicy.ENFORCE
        return for_readers + [
            difference for difference in for_writers if not (may_alter and _only_keeps_longer(difference, observed))
        ]
    if topic.drift_policy is DriftPolicy.WARN:
        kept = {*OWNED_SETTINGS, *RAISABLE}
        return for_readers + [difference for difference in for_writers if difference.name in kept]
    return [difference for difference in for_readers if difference.setting is None]


def _only_keeps_longer(difference: Difference, observed: ObservedTopic) -> bool:
    """Return True if correcting the difference only makes Kafka keep records longer."""
    name, setting = difference.name, difference.setting
    return name in RAISABLE and setting is not None and _number(observed.config.get(name)) < _number(setting[1])


def _describe_recovery(spec: Spec) -> str:
    """Return the beginning of a sentence that says what the acceptance of a lost topic leads to."""
    if spec.bootstrap is not None:
        return "To accept the loss and fill a new topic from spec.bootstrap"
    if spec.backup is None:
        return "To accept the loss and start empty"
    return (
        f"To restore the newest backup in {spec.backup.destination.url}, first copy spec.backup.destination to "
        f"spec.bootstrap.backup; without it, the store starts empty. Then, to accept the loss"
    )


def _format_acceptance(topic_id: str) -> str:
    annotation = f"{constants.ACCEPT_LOSS_ANNOTATION}={topic_id}"
    return f"set topic.allowDataLoss to true and annotate this SharedLogKV with {annotation}"


def _format_reassignment(spec: Spec, actual: int) -> str:
    """Return the command that raises the replication factor. Kafka has no setting for that."""
    copies = ",".join(f"ID{number}" for number in range(1, spec.topic.replication_factor + 1))
    partition = f'{{"topic":"{spec.topic.name}","partition":0,"replicas":[{copies}]}}'
    return (
        f"if Kafka keeps no more copies because its storage does, as AutoMQ, lower topic.replicationFactor and "
        f"topic.minInSyncReplicas to {actual}; otherwise "
        f'raise it with the ids of {spec.topic.replication_factor} brokers for {copies}: echo \'{{"version":1,'
        f'"partitions":[{partition}]}}\' > copies.json; kafka-reassign-partitions.sh --bootstrap-server '
        f"{spec.kafka.bootstrap_servers} --reassignment-json-file copies.json --execute"
    )


def _use(spec: Spec, observed: ObservedTopic, *, adopted: bool) -> UseTopic:
    topic = spec.topic
    reason, message = Reason.TOPIC_BOUND, f"bound to topic {topic.name}, id {observed.id}"
    alterations: dict[str, str] = {}
    if spec.write_mode is not WriteMode.READ_ONLY:
        drifts = [
            difference
            for difference in _reader_differences(observed) + _writer_differences(spec, observed)
            if difference.setting is not None
        ]
        if topic.drift_policy is DriftPolicy.ENFORCE:
            alterations = {difference.setting[0]: difference.setting[1] for difference in drifts if difference.setting}
        elif drifts:
            reason, message = (
                Reason.TOPIC_DRIFTED,
                f"{message}; not corrected because driftPolicy is Warn: {_describe(spec, drifts)}",
            )
        if MIN_ISR in alterations and observed.replication_factor < topic.min_in_sync_replicas:
            # A higher value protects nothing: Kafka caps it, and older brokers refuse every write.
            del alterations[MIN_ISR]
            if _number(observed.config.get(MIN_ISR)) < observed.replication_factor:
                alterations[MIN_ISR] = str(observed.replication_factor)
        if observed.replication_factor < topic.replication_factor:
            reason = Reason.REPLICATION_FACTOR_LOW if reason is Reason.TOPIC_BOUND else reason
            message += (
                f"; its replication factor is {observed.replication_factor}, not {topic.replication_factor}: "
                f"{_format_reassignment(spec, observed.replication_factor)}"
            )
        if _number(observed.config.get(MIN_ISR)) > topic.min_in_sync_replicas:
            message += f"; its {MIN_ISR} is {observed.config[MIN_ISR]}, more than the spec asks, and is not lowered"
    if observed.partitions != 1:
        reason, message = Reason.PARTITIONS_ADDED, f"{_describe_added_partitions(spec, observed)}; {message}"
    return UseTopic(observed.id, adopted, alterations, reason, message, _find_missing_acls(spec, observed))


def _describe_added_partitions(spec: Spec, observed: ObservedTopic) -> str:
    text = f"the topic has {observed.partitions} partitions, and the store reads only partition 0"
    if spec.write_mode is WriteMode.READ_ONLY:
        text += ", so it misses all records that the topic's producers write to the others"
    if spec.image is not None:
        text += "; an older replica can't start on such a topic, so update spec.image before a pod restarts"
    return text


def _reader_differences(observed: ObservedTopic) -> list[Difference]:
    """Return the differences that matter in every write mode."""
    differences = []
    if not is_equal(observed.config.get(CLEANUP_POLICY), OWNED_SETTINGS[CLEANUP_POLICY]):
        difference = _setting_difference(observed, CLEANUP_POLICY, OWNED_SETTINGS[CLEANUP_POLICY])
        differences.append(replace(difference, advice=COMPACTION_LOSS))
    return differences


def _compaction_lag_conflicts(topic: TopicSpec, observed: ObservedTopic) -> list[Difference]:
    """Return the difference if Kafka would refuse to raise `min.compaction.lag.ms`, because its maximum is lower.

    The operator does not raise the maximum, because the topic's owner may rely on it to delete data in time. A maximum
    in the spec is set like any other setting.
    """
    max_lag_ms = observed.config.get(MAX_COMPACTION_LAG)
    least_ms = build_topic_config(topic)[MIN_COMPACTION_LAG]
    if MAX_COMPACTION_LAG in topic.config or max_lag_ms is None or _number(max_lag_ms) >= _number(least_ms):
        return []
    advice = f"Kafka then refuses {MIN_COMPACTION_LAG}={least_ms}, which the store needs"
    return [Difference(MAX_COMPACTION_LAG, max_lag_ms, f"{least_ms} or more", advice=advice)]


def _writer_differences(spec: Spec, observed: ObservedTopic) -> list[Difference]:
    """Return the differences that matter only if the store writes."""
    topic, differences = spec.topic, []
    if observed.replication_factor < topic.replication_factor:
        wanted = f"{topic.replication_factor} or more"
        advice = _format_reassignment(spec, observed.replication_factor)
        differences.append(Difference("replication factor", str(observed.replication_factor), wanted, advice=advice))
    if _number(observed.config.get(MIN_ISR)) < topic.min_in_sync_replicas:
        wanted = str(topic.min_in_sync_replicas)
        differences.append(
            Difference(MIN_ISR, observed.config.get(MIN_ISR, "unset"), f"{wanted} or more", setting=(MIN_ISR, wanted))
        )
    config = build_topic_config(topic)
    differences += [
        _setting_difference(observed, key, config[key])
        for key in dict.fromkeys([*topic.config, *OWNED_SETTINGS])
        if key not in (CLEANUP_POLICY, MIN_ISR) and not is_equal(observed.config.get(key), config[key])
    ]
    for key in RAISABLE:
        least = SETTINGS[key].needed_value
        if key not in topic.config and not SETTINGS[key].meets(observed.config.get(key), least):
            differences.append(replace(_setting_difference(observed, key, least), wanted=f"{least} or more"))
    return differences


def _setting_difference(observed: ObservedTopic, key: str, wanted: str) -> Difference:
    return Difference(key, observed.config.get(key, "unset"), wanted, setting=(key, wanted))


def _describe(spec: Spec, differences: Sequence[Difference]) -> str:
    """Return a message with each difference, and the command that corrects the settings."""
    text = "; ".join(map(str, differences)) + "."
    settings = [difference.setting for difference in differences if difference.setting is not None]
    if not settings:
        return text
    # Kafka's tool takes brackets around a value that holds commas.
    values = ",".join(f"{key}=[{value}]" if "," in value else f"{key}={value}" for key, value in settings)
    return (
        f"{text} To correct the settings, if other users of the topic agree: kafka-configs.sh --bootstrap-server "
        f"{spec.kafka.bootstrap_servers} --alter --entity-type topics --entity-name {spec.topic.name} "
        f"--add-config '{values}'"
    )


def _number(text: str | None) -> int:
    return parse_number(text) or 0

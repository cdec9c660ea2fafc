"""The step of a pass that applies a store's children, except for its Secrets."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Final, Protocol

from msgspec import structs

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.backup.backups import are_backups_suspended
from sharedlogkv_operator.core.backup.job_manifests import build_clone_selector_text, build_cron_job, list_job_peers
from sharedlogkv_operator.core.children.adoption import build_adoption_patch, may_adopt
from sharedlogkv_operator.core.children.diff import (
    AlteredWrites,
    Change,
    Child,
    ForeignChild,
    find_foreign_child,
    is_outdated,
    plan_apply,
)
from sharedlogkv_operator.core.children.inherited_metadata import inherit
from sharedlogkv_operator.core.children.manifests import (
    Manifest,
    build_deployment,
    build_eviction_ban,
    build_network_policy,
    build_pod_disruption_budget,
    build_pod_monitor,
    build_selector_text,
    build_service,
    parse_bootstrap_servers,
)
from sharedlogkv_operator.core.children.scaling import add_initial_replicas, autoscaler_owns_replicas, count_replicas
from sharedlogkv_operator.core.children.upgrade import add_upgrade_labels, has_current_generation, is_upgrade
from sharedlogkv_operator.core.children.write_mode import Workload, choose_write_mode, parse_template_mode
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.backup_status import parse_restore_status
from sharedlogkv_operator.core.model.conditions import Event, Finding, Outcome
from sharedlogkv_operator.core.model.kafka_login import parse_applied_kafka_spec
from sharedlogkv_operator.core.model.resource import Identity, Resource, Spec, WriteMode
from sharedlogkv_operator.core.reasons import Reason
from sharedlogkv_operator.core.topic.topic_check import ROLLOUT_HELD, TopicCheck, judge_topic, must_hold_rollout
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.rollout_pause import RolloutPause
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.upgrade import UpgradeGate

WAITING_FOR_TURN: Final = Finding(
    Reason.UPGRADE_PENDING, "the replicas serve, and wait for their turn in the operator's upgrade"
)
KINDS: Final = ("NetworkPolicy", "Deployment", "Service", "PodDisruptionBudget")
"""These children change together or not at all. The CronJob changes alone, so its faults stop no care of the store."""

USER_FIELDS: Final = {
    "Deployment": "spec.podTemplate",
    "Service": "spec.service",
    "NetworkPolicy": "spec.networkPolicy",
    "PodDisruptionBudget": "spec.disruptionBudget",
    "CronJob": "spec.backup, spec.jobTemplate",
}
"""The part of the spec that is copied into each kind of child, and so may make it invalid."""


class ReadChildren(Protocol):
    """Reads some children of one store."""

    def __call__(self, *, fresh: bool) -> Awaitable[Sequence[Child]]:
        """Return the children. Without `fresh`, they may come from the cache."""
        ...


class Children:
    """Manages the objects that stores own."""

    def __init__(self, kube: KubeClient, *, config: Config, now: Callable[[], datetime]) -> None:
        """Create the step. All stores share it."""
        self._kube = kube
        self._config = config
        self._now = now
        self._altered = AlteredWrites()
        self._pause = RolloutPause(kube)
        self._kinds = KINDS if config.pod_monitor is None else (*KINDS, "PodMonitor")
        self._upgrades = UpgradeGate(kube, config=config, now=now)

    async def reconcile(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Apply the children of a bound resource.

        After a problem, and while the replicas must stay, only the NetworkPolicy follows the spec.
        """
        if outcome.binding is None:
            return outcome
        resource = replace(resource, binding=outcome.binding)
        finding = await _catch_failure(self._adopt(resource, self._kinds))
        if outcome.is_beginning_lost and await self._pause.has_replicas(resource):
            not_paused = await _catch_failure(self._pause.pause(resource))
            ban = build_eviction_ban(resource)
            not_banned = await _catch_failure(self._apply_alone(resource, "PodDisruptionBudget", ban))
            finding = outcome.problem or finding or not_paused or not_banned
        else:
            check = judge_topic(outcome.topic, outcome.first_offset)
            apply = partial(self._apply, resource, topic_id=outcome.binding.id, check=check)
            finding = outcome.problem or finding or await _catch_failure(apply())
            if finding in (None, ROLLOUT_HELD, WAITING_FOR_TURN):
                outcome = await self._reconcile_cron_job(resource, outcome)
            if finding is ROLLOUT_HELD:  # No watch event announces that Kafka answers again.
                return replace(outcome, pending_upgrade=finding, requeue_seconds=SOON_SECONDS)
            if finding is None or finding is WAITING_FOR_TURN:
                not_resumed = await _catch_failure(self._pause.resume(resource))
                return replace(outcome, pending_upgrade=finding, problem=not_resumed)
        not_updated = await _catch_failure(self._update_network_policy(resource))
        return replace(outcome, problem=finding or not_updated)

    async def plan(self, resource: Resource, *, topic_id: str, check: TopicCheck) -> list[str]:
        """Return a line for each pending change, or for the conflict that forbids all changes. See `_apply`."""
        if orphans := await self._find_orphans(resource, self._kinds, fresh=False):
            return [f"adopt {kind} {resource.identity.name}" for kind in orphans]
        read = partial(self._read_children, resource, topic_id=topic_id, keeps_brokers=check is TopicCheck.TOPIC_UNSEEN)
        cached, kinds, lines = await read(fresh=False), {*KINDS, "PodMonitor"}, []
        if resource.binding and resource.binding.beginning_lost and await self._pause.has_replicas(resource):
            kinds, lines = {"NetworkPolicy"}, ["hold back rollouts: the topic has lost its oldest records"]
        elif must_hold_rollout(resource, _find_deployment(cached), check):
            kinds, lines = kinds - {"Deployment"}, [ROLLOUT_HELD.message]

        def needs_write(child: Child) -> bool:
            is_due = child.kind in kinds and is_outdated(resource.identity, child)
            return is_due and not self._altered.is_current(resource.identity, child)

        if any(map(needs_write, cached)):
            changes = await self._plan_changes(resource.identity, await read(fresh=True), needs_write)
            if isinstance(changes, Finding):
                return [changes.message]
            lines += [change.description for change in changes]
        return lines if kinds == {"NetworkPolicy"} else lines + await self._plan_cron_job(resource)

    async def _reconcile_cron_job(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Apply or delete the CronJob, and add a failure to the outcome as a problem of the backups alone."""
        wanted = self._build_cron_job(resource)
        finding = await _catch_failure(self._adopt(resource, ["CronJob"]))
        finding = finding or await _catch_failure(self._apply_alone(resource, "CronJob", wanted))
        if finding is None:
            return outcome
        if wanted is not None:
            return replace(outcome, backup_problem=f"the CronJob does not follow spec.backup: {finding.message}")
        if finding.reason is Reason.KUBE_UNAVAILABLE:
            return outcome
        event = Event(True, finding.reason.value, f"the CronJob was not deleted, so backups go on: {finding.message}")
        return replace(outcome, events=(*outcome.events, event))

    async def _plan_cron_job(self, resource: Resource) -> list[str]:
        """Return a line for the pending change of the CronJob, or for its problem."""
        identity = resource.identity
        read = partial(self._read_child, resource, "CronJob", self._build_cron_job(resource))
        try:
            if await self._find_orphans(resource, ["CronJob"], fresh=False):
                return [f"adopt CronJob {identity.name}"]
            cached = await read(fresh=False)
            if not is_outdated(identity, cached) or self._altered.is_current(identity, cached):
                return []
            changes = await self._plan_changes(identity, [await read(fresh=True)], partial(is_outdated, identity))
        except KubeRefused as error:
            return [str(error)]
        return [changes.message] if isinstance(changes, Finding) else [change.description for change in changes]

    async def _adopt(self, resource: Resource, kinds: Sequence[str]) -> None:
        """Make the store the owner of its restored children. This changes no pod."""
        if not await self._find_orphans(resource, kinds, fresh=False):
            return
        identity = resource.identity
        for kind, live in (await self._find_orphans(resource, kinds, fresh=True)).items():
            patch = build_adoption_patch(kind, live, identity)
            await self._kube.merge_patch(kind, identity.namespace, identity.name, patch)
            log.info("a child was adopted", resource=identity.key, kind=kind)

    async def _find_orphans(self, resource: Resource, kinds: Sequence[str], *, fresh: bool) -> dict[str, JsonObject]:
        """Return the children to adopt, by kind."""
        children = [await self._read_child(resource, kind, None, fresh=fresh) for kind in kinds]
        return {each.kind: each.live for each in children if each.live and may_adopt(each.kind, each.live, resource)}

    async def _update_network_policy(self, resource: Resource) -> Finding | None:
        """Apply only an existing NetworkPolicy. A problem with another child must not delay a revocation."""
        identity, wanted = resource.identity, await self._build_network_policy(resource)
        if wanted is None or await self._kube.get_child("NetworkPolicy", identity.namespace, identity.name) is None:
            return None
        return await self._apply_alone(resource, "NetworkPolicy", wanted)

    async def _apply_alone(self, resource: Resource, kind: str, wanted: Manifest | None) -> Finding | None:
        """Write one child if it is outdated, whatever the state of the others."""
        identity = resource.identity

        async def read(*, fresh: bool) -> list[Child]:
            return [await self._read_child(resource, kind, wanted, fresh=fresh)]

        return await self._write_outdated(resource, await read(fresh=False), read, partial(is_outdated, identity))

    async def _apply(self, resource: Resource, *, topic_id: str, check: TopicCheck) -> Finding | None:
        """Write the outdated children. Return None, or a conflict, `ROLLOUT_HELD` or `WAITING_FOR_TURN`.

        Raises:
            KubeUnavailable, KubeRefused: a request failed. Some children may have been written.
        """
        read = partial(self._read_children, resource, topic_id=topic_id, keeps_brokers=check is TopicCheck.TOPIC_UNSEEN)
        cached = await read(fresh=False)

        async def write(*, may_roll: bool) -> Finding | None:
            needs_write = partial(_needs_write, resource, may_roll=may_roll)
            return await self._write_outdated(resource, cached, read, needs_write)

        deployment = _find_deployment(cached)
        if must_hold_rollout(resource, deployment, check):
            return await write(may_roll=False) or ROLLOUT_HELD
        if deployment.wanted and deployment.live and is_upgrade(resource, deployment.wanted, deployment.live):
            async with self._upgrades.request_turn(resource.identity) as has_turn:
                return await write(may_roll=has_turn) or (None if has_turn else WAITING_FOR_TURN)
        return await write(may_roll=True)

    async def _write_outdated(
        self, resource: Resource, cached: Sequence[Child], read: ReadChildren, needs_write: Callable[[Child], bool]
    ) -> Finding | None:
        """Write the children that need it. Return the conflict that prevents this, if there is one."""
        identity = resource.identity

        def is_due(child: Child) -> bool:
            return needs_write(child) and not self._altered.is_current(identity, child)

        if not any(map(is_due, cached)):
            return None
        # The cache lacks foreign objects and recent changes, so no write may depend on it.
        children = {child.kind: child for child in await read(fresh=True)}
        changes = await self._plan_changes(identity, list(children.values()), is_due)
        if isinstance(changes, Finding):
            return changes
        for change in changes:
            written = replace(children[change.kind], live=await self._write(resource, change))
            self._altered.record(identity, written, is_altered=needs_write(written))
        return None

    async def _choose_spec(self, resource: Resource, deployment: JsonObject | None, *, keeps_brokers: bool) -> Spec:
        """Return the spec with the write mode, replica count and brokers that the Deployment should have now.

        With `keeps_brokers`, an existing Deployment keeps its brokers and its login.
        """
        write_mode = await self._choose_write_mode(resource, deployment)
        spec = structs.replace(resource.spec, write_mode=write_mode, replicas=count_replicas(resource.spec, deployment))
        if keeps_brokers and deployment is not None and (brokers := parse_bootstrap_servers(deployment)):
            spec = structs.replace(spec, kafka=parse_applied_kafka_spec(deployment, brokers))
        return spec

    async def _choose_write_mode(self, resource: Resource, deployment: JsonObject | None) -> WriteMode:
        """Return the write mode for the pod template. ReplicaSets and pods are listed only while the mode changes."""
        identity, wanted = resource.identity, resource.spec.write_mode
        if deployment is not None and parse_template_mode(deployment) == wanted.value:
            return wanted
        selector = build_selector_text(identity)
        replica_sets = await self._kube.list_replica_sets(identity.namespace, selector)
        pods = await self._kube.list_pods(identity.namespace, selector, fresh=True)
        return choose_write_mode(wanted, Workload(deployment, replica_sets, pods))

    async def _read_children(
        self, resource: Resource, *, topic_id: str, keeps_brokers: bool, fresh: bool
    ) -> list[Child]:
        """Return all children in the order of writing. Pods need the NetworkPolicy from their start."""
        identity, config = resource.identity, self._config
        deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name, fresh=fresh)
        spec = await self._choose_spec(resource, deployment, keeps_brokers=keeps_brokers)
        resource = replace(resource, spec=spec)

        read = partial(self._read_child, resource, fresh=fresh)
        owner = await name_owner(self._kube, identity)
        manifest = build_deployment(resource, topic_id=topic_id, owner=owner, default_image=config.replica_image)
        children = [
            await read("NetworkPolicy", await self._build_network_policy(resource)),
            Child("Deployment", inherit(manifest, spec.inherited_metadata), deployment),
            await read("Service", build_service(resource, kubernetes_version=await self._kube.get_version())),
            await read("PodDisruptionBudget", build_pod_disruption_budget(resource)),
        ]
        if config.pod_monitor is not None:
            children.append(await read("PodMonitor", build_pod_monitor(identity, config.pod_monitor)))
        return children

    async def _read_child(self, resource: Resource, kind: str, wanted: Manifest | None, *, fresh: bool) -> Child:
        identity, wanted = resource.identity, wanted and inherit(wanted, resource.spec.inherited_metadata)
        try:
            live = await self._kube.get_child(kind, identity.namespace, identity.name, fresh=fresh)
        except KubeRefused:
            # Hand-written roles for an earlier release have no rights on CronJobs and Jobs.
            if kind != "CronJob" or wanted is not None:
                raise
            live = None
        return Child(kind, wanted, live)

    async def _build_network_policy(self, resource: Resource) -> Manifest | None:
        policy = resource.spec.network_policy
        if not (self._config.network_policies and policy.enabled):
            return None
        is_cloned = policy.clients is not None and await self._is_cloned(resource.identity)
        jobs = list_job_peers(resource, is_cloned=is_cloned)
        return build_network_policy(resource, admin_clients=self._config.admin_clients, jobs=jobs)

    async def _is_cloned(self, identity: Identity) -> bool:
        """Return True while a Job copies the store. A failed read counts as False, and so delays no revocation."""
        try:
            return bool(await self._kube.list_jobs(identity.namespace, build_clone_selector_text(identity)))
        except (KubeRefused, KubeUnavailable):
            return False

    def _build_cron_job(self, resource: Resource) -> Manifest | None:
        if (backup := resource.spec.backup) is None:
            return None
        is_suspended = are_backups_suspended(resource.spec, parse_restore_status(resource.status))
        return build_cron_job(resource, backup, default_image=self._config.replica_image, is_suspended=is_suspended)

    async def _plan_changes(
        self, identity: Identity, children: Sequence[Child], needs_write: Callable[[Child], bool]
    ) -> Sequence[Change] | Finding:
        """Check all changes before the first write, so that a conflict or an invalid child changes nothing."""
        if (foreign := find_foreign_child(identity, children)) is not None:
            return describe_conflict(foreign)
        return [await self._dry_run(child) for child in children if needs_write(child)]

    async def _dry_run(self, child: Child) -> Change:
        if child.wanted is None:
            return Change(child.kind, None, child.live, f"delete {child.kind}")
        try:
            dry_run = await self._kube.dry_run_child(child.wanted)
        except KubeRefused as error:
            fields = " and ".join(filter(None, [USER_FIELDS.get(child.kind), "spec.inheritedMetadata"]))
            effect = "" if child.kind == "CronJob" else ", so no child was changed"
            raise KubeRefused(f"the {child.kind} failed its dry run{effect}: {error}. Check {fields}") from error
        return plan_apply(child.wanted, child.live, dry_run=dry_run)

    async def _write(self, resource: Resource, change: Change) -> JsonObject | None:
        """Return the stored child; None after a deletion."""
        identity, manifest, live = resource.identity, change.manifest, change.live
        live_metadata = get_object(live or {}, "metadata")
        if manifest is None:
            await self._kube.delete_child(change.kind, identity.namespace, identity.name, uid=str(live_metadata["uid"]))
            return None
        if change.kind == "Deployment":
            manifest = add_upgrade_labels(resource, manifest, live, now=self._now())
        if change.kind == "Deployment" and resource.spec.is_autoscaled:
            count = count_replicas(resource.spec, live)
            if live is None:
                manifest = add_initial_replicas(manifest, count)
            elif not autoscaler_owns_replicas(live):
                # The manifest has no count. Without another owner of this field, the API server would reset it to 1.
                await self._kube.scale_deployment(live, count)
        return await self._kube.apply_child(manifest)


async def name_owner(kube: KubeClient, identity: Identity) -> str:
    """Return the resource's name as a topic owner: `<cluster>/<namespace>/<name>`.

    Raises:
        KubeUnavailable, KubeRefused: the name of the cluster can't be read.
    """
    return constants.name_owner(await kube.get_cluster_name(), identity.namespace, identity.name)


def _find_deployment(children: Sequence[Child]) -> Child:
    return next(child for child in children if child.kind == "Deployment")


def _needs_write(resource: Resource, child: Child, *, may_roll: bool) -> bool:
    if child.kind == "Deployment" and child.live is not None:
        # Every generation is recorded. Otherwise the next upgrade would look like a change of the spec.
        return may_roll and (is_outdated(resource.identity, child) or not has_current_generation(resource, child.live))
    return is_outdated(resource.identity, child)


async def _catch_failure(step: Awaitable[Finding | None]) -> Finding | None:
    try:
        return await step
    except (KubeRefused, KubeUnavailable) as error:
        return describe_failure(error)


def describe_failure(error: KubeRefused | KubeUnavailable, prefix: str = "") -> Finding:
    """Return the problem that a failed request about a child causes."""
    return Finding(
        Reason.CHILD_REFUSED if isinstance(error, KubeRefused) else Reason.KUBE_UNAVAILABLE, f"{prefix}{error}"
    )


def describe_conflict(foreign: ForeignChild) -> Finding:
    """Return the problem that a foreign object causes."""
    child = f"{foreign.kind} {foreign.name}"
    if foreign.is_leftover:
        text = f"{child} belongs to a deleted {constants.KIND} of this name; waiting for the garbage collector"
        return Finding(Reason.CHILD_TERMINATING, text)
    return Finding(
        Reason.CHILD_CONFLICT,
        f"{child} exists and belongs to {foreign.owner}; it is not taken over. Delete or rename it, or give this "
        f"{constants.KIND} another name.",
    )

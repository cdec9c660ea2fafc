"""The step of a pass that applies a store's children, except for its Secrets."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import partial
from typing import Final, Protocol

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.backup.backups import are_backups_suspended, lacks_recipients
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
from sharedlogkv_operator.core.children.kafka_settings import keep_applied_login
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
from sharedlogkv_operator.core.children.scaling import (
    ScalingRegistry,
    add_initial_replicas,
    autoscaler_owns_replicas,
    count_replicas,
)
from sharedlogkv_operator.core.children.upgrade import Turn, add_upgrade_labels, has_current_generation, keep_template
from sharedlogkv_operator.core.children.write_mode import Workload, choose_write_mode, parse_template_mode
from sharedlogkv_operator.core.errors import KubeFailure, KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.backup_status import parse_restore_status
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.resource import Identity, Resource, Spec, WriteMode
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.core.topic.recreate import choose_strategy, has_other_topic, is_rollout_blocked
from sharedlogkv_operator.core.topic.topic_check import (
    ROLLOUT_HELD,
    WAITING_FOR_TURN,
    RolloutDecision,
    TopicCheck,
    decide_rollout,
    judge_topic,
)
from sharedlogkv_operator.core.upgrade.cron_job import add_settings_label, needs_cron_job_write
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.rollout_pause import RolloutPause
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.upgrade import Permit, UpgradeGate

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


@dataclass(frozen=True, slots=True)
class _Group:
    """Children that are checked and written together. A pass writes a group's changes, and a dry run lists them."""

    read: ReadChildren
    needs_write: Callable[[Child], bool]
    turn: Turn = Turn.NOT_NEEDED


class Children:
    """Manages the objects that stores own."""

    def __init__(
        self,
        kube: KubeClient,
        upgrades: UpgradeGate,
        *,
        config: Config,
        scaling_registry: ScalingRegistry,
        now: Callable[[], datetime],
    ) -> None:
        """Create the step. All stores share it."""
        self._kube = kube
        self._config = config
        self._scaling_registry = scaling_registry
        self._now = now
        self._altered = AlteredWrites()
        self._pause = RolloutPause(kube)
        self._kinds = KINDS if config.pod_monitor is None else (*KINDS, "PodMonitor")
        self._upgrades = upgrades

    async def reconcile(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Apply the children of a bound resource.

        After a problem, only the NetworkPolicy follows the spec. While the replicas must stay, the CronJob does too.
        """
        if (binding := outcome.binding) is None:
            return outcome
        resource = replace(resource, binding=binding)
        finding = await _catch_failure(self._adopt(resource, self._kinds))
        finding = await _catch_failure(self._upgrades.observe(resource)) or finding
        if await self._pause.is_needed(resource):
            not_paused = await _catch_failure(self._pause.pause(resource))
            not_banned = await _catch_failure(self._write_outdated(resource, self._select_eviction_ban(resource)))
            finding = outcome.problem or finding or not_paused
            # Many clusters refuse a budget that allows no eviction. That must not prevent a rescue.
            outcome = replace(outcome, are_pods_held=not not_paused, eviction_problem=not_banned)
            outcome = await self._reconcile_cron_job(resource, outcome)
        else:
            outcome = replace(outcome, are_pods_held=find_hold(resource) is not None)  # no pod runs
            is_blocked = is_rollout_blocked(binding, outcome.replicas)
            check = judge_topic(outcome.topic, outcome.first_offset)
            apply = partial(self._apply, resource, topic_id=binding.id, check=check, is_blocked=is_blocked)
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
        """Return a line for each change that `reconcile` would make, or for the conflict that forbids the changes.

        An upgrade that waits for its turn is listed too, because users read the plan to preview an upgrade.
        """
        identity = resource.identity
        if orphans := await self._find_orphans(resource, self._kinds, fresh=False):
            return [f"adopt {kind} {identity.name}" for kind in orphans]
        if await self._pause.is_needed(resource):
            return await self._plan_pause(resource)
        read = partial(self._read_children, resource, topic_id=topic_id, check=check, is_blocked=False)
        cached = await read(fresh=False)
        is_waiting = await self._upgrades.would_wait(resource, _find_deployment(cached))
        may_roll = decide_rollout(resource, _find_deployment(cached), check) is not RolloutDecision.AFTER_CHECK

        def is_shown(child: Child) -> bool:  # The mere record of a new generation is no change for the user.
            return _needs_write(resource, child, may_roll=may_roll) and is_outdated(identity, child)

        changes = await self._find_changes(identity, _Group(read, is_shown), cached)
        if isinstance(changes, Finding):
            return [changes.message]
        lines = [] if may_roll else [ROLLOUT_HELD.message]
        if may_roll and is_waiting:
            lines.append(WAITING_FOR_TURN.message)
        lines += _describe_changes(changes) + await self._plan_cron_job(resource)
        if may_roll and await self._pause.would_resume(resource):
            lines.append(f"resume Deployment {identity.name}")
        return lines

    async def _plan_pause(self, resource: Resource) -> list[str]:
        """Return the lines for a store with replicas that must stay."""
        lines = ["hold back rollouts: the pods may have the last copy of some data"]
        if await self._pause.would_pause(resource):
            lines.append(f"pause Deployment {resource.identity.name}")
        for group in filter(None, [self._select_eviction_ban(resource), await self._select_network_policy(resource)]):
            lines += _describe_changes(await self._find_changes(resource.identity, group))
        return lines + await self._plan_cron_job(resource)

    async def _reconcile_cron_job(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Apply or delete the CronJob, and add a failure to the outcome as a problem of the backups alone."""
        wanted = self._build_cron_job(self._upgrades.keep_image(resource))
        finding = await _catch_failure(self._adopt(resource, ["CronJob"]))
        needs_write = partial(needs_cron_job_write, resource, is_waiting=self._upgrades.is_waiting(resource))
        group = replace(self._select(resource, "CronJob", wanted), needs_write=needs_write)
        finding = finding or await _catch_failure(self._write_outdated(resource, group))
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
        group = self._select(resource, "CronJob", self._build_cron_job(resource))
        try:
            if await self._find_orphans(resource, ["CronJob"], fresh=False):
                return [f"adopt CronJob {resource.identity.name}"]
            return _describe_changes(await self._find_changes(resource.identity, group))
        except KubeRefused as error:
            return [str(error)]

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
        group = await self._select_network_policy(resource)
        return None if group is None else await self._write_outdated(resource, group)

    async def _select_network_policy(self, resource: Resource) -> _Group | None:
        """Return only an existing NetworkPolicy. A problem with another child must not delay a revocation."""
        identity, wanted = resource.identity, await self._build_network_policy(resource)
        if wanted is None or await self._kube.get_child("NetworkPolicy", identity.namespace, identity.name) is None:
            return None
        return self._select(resource, "NetworkPolicy", wanted)

    def _select_eviction_ban(self, resource: Resource) -> _Group:
        return self._select(resource, "PodDisruptionBudget", build_eviction_ban(resource))

    def _select(self, resource: Resource, kind: str, wanted: Manifest | None) -> _Group:
        """Return a group of one child, which is written whatever the state of the others."""

        async def read(*, fresh: bool) -> list[Child]:
            return [await self._read_child(resource, kind, wanted, fresh=fresh)]

        return _Group(read, partial(is_outdated, resource.identity))

    async def _apply(self, resource: Resource, *, topic_id: str, check: TopicCheck, is_blocked: bool) -> Finding | None:
        """Write the outdated children. Return None, or a conflict, `ROLLOUT_HELD` or `WAITING_FOR_TURN`.

        Raises:
            KubeUnavailable, KubeRefused: a request failed. Some children may have been written.
        """
        read = partial(self._read_children, resource, topic_id=topic_id, check=check, is_blocked=is_blocked)
        cached = await read(fresh=False)
        deployment = _find_deployment(cached)
        decision = decide_rollout(resource, deployment, check)
        async with self._upgrades.request_turn(resource, deployment, is_able=check is TopicCheck.PASSED) as permit:
            is_waiting = permit.turn is Turn.WAIT
            may_roll = decision is RolloutDecision.NOW or (decision is RolloutDecision.IN_TURN and not is_waiting)
            group = _Group(
                partial(read, permit=permit), partial(_needs_write, resource, may_roll=may_roll), permit.turn
            )
            conflict = await self._write_outdated(resource, group, () if is_waiting else cached)
        if decision is RolloutDecision.AFTER_CHECK:
            return conflict or ROLLOUT_HELD
        return conflict or (WAITING_FOR_TURN if is_waiting else None)

    async def _write_outdated(self, resource: Resource, group: _Group, cached: Sequence[Child] = ()) -> Finding | None:
        """Write the children that need it. Return the conflict that prevents this, if there is one."""
        changes = await self._find_changes(resource.identity, group, cached)
        if isinstance(changes, Finding):
            return changes
        for child, change in changes:
            written = replace(child, live=await self._write(resource, change, group.turn))
            self._altered.record(resource.identity, written, is_altered=group.needs_write(written))
        return None

    async def _find_changes(
        self, identity: Identity, group: _Group, cached: Sequence[Child] = ()
    ) -> Sequence[tuple[Child, Change]] | Finding:
        """Check all changes before the first write, so that a conflict or an invalid child changes nothing.

        `cached` has the group's children if the caller has read them.
        """

        def is_due(child: Child) -> bool:
            return group.needs_write(child) and not self._altered.is_current(identity, child)

        if not any(map(is_due, cached or await group.read(fresh=False))):
            return []
        # The cache lacks foreign objects and recent changes, so no write may depend on it.
        children = await group.read(fresh=True)
        if (foreign := find_foreign_child(identity, children)) is not None:
            return describe_conflict(foreign)
        return [(child, await self._dry_run(child)) for child in children if is_due(child)]

    async def _choose_spec(self, resource: Resource, deployment: JsonObject | None, *, keeps_brokers: bool) -> Spec:
        """Return the spec with the write mode, replica count, routing and brokers that the children should have now.

        With `keeps_brokers`, an existing Deployment keeps its brokers and its login.
        """
        write_mode = await self._choose_write_mode(resource, deployment)
        spec = structs.replace(
            resource.spec,
            write_mode=write_mode,
            replicas=count_replicas(resource.spec, deployment),
            service=self._scaling_registry.choose_service(resource),
        )
        if keeps_brokers and deployment is not None and (brokers := parse_bootstrap_servers(deployment)):
            spec = keep_applied_login(spec, deployment, brokers)
        return spec

    async def _choose_write_mode(self, resource: Resource, deployment: JsonObject | None) -> WriteMode:
        """Return the write mode for the pod template. ReplicaSets and pods are listed only while the mode changes."""
        identity, wanted = resource.identity, resource.spec.write_mode
        restore, binding = parse_restore_status(resource.status), resource.binding
        if binding is not None and binding.rescued and restore is not None and restore.is_pending:
            return WriteMode.LEADER  # Replicas of another mode would serve the empty topic.
        if deployment is not None and parse_template_mode(deployment) == wanted.value:
            return wanted
        if (
            deployment is not None
            and binding is not None
            and binding.rescued
            and has_other_topic(deployment, binding.id)
        ):
            return wanted  # The old pods write to no topic any more.
        selector = build_selector_text(identity)
        replica_sets = await self._kube.list_replica_sets(identity.namespace, selector)
        pods = await self._kube.list_pods(identity.namespace, selector, fresh=True)
        return choose_write_mode(wanted, Workload(deployment, replica_sets, pods))

    async def _read_children(
        self,
        resource: Resource,
        *,
        topic_id: str,
        check: TopicCheck,
        is_blocked: bool,
        fresh: bool,
        permit: Permit | None = None,
    ) -> list[Child]:
        """Return all children in the order of writing. Pods need the NetworkPolicy from their start.

        Without a permit, the Deployment is built as after the store's upgrade.
        """
        identity, config = resource.identity, self._config
        deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name, fresh=fresh)
        is_moving = deployment is not None and has_other_topic(deployment, topic_id)
        keeps_brokers = check is TopicCheck.TOPIC_UNSEEN and not is_moving
        spec = await self._choose_spec(resource, deployment, keeps_brokers=keeps_brokers)
        resource = replace(resource, spec=spec)

        read = partial(self._read_child, resource, fresh=fresh)
        owner = await name_owner(self._kube, identity)
        permit = permit or Permit(Turn.NOT_NEEDED, config.replica_image)
        manifest = build_deployment(resource, topic_id=topic_id, owner=owner, default_image=permit.image)
        if permit.turn is Turn.WAIT and deployment is not None:
            manifest = keep_template(resource, manifest, deployment)
        manifest = choose_strategy(manifest, deployment, topic_id=topic_id, is_blocked=is_blocked, move=resource.move)
        service = await self._kube.get_child("Service", identity.namespace, identity.name, fresh=fresh)
        version = await self._kube.get_version()
        children = [
            await read("NetworkPolicy", await self._build_network_policy(resource)),
            Child("Deployment", inherit(manifest, spec.inherited_metadata), deployment),
            await read("Service", build_service(resource, kubernetes_version=version, live=service)),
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
        except KubeFailure:
            return False

    def _build_cron_job(self, resource: Resource) -> Manifest | None:
        if (backup := resource.spec.backup) is None:
            return None
        is_suspended = are_backups_suspended(resource.spec, parse_restore_status(resource.status))
        is_suspended = is_suspended or lacks_recipients(resource)
        return build_cron_job(resource, backup, default_image=self._config.replica_image, is_suspended=is_suspended)

    async def _dry_run(self, child: Child) -> Change:
        if child.wanted is None:
            return Change(child.kind, None, child.live, f"delete {child.kind}")
        try:
            return plan_apply(child.wanted, child.live, dry_run=await self._kube.dry_run_child(child.wanted))
        except KubeRefused as error:
            fields = " and ".join(filter(None, [USER_FIELDS.get(child.kind), "spec.inheritedMetadata"]))
            effect = "" if child.kind == "CronJob" else ", so no child was changed"
            raise KubeRefused(f"the {child.kind} failed its dry run{effect}: {error}. Check {fields}") from error

    async def _write(self, resource: Resource, change: Change, turn: Turn) -> JsonObject | None:
        """Return the stored child; None after a deletion."""
        identity, manifest, live = resource.identity, change.manifest, change.live
        live_metadata = get_object(live or {}, "metadata")
        if manifest is None:
            await self._kube.delete_child(change.kind, identity.namespace, identity.name, uid=str(live_metadata["uid"]))
            return None
        if change.kind == "CronJob":
            manifest = add_settings_label(resource, manifest)
        if change.kind == "Deployment":
            manifest = add_upgrade_labels(resource, manifest, live or {}, turn, now=self._now())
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


def _describe_changes(changes: Sequence[tuple[Child, Change]] | Finding) -> list[str]:
    return [changes.message] if isinstance(changes, Finding) else [change.description for _, change in changes]


def _needs_write(resource: Resource, child: Child, *, may_roll: bool) -> bool:
    if child.kind == "Deployment" and child.live is not None:
        # Every generation is recorded. Otherwise the next upgrade would look like a change of the spec.
        return may_roll and (is_outdated(resource.identity, child) or not has_current_generation(resource, child.live))
    return is_outdated(resource.identity, child)


async def _catch_failure(step: Awaitable[Finding | None]) -> Finding | None:
    try:
        return await step
    except KubeFailure as error:
        return describe_failure(error)


def describe_failure(error: KubeFailure, prefix: str = "") -> Finding:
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

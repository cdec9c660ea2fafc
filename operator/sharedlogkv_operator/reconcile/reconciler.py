"""One pass over one resource. `Reconciler._converge` lists the steps, and each step has a module in this folder.

A pass is level-triggered: it compares the spec with the current state, so it can be interrupted anywhere and run again.
The order of the steps keeps data safe:

- Access rules are written first, so that no other problem prevents a revocation.
- The finalizer is set before the topic is created.
- The topic's id is written to the status before a replica gets it.
- A problem with the topic leaves running replicas alone.
- The replicas are asked before a child changes. If they may have the last copy, no step may end them.
- The status is written on every path. Events follow it, and annotations are removed last.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kafka import ListedTopic
from sharedlogkv_operator.clients.kafka_pool import KafkaAccess, KafkaClusters
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.children.second_deployment import name_second_deployment
from sharedlogkv_operator.core.errors import (
    FinalizerRefused,
    KafkaBusy,
    KafkaFailure,
    KubeFailure,
    ResourceGone,
    SpecInvalid,
)
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.backup_status import parse_backup_status
from sharedlogkv_operator.core.model.conditions import Finding, parse_conditions
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.resource import (
    PartialResource,
    Resource,
    WriteMode,
    parse_partial_resource,
    parse_resource,
)
from sharedlogkv_operator.core.move.request import may_move
from sharedlogkv_operator.core.status.ignored_fields import add_ignored_fields
from sharedlogkv_operator.core.topic.last_copy import find_hold
from sharedlogkv_operator.core.topic.rescue import advance_rescue
from sharedlogkv_operator.core.topic.topic import may_bind
from sharedlogkv_operator.reconcile import legacy
from sharedlogkv_operator.reconcile.access import AccessResult, AccessStep
from sharedlogkv_operator.reconcile.annotation_requests import LeaderTransfer, TakeOver
from sharedlogkv_operator.reconcile.backups import end_jobs, observe_backups
from sharedlogkv_operator.reconcile.children import Children
from sharedlogkv_operator.reconcile.deletion import Deletion
from sharedlogkv_operator.reconcile.dry_run import DryRun, find_pause
from sharedlogkv_operator.reconcile.encryption import EncryptionStep
from sharedlogkv_operator.reconcile.keeper import Keeper
from sharedlogkv_operator.reconcile.last_copy import LastCopyStep
from sharedlogkv_operator.reconcile.lost_revisions import LostRevisionsStep
from sharedlogkv_operator.reconcile.memory import MemoryStep
from sharedlogkv_operator.reconcile.move.run import MoveParts
from sharedlogkv_operator.reconcile.move.step import MoveStep
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from sharedlogkv_operator.reconcile.report import Reporter
from sharedlogkv_operator.reconcile.restore import RestoreStep
from sharedlogkv_operator.reconcile.saved_spec import keep_spec_whole
from sharedlogkv_operator.reconcile.schedule import BUSY_SECONDS, Result, schedule
from sharedlogkv_operator.reconcile.settled import SettledStore, is_settled
from sharedlogkv_operator.reconcile.topic import TopicStep
from sharedlogkv_operator.reconcile.upgrade import UpgradeGate


class Reconciler:
    """Runs passes. The caller ensures that two passes over the same resource never overlap."""

    def __init__(
        self,
        kube: KubeClient,
        kafka: KafkaClusters,
        *,
        replica_client: ReplicaClient,
        config: Config,
        scaling_registry: ScalingRegistry,
        instance: str,
        now: Callable[[], datetime],
        enqueue: Callable[[str], None] = lambda key: None,
    ) -> None:
        """Create the steps.

        Args:
            kube: the API server.
            kafka: the Kafka clusters.
            replica_client: the client for the replicas' admin port.
            config: the operator's settings.
            scaling_registry: the autoscaler's latest decisions, for the status.
            instance: the name of this process, for events.
            now: returns the time, with its zone.
            enqueue: requests a pass of the store `namespace/name`.
        """
        self._kafka = access = KafkaAccess(kube, kafka)
        self._kube = kube
        self._now = now
        self._access = AccessStep(kube, now=now)
        self._prefixes = config.allowed_topics
        self._upgrades = UpgradeGate(kube, config=config, now=now, enqueue=enqueue)
        self._children = Children(kube, self._upgrades, config=config, scaling_registry=scaling_registry, now=now)
        self._observer = ReplicaObserver(kube, replica_client, now=now)
        self._memory = MemoryStep(self._observer, now=now)
        self._reporter = Reporter(
            kube, scaling_registry=scaling_registry, instance=instance, now=now, lease=config.lease
        )
        self._topic = TopicStep(kube, access, self._observer, prefixes=self._prefixes, now=now)
        self._move = MoveStep(MoveParts(kube, self._topic, self._observer, replica_client, self._memory, now))
        self._keeper = Keeper(kube, self._reporter, now=now)
        self._lost_revisions = LostRevisionsStep(kube, access, self._observer, replica_client, now=now)
        self._leader_transfer = LeaderTransfer(self._observer, replica_client, now=now)
        self._take_over = TakeOver(self._observer, replica_client, now=now)
        self._deletion = Deletion(kube, access, self._observer, self._reporter, prefixes=self._prefixes, now=now)
        self._encryption = EncryptionStep(kube, default_image=config.replica_image)
        self._migration = legacy.Migration(kube)
        self._restore = RestoreStep(kube, default_image=config.replica_image, now=now)
        self._last_copy = LastCopyStep(
            kube, self._observer, replica_client, self._upgrades, default_image=config.replica_image, now=now
        )
        self._dry_run = DryRun(
            self._access, self._topic, self._encryption, self._children, self._observer, self._restore, now=now
        )

    async def reconcile(self, namespace: str, name: str) -> Result:
        """Run one pass over the resource. It may be cancelled at any await.

        Raises:
            KubeUnavailable, KubeRefused: the resource can't be read, or its status can't be written.
        """
        try:
            return await self._run(namespace, name, fresh=False)
        except ResourceGone:
            return Result(None)
        finally:
            self._upgrades.end_pass(namespace, name)

    async def check(self, last: Result) -> Result | None:
        """Update the status of a settled store, given its `last` result. Return None if the store needs a pass.

        Raises:
            KubeUnavailable, KubeRefused, ResourceGone: the status can't be written.
        """
        store = last.settled
        assert store is not None, "only a settled store is checked"
        raw = await self._kube.get_resource(store.resource.identity.namespace, store.resource.identity.name)
        if raw is None or not await self._access.is_current(store.resource, store.access):
            return None
        resource = replace(store.resource.after_write(raw), raw=raw)
        if resource.binding != store.outcome.binding:  # Another program has changed the status.
            return None
        if store.outcome.replicas is not None and not store.outcome.replicas.pods:
            return last
        outcome = replace(store.outcome, replicas=await self._observer.observe(resource))
        if not store.has_same_replicas(outcome.replicas) or self._memory.would_resize(resource, outcome.replicas):
            return None
        outcome = await self._lost_revisions.reconcile(resource, outcome)
        return await self._report(resource, outcome, settled=replace(store, outcome=outcome))

    async def list_topics(self, resource: Resource, names: Sequence[str]) -> Mapping[str, ListedTopic]:
        """Return `KafkaAdmin.list_topics` with the cluster and the login of this store."""
        async with self._kafka.borrow(resource) as admin:
            return await admin.list_topics(names)

    async def report_bug(self, namespace: str, name: str, error: Exception) -> None:
        """Show in the status that a pass raised an unexpected exception.

        Raises:
            KubeUnavailable, KubeRefused: as `reconcile`.
        """
        raw = await self._kube.get_resource(namespace, name)
        if raw is not None:
            message = f"a bug in the operator, see its log: {type(error).__name__}: {error}"
            await self._fail(parse_partial_resource(raw), Finding(Reason.INTERNAL_ERROR, message))

    async def _run(self, namespace: str, name: str, *, fresh: bool) -> Result:
        """Read the resource, and choose the kind of pass."""
        raw = await self._kube.get_resource(namespace, name, fresh=fresh)
        if raw is None:
            self._observer.forget(namespace, name)
            self._upgrades.forget(namespace, name)
            self._lost_revisions.forget(namespace, name)
            self._memory.forget(namespace, name)
            self._move.forget(namespace, name)
            return Result(None, after_seconds=await self._keeper.expire(namespace, name))
        stored, pruned = await keep_spec_whole(self._kube, parse_partial_resource(raw))
        try:
            resource = add_ignored_fields(legacy.translate(parse_resource(stored.raw)), pruned)
        except SpecInvalid as error:
            return await self._fail(stored, Finding(Reason.SPEC_INVALID, str(error)))
        is_deleted = resource.identity.deletion_time is not None
        if not fresh and (is_deleted or may_bind(resource) or may_move(resource)):
            # Deleting, binding or leaving a topic can't be undone, so it must not follow a cached spec.
            return await self._run(namespace, name, fresh=True)
        resource = await self._move.keep_bound_kafka(resource)
        pause = None if resource.is_mid_move else find_pause(resource)
        if not is_deleted and await self._migration.prepare(resource, is_paused=pause is not None):
            return await self._run(namespace, name, fresh=True)
        try:
            if is_deleted:
                return await self._report(resource, await self._deletion.finalize(resource))
            if not resource.is_mid_move and (refusal := self._prefixes.find_refusal(resource)) is not None:
                return await self._refuse(resource, refusal)
            if pause is not None:
                resource, move = await self._move.plan(resource)
                outcome = await self._dry_run.plan(await self._memory.plan(resource), pause, move=move)
                outcome = (await self._access.check_paused(resource)).add_to(outcome)
                return await self._report(resource, await self._lost_revisions.reconcile(resource, outcome))
            resource = await self._reporter.acknowledge(resource)
            return await self._converge(resource)
        except FinalizerRefused as error:
            problem = Finding(Reason.CHILD_REFUSED, str(error))
            return await self._report(resource, Outcome(None, resource.binding, problem))
        except KafkaBusy:
            conditions = tuple(parse_conditions(resource.raw).values())
            last = parse_backup_status(resource.status).last_success
            return Result(conditions, after_seconds=BUSY_SECONDS, was_tried=False, last_backup=last)

    async def _converge(self, resource: Resource) -> Result:
        """Bring the Secrets, the topic and the other children in line with the spec."""
        access = await self._access.reconcile(resource)
        resource = await self._deletion.update_finalizer(resource)
        resource, outcome = await self._move.reconcile(resource)
        resource, outcome = await self._migration.orphan_old_replicas(resource, access.add_to(outcome))
        resource, outcome = await self._observe(resource, outcome)
        outcome = await self._children.reconcile(self._memory.resize(resource, outcome.replicas), outcome)
        outcome = access.clients.add_to(await self._observer.check(resource, outcome))
        resource, outcome = await self._move.finish(resource, outcome)
        outcome = await self._keep_pods(resource, outcome)
        outcome = await self._lost_revisions.reconcile(resource, outcome)
        outcome = await self._restore.reconcile(self._upgrades.keep_image(resource), outcome)
        outcome = await self._last_copy.back_up(resource, outcome)
        outcome = await self._last_copy.accept_damage(resource, outcome)
        outcome = advance_rescue(resource, outcome)
        outcome = await self._migration.stop_old_replicas(resource, outcome)
        outcome = await self._leader_transfer.advance(resource, outcome)
        outcome = await self._take_over.advance(resource, outcome)
        return await self._report(resource, outcome, settled=await self._remember(resource, outcome, access))

    async def _keep_pods(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Let the pods outlive the resource while its manifest alone would not bring the data back."""
        is_moving = resource.is_moving or (outcome.replicas is not None and outcome.replicas.has_second_pods)
        is_needed = bool(find_hold(resource) or is_moving) and not resource.spec.topic.is_reclaimed
        topic_id = resource.move and resource.move.topic_id
        second = name_second_deployment(resource.identity, topic_id) if topic_id else None
        return await self._keeper.reconcile(resource, outcome, is_needed=is_needed, second_deployment=second)

    async def _remember(self, resource: Resource, outcome: Outcome, access: AccessResult) -> SettledStore | None:
        """Return the inputs and results that a later check needs; None if an input could not be read."""
        try:
            login = await self._kafka.read_login(resource)
        except (KafkaBusy, KafkaFailure, KubeFailure):
            return None
        return SettledStore(replace(resource, raw={}), outcome, access.inputs, login) if access.inputs else None

    async def _observe(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Ask the replicas, and record the keys for new pods, and the pods that must stay."""
        resource, outcome = await self._encryption.reconcile(resource, await self._observer.check(resource, outcome))
        return await self._last_copy.record(resource, outcome)

    async def _refuse(self, resource: Resource, refusal: Finding) -> Result:
        """Report that the namespace may not use the topic. This sends no request to Kafka, and starts no store.

        A running store keeps its replicas, so that a mistake in the operator's settings causes no outage. Its children
        still follow the spec, because certificates expire and tokens are revoked.
        """
        outcome = Outcome(
            refusal,
            resource.binding,
            replicas=await self._observer.observe(resource),
            wants_leader=resource.spec.write_mode is WriteMode.LEADER,
            pause=find_pause(resource),
        )
        if outcome.replicas is not None and outcome.pause is None:
            access = await self._access.reconcile(resource)
            resource, outcome = await self._observe(resource, outcome)
            resized = self._memory.resize(resource, outcome.replicas)
            outcome = await self._children.reconcile(resized, access.add_to(outcome))
            outcome = await self._keep_pods(resource, access.clients.add_to(outcome))
            outcome = await self._last_copy.back_up(resource, outcome)
        return await self._report(resource, await self._lost_revisions.reconcile(resource, outcome))

    async def _fail(self, resource: PartialResource, problem: Finding) -> Result:
        """Report a problem that prevents the whole pass."""
        return await self._report(resource, await self._deletion.retry_or_give_up(resource.identity, problem))

    async def _report(
        self, resource: PartialResource, outcome: Outcome | Result, *, settled: SettledStore | None = None
    ) -> Result:
        """Write status and events, and schedule the next pass. A finished deletion already has its result.

        The result has `settled` if the store turns out to be settled.
        """
        if isinstance(outcome, Result):
            return outcome
        blocking_jobs: list[JsonObject] = []
        if isinstance(resource, Resource):  # The CronJob runs whatever the pass has done, so its results always count.
            outcome, blocking_jobs = await observe_backups(self._kube, resource, outcome, now=self._now())
            outcome = self._memory.report(resource, outcome)
        outcome = await self._upgrades.add_halt(resource, outcome)
        backups = outcome.backups or parse_backup_status(resource.status)
        status, conditions = await self._reporter.conclude(resource, outcome)
        outcome = await self._upgrades.conclude(resource, outcome, conditions)
        await end_jobs(self._kube, resource.identity, blocking_jobs)
        for annotation in outcome.finished_annotations:
            await self._kube.remove_annotation(resource.identity, annotation, value=resource.annotations[annotation])
        if not (isinstance(resource, Resource) and is_settled(resource, outcome, status)):
            settled = None
        return replace(schedule(outcome, conditions), last_backup=backups.last_success, settled=settled)

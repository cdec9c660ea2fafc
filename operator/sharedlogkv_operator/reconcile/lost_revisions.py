"""The step of a pass that remembers how far the log has come, and reports lost revisions to the replicas.

`core/model/log_progress.py` finds a lost end, and `core/topic/lost_revisions.py` lists all losses. A ReadOnly
store is left out, because only the program that writes the topic could skip revisions.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from msgspec import structs

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.clients.kafka_pool import KafkaAccess
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.replicas import ReplicaClient
from sharedlogkv_operator.core.children.manifests import build_selector_text
from sharedlogkv_operator.core.errors import KafkaBusy, KafkaFailure, KubeFailure
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE
from sharedlogkv_operator.core.model.log_progress import (
    Progress,
    choose_recorded_progress,
    compare_progress,
    find_writer,
    may_end_early,
    parse_progress,
    read_progress,
    recall_progress,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import Resource, TopicBinding, WriteMode
from sharedlogkv_operator.core.topic.lost_revisions import (
    add_pending_skip,
    describe_pending_skip,
    estimate_last_revision,
    may_have_old_keys,
)
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.replicas import NO_RECIPIENT, ReplicaObserver
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS

EARLY_END_GRACE: Final = timedelta(seconds=3)
"""A low end counts only if a pass after this time confirms it. Brokers learn of a new leader at different times."""

TOO_OLD: Final = "their image is too old for that; remove spec.image, or set it to the operator's version"


@dataclass(slots=True)
class _Memory:
    """The knowledge about one store that is not worth a write of its status."""

    progress: Progress | None = None
    early_end_since: datetime | None = None


@dataclass(frozen=True)
class LostRevisionsStep:
    """Runs after the replicas were observed. It raises no error: a failed request is repeated in the next pass."""

    kube: KubeClient
    kafka: KafkaAccess
    observer: ReplicaObserver
    replica_client: ReplicaClient
    now: Callable[[], datetime]
    _memories: dict[tuple[str, str], _Memory] = field(default_factory=dict)

    async def reconcile(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Add the log's progress and a pending skip to the outcome. The replicas of a paused store get no report."""
        binding, replicas = outcome.binding, outcome.replicas
        if binding is None or replicas is None or outcome.is_moving or resource.spec.write_mode is WriteMode.READ_ONLY:
            return outcome
        memory = self._memories.setdefault((resource.identity.namespace, resource.identity.name), _Memory())
        reports = {pod: report for pod, report in replicas.logs.items() if report.log.id == binding.id}
        recorded, writer = parse_progress(resource.status), find_writer(reports.values())
        if binding.rescued and recorded is not None and recorded.topic_id != binding.id:
            recorded = None  # The restore skips the revisions of the former topic, and nothing is lost.
        known = recall_progress(recorded, memory.progress, topic_id=binding.id)
        progress, is_lost = (known, False) if writer is None else compare_progress(known, writer)
        is_silent = any(pod.is_ready and pod.name not in replicas.logs for pod in replicas.pods)
        is_doubtful = may_end_early(progress, reports.values(), is_replica_silent=is_silent)
        if self._confirm(memory, is_doubtful and await self._ends_early(resource, outcome, progress)):
            progress, is_lost = Progress(binding.id), True
        memory.progress = progress
        if is_lost:
            log.warning("the topic has lost revisions", resource=resource.identity.key, revision=known.revision)
            binding = add_pending_skip(binding, estimate_last_revision(known.revision, resource.spec.write_mode))
        if writer is not None:
            binding = await self._update_skip(resource, binding, writer)
        outcome = replace(outcome, binding=binding, progress=choose_recorded_progress(recorded, progress))
        if memory.early_end_since is not None or (binding.skips_after_rollout and replicas.pods):
            outcome = _requeue(outcome)
        return await self._request_skip(resource, outcome, binding, replicas, reports)

    def forget(self, namespace: str, name: str) -> None:
        """Drop the memory of a store that no longer exists."""
        self._memories.pop((namespace, name), None)

    async def _ends_early(self, resource: Resource, outcome: Outcome, known: Progress) -> bool:
        """Return True if Kafka says now that the bound topic ends below the known position."""
        if outcome.topic is None or outcome.topic.reason not in TOPIC_USABLE:
            return False  # Another topic may have the name.
        try:
            async with self.kafka.borrow(resource) as admin:
                end = await admin.read_end_offset(resource.spec.topic.name)
        except (KafkaBusy, KafkaFailure, KubeFailure):
            return False
        return end is not None and end < known.position

    def _confirm(self, memory: _Memory, ends_early: bool) -> bool:
        """Return True once the log has ended early in each pass during `EARLY_END_GRACE`."""
        since = memory.early_end_since or self.now()
        is_confirmed = ends_early and self.now() - since >= EARLY_END_GRACE
        memory.early_end_since = since if ends_early and not is_confirmed else None
        return is_confirmed

    async def _update_skip(self, resource: Resource, binding: TopicBinding, writer: ReplicaStatus) -> TopicBinding:
        """Return the binding without a skip that has happened, and with a due skip for an accepted loss."""
        if binding.pending_skip is not None and writer.store.has_skipped(binding.pending_skip):
            binding = structs.replace(binding, pending_skip=None)
        if not binding.skips_after_rollout:
            return binding
        try:
            pods = await self.kube.list_pods(resource.identity.namespace, build_selector_text(resource.identity))
        except KubeFailure:
            return binding
        if may_have_old_keys(pods, binding, now=self.now()):
            return binding
        return add_pending_skip(structs.replace(binding, skips_after_rollout=False), read_progress(writer).revision)

    async def _request_skip(
        self,
        resource: Resource,
        outcome: Outcome,
        binding: TopicBinding,
        replicas: Replicas,
        reports: Mapping[str, ReplicaStatus],
    ) -> Outcome:
        """Tell the replicas of a pending skip, and describe it in the outcome."""
        revision = binding.pending_skip
        if revision is None:
            return outcome
        able = {pod for pod, report in reports.items() if report.store.skipped_to is not None}
        if outcome.pause is not None:
            obstacle = "the store is paused"
        elif replicas.wanted == replicas.deployment.replicas == 0:
            obstacle = "they do so when the store starts"
            lost_revision = max(revision, binding.lost_revision or 0)
            outcome = replace(outcome, binding=structs.replace(binding, lost_revision=lost_revision))
        elif reports and not able:
            obstacle = TOO_OLD
        else:
            addresses = [pod.ip for pod in replicas.pods if pod.name in able and pod.ip is not None]
            obstacle, outcome = await self._report(resource, addresses, revision), _requeue(outcome)
        return replace(outcome, pending_skip=describe_pending_skip(binding, obstacle))

    async def _report(self, resource: Resource, addresses: list[str], revision: int) -> str:
        """Report to all replicas, because each may write next. Return the problem if no replica has accepted."""
        if not addresses:
            return NO_RECIPIENT
        command = partial(self.replica_client.report_lost_revisions, through=revision)
        problems = await asyncio.gather(*(self.observer.send(resource.identity, ip, command) for ip in addresses))
        return problems[0] if all(problems) else ""


def _requeue(outcome: Outcome) -> Outcome:
    return replace(outcome, requeue_seconds=outcome.requeue_seconds or SOON_SECONDS)

"""The workers, which take keys (`namespace/name`) from the queue and run passes.

After each pass or check, the store is queued again: after the resync interval, or after a back-off if the pass failed.
A settled store then gets only a check. It gets a pass after a change, or as a safeguard (`reconcile.settled`).
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import aclosing
from typing import Final

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.core.errors import OperatorError
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.manager.queue import Backoff, QueueStopped, WorkQueue
from sharedlogkv_operator.manager.settled_stores import Entry, SettledStores
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.schedule import Result

BACKOFF: Final = Backoff(base_seconds=0.5, limit_seconds=30.0)
PASS_SECONDS: Final = 60.0
"""Deadline of a pass. Each request in it has a shorter deadline."""

STUCK_SECONDS: Final = 120.0
"""Time without progress after which the liveness probe fails."""

RESYNC_JITTER: Final = 0.2

SAFEGUARD_CHECKS: Final = 40
"""A settled store gets a pass after about this many checks, in case a change went unnoticed."""

CLUSTER_SHARE: Final = 0.75
"""The share of the workers that the stores of one Kafka cluster may occupy, so that a dead one delays no others."""


class Controller:
    """A work queue and its workers."""

    def __init__(
        self,
        reconciler: Reconciler,
        *,
        metrics: Metrics,
        workers: int,
        resync_seconds: float,
        chance: Callable[[], float],
        find_cluster: Callable[[str], str] = lambda key: key,
        is_watched: Callable[[str], bool] = lambda namespace: True,
    ) -> None:
        """Create the controller in the running event loop.

        Args:
            reconciler: runs the passes.
            metrics: counts the passes.
            workers: maximum number of concurrent passes.
            resync_seconds: average interval between the passes or checks of an unchanged store.
            chance: returns a random number from 0 to 1.
            find_cluster: returns the Kafka cluster of a store.
            is_watched: returns True if all watches of a namespace work.
        """
        self.queue = WorkQueue(
            backoff=BACKOFF,
            chance=chance,
            find_group=find_cluster,
            group_limit=max(1, int(workers * CLUSTER_SHARE)),
            on_add=metrics.queue_adds.inc,
            on_retry=metrics.queue_retries.inc,
        )
        self._reconciler = reconciler
        self._metrics = metrics
        self._workers = workers
        self._resync_seconds = resync_seconds
        self._chance = chance
        self._is_watched = is_watched
        self._results: dict[str, Result] = {}
        self._settled = SettledStores(
            reconciler.list_topics,
            choose_interval=lambda: self._add_jitter(resync_seconds),
            wake=lambda key: self.queue.add_after(key, 0),  # Edits go first if a thousand stores wake.
        )
        self._clock = asyncio.get_running_loop().time
        self._ticked_at = self._clock()

    async def run(self) -> None:
        """Run the workers until `stop`.

        Raises:
            ExceptionGroup: a bug outside a pass ended a worker. The other workers are cancelled.
        """
        async with aclosing(self._settled), asyncio.TaskGroup() as group:
            for _ in range(self._workers):
                group.create_task(self._work())

    def stop(self) -> None:
        """Start no more passes. `run` returns when the running passes have ended."""
        self.queue.stop()

    def find_stall(self) -> str | None:
        """Return the reason why the workers are stuck, or None."""
        if self.queue.longest_run_seconds > STUCK_SECONDS:
            return f"a reconcile has run for {self.queue.longest_run_seconds:.0f} s"
        silence = self._clock() - self._ticked_at
        # A long queue alone is no stall: a restarted operator would begin with the same queue.
        if min(self.queue.oldest_wait_seconds, silence) > STUCK_SECONDS:
            return f"a resource has waited for {self.queue.oldest_wait_seconds:.0f} s"
        # Every store is checked regularly, so passes must keep ending while a store exists.
        if self._results and silence > max(STUCK_SECONDS, 2 * self._resync_seconds):
            return f"no reconcile has ended for {silence:.0f} s"
        return None

    def update_gauges(self) -> None:
        """Update the gauges."""
        self._metrics.set_queue_gauges(self.queue.depth, self.queue.oldest_wait_seconds, self.queue.longest_run_seconds)
        self._metrics.set_store_conditions({key: each.conditions or () for key, each in self._results.items()})
        self._metrics.set_last_backups({key: each.last_backup for key, each in self._results.items()})

    def find_recent_statuses(self, key: str, max_age_seconds: float) -> Mapping[str, ReplicaStatus] | None:
        """Return the replicas' statuses from a settled store's last check; None if they are too old."""
        entry = self._settled.get(key)
        is_recent = entry is not None and self._clock() - entry.checked_at <= max_age_seconds
        return replicas.statuses if entry and is_recent and (replicas := entry.store.outcome.replicas) else None

    async def _work(self) -> None:
        while True:
            try:
                key = await self.queue.get()
            except QueueStopped:
                return
            try:
                self._schedule_next(key, await self._check_or_pass(key))
            finally:
                self._ticked_at = self._clock()
                self.queue.done(key)
            await asyncio.sleep(0)  # A check can end without yielding to the event loop.

    async def _check_or_pass(self, key: str) -> Result | None:
        """Run a check if that is enough, and otherwise a pass. Return None after a failure."""
        namespace, _, name = key.partition("/")
        entry = self._settled.get(key) if self._is_watched(namespace) and not self.queue.has_changed(key) else None
        if entry is not None and entry.checks_left and (result := await self._check(key, entry)) is not None:
            return result
        self._settled.remove(key)
        with self._metrics.reconcile_seconds.time():
            result = await self._run_pass(key, namespace, name)
        if result is not None and result.settled is not None:
            checks = round(SAFEGUARD_CHECKS * (0.5 + self._chance()))
            self._settled.add(key, Entry(result.settled, self._clock(), checks))
        return result

    async def _check(self, key: str, entry: Entry) -> Result | None:
        """Run a check. Return None if a pass is needed. After a failed check, that pass reports the problem."""
        entry.checks_left -= 1
        try:
            async with asyncio.timeout(PASS_SECONDS / 2):
                result = await self._reconciler.check(self._results[key])
        except (OperatorError, TimeoutError):
            return None
        except Exception as error:  # noqa: BLE001 -- the supervising loop: a bug in one check must not end the others
            log.exception("a check failed because of a bug", error, resource=key)
            return None
        if result is None or result.settled is None:
            self._settled.remove(key)
        else:
            entry.store, entry.checked_at = result.settled, self._clock()
        return result

    async def _run_pass(self, key: str, namespace: str, name: str) -> Result | None:
        """Run one pass. Return None if it failed."""
        try:
            async with asyncio.timeout(PASS_SECONDS):
                return await self._reconciler.reconcile(namespace, name)
        except (OperatorError, TimeoutError) as error:
            log.warning("a reconcile failed", resource=key, error=str(error) or type(error).__name__)
        except Exception as error:  # noqa: BLE001 -- the supervising loop: a bug in one pass must not end the others
            log.exception("a reconcile failed because of a bug", error, resource=key)
            await self._report_bug(key, error)
        return None

    async def _report_bug(self, key: str, error: Exception) -> None:
        namespace, _, name = key.partition("/")
        try:
            async with asyncio.timeout(PASS_SECONDS):
                await self._reconciler.report_bug(namespace, name, error)
        except (OperatorError, TimeoutError) as second:
            log.warning("the bug is not shown in the status", resource=key, error=str(second))
        except Exception as second:  # noqa: BLE001 -- the same bug may also break the report
            log.exception("the bug is not shown in the status", second, resource=key)

    def _schedule_next(self, key: str, result: Result | None) -> None:
        """Count the result and schedule the next pass or check."""
        if result is None:
            self._metrics.reconciles.labels("error").inc()
            self._metrics.reconcile_errors.inc()
            self.queue.add_backed_off(key)
            return
        if result.conditions is None:
            self._metrics.reconciles.labels("success").inc()
            self._metrics.topics_kept.inc(result.has_kept_topic)
            self._results.pop(key, None)
            self.queue.forget(key)
            if result.after_seconds is not None:  # Its pods outlive it for this time.
                self.queue.add_after(key, result.after_seconds)
            return
        self._results[key] = result
        if result.backs_off:
            self._metrics.reconciles.labels("requeue").inc()
            self.queue.add_backed_off(key)
            return
        self._metrics.reconciles.labels("success" if result.after_seconds is None else "requeue").inc()
        if result.was_tried:
            self.queue.forget(key)
        self.queue.add_after(key, self._add_jitter(result.after_seconds or self._resync_seconds))

    def _add_jitter(self, seconds: float) -> float:
        """Vary a delay, to spread the work for stores that were created together."""
        return seconds * (1 + RESYNC_JITTER * (2 * self._chance() - 1))

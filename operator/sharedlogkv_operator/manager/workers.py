"""The workers, which take keys (`namespace/name`) from the queue and run passes.

Every pass schedules the next pass of its store: after the resync interval, or after a back-off if it failed.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Final

from sharedlogkv_operator.core.errors import OperatorError
from sharedlogkv_operator.core.model.backup_status import Backup
from sharedlogkv_operator.core.model.conditions import Condition
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.manager.queue import Backoff, QueueStopped, WorkQueue
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.schedule import Result

BACKOFF: Final = Backoff(base_seconds=0.5, limit_seconds=30.0)
PASS_SECONDS: Final = 60.0
"""Deadline of a pass. Each request in it has a shorter deadline."""

STUCK_SECONDS: Final = 120.0
"""Time without progress after which the liveness probe fails."""

RESYNC_JITTER: Final = 0.2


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
    ) -> None:
        """Create the controller in the running event loop.

        Args:
            reconciler: runs the passes.
            metrics: counts the passes.
            workers: maximum number of concurrent passes.
            resync_seconds: average interval between the passes of an unchanged store.
            chance: returns a random number from 0 to 1.
        """
        self.queue = WorkQueue(
            backoff=BACKOFF, chance=chance, on_add=metrics.queue_adds.inc, on_retry=metrics.queue_retries.inc
        )
        self._reconciler = reconciler
        self._metrics = metrics
        self._workers = workers
        self._resync_seconds = resync_seconds
        self._chance = chance
        self._conditions: dict[str, tuple[Condition, ...]] = {}
        self._backups: dict[str, Backup | None] = {}
        self._clock = asyncio.get_running_loop().time
        self._ticked_at = self._clock()

    async def run(self) -> None:
        """Run the workers until `stop`.

        Raises:
            ExceptionGroup: a bug outside a pass ended a worker. The other workers are cancelled.
        """
        async with asyncio.TaskGroup() as group:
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
        if self._conditions and silence > max(STUCK_SECONDS, 2 * self._resync_seconds):
            return f"no reconcile has ended for {silence:.0f} s"
        return None

    def update_gauges(self) -> None:
        """Update the gauges."""
        self._metrics.set_queue_gauges(self.queue.depth, self.queue.oldest_wait_seconds, self.queue.longest_run_seconds)
        self._metrics.set_store_conditions(self._conditions)
        self._metrics.set_last_backups(self._backups)

    async def _work(self) -> None:
        while True:
            try:
                key = await self.queue.get()
            except QueueStopped:
                return
            started = time.monotonic()
            try:
                self._schedule_next(key, await self._run_pass(key))
            finally:
                self._ticked_at = self._clock()
                self._metrics.reconcile_seconds.observe(time.monotonic() - started)
                self.queue.done(key)

    async def _run_pass(self, key: str) -> Result | None:
        """Run one pass. Return None if it failed."""
        namespace, _, name = key.partition("/")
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
        """Count the result and schedule the next pass."""
        if result is None:
            self._metrics.reconciles.labels("error").inc()
            self._metrics.reconcile_errors.inc()
            self.queue.add_backed_off(key)
            return
        if result.conditions is None:
            self._metrics.reconciles.labels("success").inc()
            self._metrics.topics_kept.inc(result.has_kept_topic)
            self._conditions.pop(key, None)
            self._backups.pop(key, None)
            self.queue.forget(key)
            return
        self._conditions[key] = result.conditions
        self._backups[key] = result.last_backup
        if result.backs_off:
            self._metrics.reconciles.labels("requeue").inc()
            self.queue.add_backed_off(key)
            return
        self._metrics.reconciles.labels("success" if result.after_seconds is None else "requeue").inc()
        if result.was_tried:
            self.queue.forget(key)
        seconds = self._resync_seconds if result.after_seconds is None else result.after_seconds
        # The jitter spreads the passes of stores that were created together.
        self.queue.add_after(key, seconds * (1 + RESYNC_JITTER * (2 * self._chance() - 1)))

"""Writes with an `Idempotency-Key` at the beginning of each fault, and their retries at each new leader.

- A write is in the log at most once, and each success names its revision.
- A write whose only attempt got 503 is never in the log.
- A retry gets the status of the first attempt. Another request with the same key gets 422.
"""

import asyncio
import itertools
from collections.abc import AsyncIterator, Coroutine, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any, Final

from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.replication.start.progress import Source
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene, send_once

_DELAY_SECONDS: Final = 15.0
"""Longest time from the sending of a retry until a leader gets it."""
_RETRIES: Final = 3  # at each new leader


@dataclass(slots=True, kw_only=True)
class _Write:
    """A write. `name` is its value and its `Idempotency-Key`. `revisions` are those of its records."""

    name: str
    key: str
    is_conditional: bool
    sent_at: float
    term: int
    processes: list[object]
    statuses: list[int | None] = field(default_factory=list)
    revisions: list[int] = field(default_factory=list)


class Retries:
    """The writes and retries of one round, on keys with `prefix`."""

    def __init__(self, scene: Scene, prefix: str) -> None:
        self._scene = scene
        self._prefix = prefix
        self._chance = scene.world.chance(prefix)
        self._numbers = itertools.count()
        self._writes: dict[bytes, _Write] = {}
        self._loop = asyncio.get_running_loop()
        self._tasks: list[asyncio.Task[None]] | None = None
        scene.model.listeners.append(self._add_batch)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Accept events during the block, and then wait for the answers."""
        self._tasks = tasks = []
        yield
        self._tasks = None
        await asyncio.gather(*tasks)

    def on_fault(self, victim: str) -> None:
        """Send a new write to each replica, and a further one that the victim may get from a peer."""
        hosts = self._scene.hosts
        for host in (*hosts, hosts[hosts.index(victim) - 1]):
            self._start(self._write(host))

    def on_claim(self, claimant: str) -> None:
        """Repeat the oldest write that the store must remember, the newest one, and some others."""
        writes = [write for write in self._writes.values() if self._may_repeat(write)]
        for write in writes and [writes[0], writes[-1], *self._chance.choices(writes, k=_RETRIES)]:
            self._start(self._attempt(write, claimant))

    def _start(self, job: Coroutine[Any, Any, None]) -> None:
        if self._tasks is None:
            job.close()
        else:
            self._tasks.append(self._loop.create_task(job))

    def _may_repeat(self, write: _Write) -> bool:
        is_remembered = self._scene.now < write.sent_at + self._scene.settings.compaction_lag_seconds - _DELAY_SECONDS
        return is_remembered and write.statuses not in ([], [503])

    async def _write(self, host: str) -> None:
        scene, chance = self._scene, self._chance
        write = _Write(
            name=f"{self._prefix}{next(self._numbers)}",
            key=f"{self._prefix}{chance.randrange(2)}",
            is_conditional=chance.random() < 0.25,
            sent_at=scene.now,
            term=scene.model.header.term,
            processes=[replica.process for replica in scene.replicas],
        )
        self._writes[write.name.encode()] = write
        if chance.random() < 0.25:  # two attempts meet in one batch, or in neighbouring ones
            write.statuses.append(None)
            self._start(self._attempt(write, chance.choice(scene.hosts)))
        await self._attempt(write, host)
        has_leader = any(replica.has_term for replica in scene.replicas)
        scene.reach(Rare.WRITTEN_WITHOUT_LEADER, when=write.statuses[-1] == 504 and write.revisions and not has_leader)
        scene.reach(Rare.REFUSED_WRITE, when=write.statuses == [503])
        if 412 in write.statuses:  # let the condition hold for the retry
            await send_once(host, "DELETE", f"/v1/kv/{write.key}")
        if write.statuses != [204] and self._may_repeat(write):
            await self._attempt(write, chance.choice(scene.hosts))

    async def _attempt(self, write: _Write, host: str) -> None:
        scene, was_written = self._scene, bool(write.revisions)
        is_misuse = was_written and self._chance.random() < 0.1
        headers = {"Idempotency-Key": write.name} | ({"If-None-Match": "*"} if write.is_conditional else {})
        body = b"other" if is_misuse else write.name.encode()
        answer = await send_once(host, "PUT", f"/v1/kv/{write.key}", headers=headers, body=body)
        status = answer and answer.status
        if status not in (None, 503, 504, *((422,) if is_misuse else (204, 412))):
            scene.breach(f"{host} answers {body!r} with the key {write.name} with {answer}")
        elif status == 204:
            if [int(answer.headers["etag"].strip('"'))] != write.revisions:
                scene.breach(f"{write.name} has the revisions {write.revisions}, but {host} answers {answer}")
            if was_written:
                self._count_retry(write)
        write.statuses.append(status)
        self._check(write)

    def _count_retry(self, write: _Write) -> None:
        scene = self._scene
        scene.reach(Rare.RETRY_OF_UNKNOWN, when=204 not in write.statuses)
        scene.reach(Rare.RETRY_AT_NEW_LEADER, when=scene.model.header.term != write.term)
        for replica in scene.replicas:
            if replica.has_term and replica.process not in write.processes:
                is_from_peer = replica.app.replica.follower.start.source is Source.PEER
                scene.reach(Rare.RETRY_AFTER_SNAPSHOT if is_from_peer else Rare.RETRY_AFTER_REPLAY)

    def _add_batch(self, records: Sequence[LogRecord]) -> None:
        for _, _, value, rev in records:
            if write := self._writes.get(value):
                write.revisions.append(int(rev.split()[0]))
                self._check(write)

    def _check(self, write: _Write) -> None:
        is_refused = write.statuses == [503] or 412 in write.statuses
        if len(write.revisions) > (0 if is_refused else 1):
            self._scene.breach(f"{write.name} got {write.statuses}, and was written as {write.revisions}")

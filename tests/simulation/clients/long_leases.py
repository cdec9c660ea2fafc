"""Holders of leases that are long enough for checkpoints, and the checks of these leases against the log.

- A lease does not end before the time that its grant or last keepalive has promised.
- No checkpoint would let a new leader end it before this time. So a wrong checkpoint is found without a failover.
- Without a keepalive, the time in a lease's checkpoints does not rise.
- A working leader ends a lease in time. It counts from the checkpoint that it has found.
"""

import asyncio
import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY
from sharedlogkv_replica.core.records import LogRecord
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene, send_once
from tests.simulation.store import MAX_CLOCK_RATE

_HOLDERS: Final = 6
_TTLS_SECONDS: Final = (9, 14, 20)
_LATE_SECONDS: Final = 4.0
_WORK_SECONDS: Final = 0.5  # at most, that one batch with records proves


@dataclass(slots=True, kw_only=True)
class _Lease:
    """A lease as its holder knows it.

    Attributes:
        ttl_seconds: its time to live.
        promised_at: the time at which the last confirmed grant or keepalive was sent.
        losses: `Scene.losses` before the grant.
        is_abandoned: True if no keepalive can come any more.
        left_seconds: the time that the present leader may still give an abandoned lease.
        checkpoint: epoch and remaining seconds of its present checkpoint.
    """

    ttl_seconds: int
    promised_at: float
    losses: int
    is_abandoned: bool = False
    left_seconds: float = 0.0
    checkpoint: tuple[int, int] | None = None


class LongLeases:
    """All holders of long leases.

    Attributes:
        jobs: each runs one holder until it is cancelled.
    """

    def __init__(self, scene: Scene) -> None:
        self.jobs = [self._keep_holding] * _HOLDERS
        self._scene = scene
        self._model = scene.model
        self._chance = scene.world.chance("long leases")
        self._numbers = itertools.count()
        self._leases: dict[str, _Lease] = {}
        self._term, self._worked_at, self._losses, self._base = 0, 0.0, 0, scene.model.base
        scene.model.listeners.append(self._check_batch)

    async def _keep_holding(self) -> None:
        scene, chance = self._scene, self._chance
        while True:
            await asyncio.sleep(chance.uniform(0.5, 4))
            lease = _Lease(ttl_seconds=chance.choice(_TTLS_SECONDS), promised_at=scene.now, losses=scene.losses)
            target = f"/v1/kv/long.{next(self._numbers)}?ttl={lease.ttl_seconds}"
            answer = await send_once(chance.choice(scene.hosts), "PUT", target, body=b"held")
            if answer and answer.status == 204 and lease.losses == scene.losses:
                self._leases[answer.headers["slkv-lease"]] = lease
                await self._keep_alive(answer.headers["slkv-lease"], lease)

    async def _keep_alive(self, name: str, lease: _Lease) -> None:
        scene, chance, is_certain = self._scene, self._chance, True
        for _ in range(chance.choice((0, 1, 1, 3))):
            # Half of the keepalives come right after the append of a checkpoint.
            until, is_eager = scene.now + lease.ttl_seconds * chance.uniform(0.5, 0.95), chance.random() < 0.5
            while scene.now < until and not (is_eager and lease.checkpoint):
                await (scene.store.broker.changed() if is_eager else asyncio.sleep(until - scene.now + 1e-6))
            sent_at, losses, had_checkpoint = scene.now, scene.losses, lease.checkpoint
            answer = await send_once(chance.choice(scene.hosts), "POST", f"/v1/leases/{name}/keepalive")
            if answer is None or answer.status not in (200, 404) or losses != scene.losses:
                is_certain = False
            elif answer.status == 404:
                if name in self._model.leases:
                    self._check_promise(name, lease, 0, "is not found")
                return
            elif name in self._model.leases or lease.losses == losses:
                lease.promised_at = sent_at
                self._check_record(name, lease)
                scene.reach(Rare.CHECKPOINT_REMOVED, when=had_checkpoint)
                scene.reach(Rare.LEASE_ACROSS_LOSS, when=lease.losses != losses)
        lease.is_abandoned, lease.left_seconds = is_certain, lease.ttl_seconds

    def _check_batch(self, records: Sequence[LogRecord]) -> None:
        scene, model = self._scene, self._model
        if records[0][1] != BATCH_HEADER_KEY or not model.header.records:
            return
        if self._base is not model.base or not model.is_exact:
            self._base, self._leases = model.base, {}
        if self._losses != scene.losses:
            self._losses, self._leases = scene.losses, {n: x for n, x in self._leases.items() if n in model.leases}
            for lease in self._leases.values():
                lease.checkpoint, lease.left_seconds = None, lease.ttl_seconds
        is_new_term, worked_seconds = model.header.term != self._term, min(scene.now - self._worked_at, _WORK_SECONDS)
        self._term, self._worked_at = model.header.term, scene.now
        for name, lease in list(self._leases.items()):
            self._check_record(name, lease)
            lease.left_seconds -= worked_seconds
            if is_new_term:
                scene.reach(Rare.CHECKPOINT_INHERITED, when=lease.checkpoint)
                lease.left_seconds = lease.checkpoint[1] if lease.checkpoint else lease.ttl_seconds
            if lease.is_abandoned and lease.left_seconds < -_LATE_SECONDS:
                scene.breach(f"the lease {name} outlasts its time under the leader of term {self._term}")

    def _check_record(self, name: str, lease: _Lease) -> None:
        record, header = self._model.leases.get(name), self._model.header
        before, lease.checkpoint = lease.checkpoint, None
        if record is None:
            self._check_promise(name, lease, 0, "has ended")
            self._leases.pop(name, None)
        elif record.get("checkpointEpoch") == header.checkpoint_epoch:
            clock, remaining_seconds = self._model.lease_clock, record["remaining"]
            if "clock" in record and clock.get("checkpointEpoch") == header.checkpoint_epoch:
                remaining_seconds = max(0, remaining_seconds - max(0, clock["seconds"] - record["clock"]))
            if remaining_seconds == lease.ttl_seconds:
                return
            lease.checkpoint = header.checkpoint_epoch, remaining_seconds
            self._check_promise(name, lease, remaining_seconds, f"has a checkpoint of {remaining_seconds} s")
            if lease.is_abandoned and before and before[0] == header.checkpoint_epoch and before < lease.checkpoint:
                self._scene.breach(f"the checkpoint of the lease {name} rises without a keepalive")

    def _check_promise(self, name: str, lease: _Lease, remaining_seconds: float, event: str) -> None:
        if (self._scene.now - lease.promised_at) * MAX_CLOCK_RATE + remaining_seconds < lease.ttl_seconds:
            promise = f"{lease.ttl_seconds} s were promised at {lease.promised_at:.3f} s"
            self._scene.breach(f"the lease {name} {event}, although {promise}")

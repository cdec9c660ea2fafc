"""Clients that keep quotas full, and the checks of the quotas against the model.

No transaction lets the keys below a prefix grow beyond their quota. A write is refused only if it would do that.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from typing import Final

from sharedlogkv_replica.core.records import LogRecord
from tests.chaos.http_client import Connections, NoAnswer, NotSent
from tests.simulation.clients.tenants import TENANT_PREFIXES
from tests.simulation.model import State
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene
from tests.simulation.settings import Feature, Settings
from tests.support.replica.access import token_of

FILE_QUOTAS: Final = {"file/": 5000, "file/inner/": 2000}
DEFAULT_QUOTA_BYTES: Final = 3000

_KEY_OVERHEAD_BYTES: Final = 300  # docs/limits.md
_FILLERS: Final = 3
_KEYS: Final = 8
_MAX_VALUE_BYTES: Final = 800
_INTERVAL_SECONDS: Final = 1.25
_FULL: Final = 507


def find_quotas(settings: Settings) -> dict[str, int]:
    """Return the limit of each quota of a run, by its prefix."""
    tenants = TENANT_PREFIXES if Feature.USERS in settings.features else ()
    return FILE_QUOTAS | dict.fromkeys(tenants, DEFAULT_QUOTA_BYTES) if Feature.QUOTAS in settings.features else {}


def count_use(state: State, prefix: str, changes: Mapping[bytes, bytes | None]) -> int:
    """Return the bytes that count towards the quota of `prefix`, after `changes`."""
    start = prefix.encode()
    values = {key: stored.value for key, stored in state.keys.items() if key.startswith(start)}
    values |= {key: value for key, value in changes.items() if key.startswith(start)}
    return sum(len(key) + len(value) + _KEY_OVERHEAD_BYTES for key, value in values.items() if value is not None)


class Fillers:
    """Clients that send small transactions of puts and deletions, as the user `filler`.

    Attributes:
        jobs: each runs one client until it is cancelled.
    """

    def __init__(self, scene: Scene) -> None:
        self.jobs = [self._keep_writing] * _FILLERS
        self._scene = scene
        self._chance = scene.world.chance("fillers")
        self._quotas = find_quotas(scene.settings)
        scene.model.listeners.append(self._check_batch)

    async def _keep_writing(self) -> None:
        with closing(Connections(token_of("filler"))) as connections:
            while True:
                await self._scene.busy.wait()
                # All fillers wake at the same moments and take the same prefix, so that their writes meet in one batch.
                await asyncio.sleep(_INTERVAL_SECONDS - self._scene.now % _INTERVAL_SECONDS + 1e-4)
                prefix = list(self._quotas)[int(self._scene.now / _INTERVAL_SECONDS) % len(self._quotas)]
                with suppress(NotSent, NoAnswer):
                    await self._write(connections, self._choose_changes(prefix))

    def _choose_changes(self, prefix: str) -> dict[bytes, bytes | None]:
        """Return random changes, or a put that fills the quota exactly, or exceeds it by one byte."""
        chance = self._chance
        prefixes = [prefix, prefix, chance.choice(list(self._quotas))][: chance.randint(1, 3)]
        keys = [f"{each}{chance.randrange(_KEYS)}".encode() for each in prefixes]
        room_bytes = self._quotas[prefix] - count_use(self._scene.model.head, prefix, {keys[0]: b""})
        if chance.random() < 0.25 and 0 <= room_bytes < _MAX_VALUE_BYTES:
            return {keys[0]: b"v" * (room_bytes + chance.randrange(2))}
        return {key: None if chance.random() < 0.3 else b"v" * chance.randrange(_MAX_VALUE_BYTES) for key in keys}

    async def _write(self, connections: Connections, changes: Mapping[bytes, bytes | None]) -> None:
        scene, model = self._scene, self._scene.model
        steps = [
            {"delete": key.decode()} if value is None else {"put": key.decode(), "value": value.decode()}
            for key, value in changes.items()
        ]
        before, known, losses = model.head, len(model.states), scene.losses
        body = json.dumps({"then": steps}).encode()
        answer = await connections.request(self._chance.choice(scene.hosts), "POST", "/v1/txn", body=body)
        if answer.status == _FULL and losses == scene.losses:
            scene.reach(Rare.FULL_QUOTA)
            states = model.states if scene.keeper else (before, *model.states[known:])  # a leader may have a lost one
            if not any(self._find_exceeded(state, changes) for state in states):
                scene.breach(f"a write of {list(changes)} was refused within its quotas")
        elif answer.status not in (200, 503, 504, _FULL):
            scene.breach(f"a write of {list(changes)} got {answer}")

    def _check_batch(self, records: Sequence[LogRecord]) -> None:
        for state in self._scene.model.head.lineage():
            if state.offset < records[0][0] or not self._scene.model.is_exact:
                return
            for prefix in self._find_exceeded(state.parent, state.changes):
                self._scene.breach(f"revision {state.revision} exceeds the quota of {prefix}")

    def _find_exceeded(self, state: State, changes: Mapping[bytes, bytes | None]) -> list[str]:
        touched = [prefix for prefix in self._quotas if any(key.startswith(prefix.encode()) for key in changes)]
        return [
            prefix
            for prefix in touched
            if count_use(state, prefix, changes) > max(self._quotas[prefix], count_use(state, prefix, {}))
        ]

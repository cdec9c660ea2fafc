"""Clients of ranges that change often or rarely: writers, listers, and watchers that have stayed away.

- An acknowledged write is the meaning of its revision. Its condition held for the very put that the client had seen.
- A list shows the keys of its revision. A linearizable list has each acknowledged write, apart from a lost tail.
- A watch gets each change after its revision, or is told that its history is gone.

A returning watcher takes its revision from the model. Mostly it has missed just one change of its range, or none.
"""

import asyncio
import itertools
from contextlib import aclosing, suppress
from typing import Final

from tests.chaos.lost_writes.apis import Api, HistoryGone, HttpApi, Unavailable
from tests.chaos.lost_writes.observations import Change
from tests.simulation.clients.grpc import SimulatedEtcdApi
from tests.simulation.model import State
from tests.simulation.rare_states import Rare
from tests.simulation.scene import ADMIN_TOKEN, Scene
from tests.simulation.store import RECOVERY_SECONDS, Replica

_ALL: Final = "r."
_PREFIXES: Final = [f"{_ALL}{letter}/" for letter in "abcdefghijkl"]
_WEIGHTS: Final = [60, 8, 4, 2, 2, 2, 1, 1, 1, 1, 1, 1]
_KEYS: Final = 2  # in each range
_BALLAST_BYTES: Final = 2500
"""Size of the values in the busiest range. They push the other changes out of a small history."""


class Ranges:
    """The clients of all ranges.

    Attributes:
        jobs: each runs one client until it is cancelled.
        quiet_jobs: the same, for the watchers that have stayed away, and for a further writer.
    """

    def __init__(self, scene: Scene) -> None:
        self.jobs = [self._keep_writing, self._keep_listing, self._keep_watching]
        self.quiet_jobs = [self._keep_writing, *[self._keep_returning] * 3]
        self._scene = scene
        self._model = scene.model
        self._chance = scene.world.chance("ranges")
        self._values = map(str, itertools.count())
        self._acknowledged = [scene.model.head]

    async def return_from(self, revision: int) -> None:
        """Use a revision from before a loss at each replica, in a watch and in a condition."""
        state = self._model.at(revision)
        key, stored = max(state.keys.items(), key=lambda item: (item[0].startswith(b"marker"), item[1].version))
        async with asyncio.timeout(RECOVERY_SECONDS):
            for replica in self._scene.replicas:
                while True:
                    with suppress(Unavailable):
                        await self._watch(replica, "marker", state, seconds=0)
                        await self._write(replica, key.decode(), "compared", if_version=stored.version)
                        break
                    await asyncio.sleep(0.2)

    async def list_at(self, replica: Replica, *, is_linearizable: bool = True, floor: State | None = None) -> None:
        """List all ranges once. `floor` is a state that another replica shows already."""
        known = len(self._acknowledged)
        with suppress(Unavailable):
            async with self._connect(replica) as api:
                listing = await api.list(is_linearizable=is_linearizable, prefix=_ALL)
            least = max(each.revision for each in (*self._acknowledged[:known], floor) if each and not each.is_lost)
            if is_linearizable and listing.revision < least:
                self._scene.breach(f"a linearizable list of {api.name} at {listing.revision} lacks revision {least}")
            is_true = listing.state == _select(self._model.at(listing.revision), _ALL)
            if not is_true and not self._scene.may_lack_data(replica):
                self._scene.breach(f"a list of {api.name} is wrong for revision {listing.revision}")

    def _connect(self, replica: Replica) -> aclosing[Api]:
        return aclosing(self._chance.choice((*[HttpApi] * 5, SimulatedEtcdApi))(replica, ADMIN_TOKEN))

    async def _pause_and_choose(self, mean_seconds: float) -> Replica:
        await self._scene.busy.wait()
        await asyncio.sleep(self._chance.uniform(0, 2 * mean_seconds))
        return self._chance.choice(self._scene.replicas)

    async def _keep_writing(self) -> None:
        chance = self._chance
        while True:
            replica = await self._pause_and_choose(0.4)
            [prefix] = chance.choices(_PREFIXES, _WEIGHTS if len(self._acknowledged) > len(_PREFIXES) else None)
            key, is_busy = f"{prefix}{chance.randrange(_KEYS)}", prefix == _PREFIXES[0]
            seen = chance.choice(self._acknowledged[-3:]).keys.get(key.encode())
            is_deletion = seen and chance.random() < (0.1 if is_busy else 0.6)
            value = None if is_deletion else next(self._values).ljust(_BALLAST_BYTES * is_busy, ".")
            with suppress(Unavailable):
                await self._write(
                    replica, key, value, if_version=seen.version if seen and chance.random() < 0.3 else None
                )

    async def _write(self, replica: Replica, key: str, value: str | None, *, if_version: int | None) -> None:
        scene = self._scene
        async with self._connect(replica) as api:
            revision = await api.write(key, value, if_version=if_version)
        if revision is None:
            scene.reach(Rare.COMPARE_WITH_LOST, when=if_version and self._model.at(if_version).is_lost)
            return
        state = self._model.at(revision)
        if _list_changes(state, "") != [Change(revision, key, value)]:
            scene.breach(f"{api.name} has acknowledged a write of {key} as {revision}, which the store does not have")
            return
        self._acknowledged.append(state)
        replaced = state.parent.keys.get(key.encode())
        if if_version not in (None, replaced and replaced.version):
            scene.breach(f"revision {revision} expected the version {if_version} of {key}, and replaced another")

    async def _keep_listing(self) -> None:
        while True:
            await self.list_at(await self._pause_and_choose(0.7), is_linearizable=self._chance.random() < 0.7)

    async def _keep_watching(self) -> None:
        while True:
            replica = await self._pause_and_choose(0.2)
            with suppress(Unavailable):
                await self._watch(replica, _ALL, self._model.head, seconds=15)

    async def _keep_returning(self) -> None:
        chance = self._chance
        while True:
            replica, prefix = await self._pause_and_choose(0.4), chance.choice(_PREFIXES[1:])
            prefix += chance.choice(("", "", "0"))  # the latter is a single key
            changed = [state for state in self._acknowledged if state.parent and _has_changes(state, prefix)]
            starts = [chance.choice(self._model.states[1:])]
            for state in changed[-2:] + changed[-1:] * 2:
                starts += [state, state.parent]
            with suppress(Unavailable):
                await self._watch(replica, prefix, chance.choice(starts), seconds=0)

    async def _watch(self, replica: Replica, prefix: str, start: State, *, seconds: float) -> None:
        """Watch until the first progress after `seconds`. Raises `Unavailable`."""
        scene, until, state = self._scene, self._scene.now + seconds, start
        is_old = replica.is_ready and start.revision < replica.app.replica.history.oldest_revision
        try:
            async with (
                self._connect(replica) as api,
                aclosing(api.watch(start.revision, prefix=prefix, is_key=prefix.endswith("0"))) as lines,
            ):
                async for line in lines:
                    if line.changes or line.revision > state.revision:
                        before, state = state, self._model.at(line.revision)
                        if list(line.changes) != _find_changes(before, state, prefix):
                            if not scene.may_lack_data(replica):
                                span = f"{prefix} from {before.revision} to {line.revision}"
                                scene.breach(f"a watch of {api.name} has wrong changes of {span}: {line!s:.200}")
                            return
                    if scene.now > until + 0.5:
                        break
            scene.reach(Rare.QUIET_WATCH, when=is_old and state is not start)
        except HistoryGone:
            missed = _find_changes(state, self._model.head, prefix) or []
            scene.reach(Rare.WATCH_FROM_LOST, when=state.is_lost)
            if len(missed) == 1 and self._model.head.revision - state.revision < len(self._model.states):
                scene.reach(Rare.OLD_DELETION if missed[0].value is None else Rare.OLD_PUT)


def _select(state: State, prefix: str) -> dict[str, Change]:
    keys = ((key.decode(), stored) for key, stored in state.keys.items())
    return {key: Change(stored.version, key, stored.value.decode()) for key, stored in keys if key.startswith(prefix)}


def _has_changes(state: State, prefix: str) -> bool:
    return next(iter(state.changes), b"").startswith(prefix.encode())


def _list_changes(state: State, prefix: str) -> list[Change]:
    """Return the changes of a revision. No transaction has keys both with and without the prefix."""
    changes = state.changes.items() if _has_changes(state, prefix) else ()
    return [Change(state.revision, key.decode(), value and value.decode()) for key, value in changes]


def _find_changes(start: State, end: State, prefix: str) -> list[Change] | None:
    """Return the changes that lead from one state to the other; None if a loss lies between them."""
    changes: list[Change] = []
    for state in end.lineage():
        if state is start:
            return changes
        changes[:0] = _list_changes(state, prefix)
    return None

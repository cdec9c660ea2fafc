"""The invariants that hold at every moment of a run. These checks look into the replicas.

1. A Ready replica has the true keys of its revision, unless the log is damaged.
2. No acknowledged key leaves the last running replica that has it, unless a person has accepted the loss. The only
   exception is a log that has gone back by at most a minute, to a state that the store has had.
3. An incomplete replica writes nothing as the leader while a complete replica runs undisturbed.
4. No replica raises an alarm without its fault, nor rejects a snapshot as wrong.
5. A closed store serves no anonymous client.
6. While the log is whole, no write reaches it during the read lease of an earlier leader.

`model.py` checks that no revision gets two meanings.
"""

import asyncio
import json
import math
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.records import LogRecord
from tests.chaos.http_client import ADMIN_PORT
from tests.simulation.donor_faults import donor_lies
from tests.simulation.encryption_faults import change_key, forge_names
from tests.simulation.faults import (
    MAP_FAULTS,
    break_broker,
    fall_behind_compaction,
    mislead,
    spoil_digest,
    spoil_value,
    stop_writes,
)
from tests.simulation.model import Stored, replay_keys
from tests.simulation.rare_states import Rare, find_logged_state
from tests.simulation.scene import Scene, has_map, send_once
from tests.simulation.settings import Feature
from tests.simulation.store import Replica
from tests.simulation.world.network import HostProcess

_LOOK_SECONDS: Final = 0.1
_LIE_SECONDS: Final = 15.0  # from the beginning of `donor_lies` until its snapshot is rejected
_SHORT_TAIL_MS: Final = 60_000
_ASK_SECONDS: Final = 1.5
_ALARMS_OF_FAULTS: Final = {
    break_broker: {"WritesRefused"},
    change_key: {"EncryptionKeyMissing"},
    forge_names: {"RecordDisplaced", "lastCopy", "detached"},
    mislead: {"TopicLost", "lastCopy", "detached"},
    stop_writes: {"WritesStopped"},
    fall_behind_compaction: {"detached", "incomplete", "DeletionsMayBeMissing"},
    spoil_digest: {"MapDiffers", "incomplete"},
    spoil_value: {"MapDiffers", "incomplete"},
}


class Invariants:
    """Checks the invariants of a scene.

    Attributes:
        allowed_alarms: the results of `read_alarms` that the losses so far justify.
    """

    def __init__(self, scene: Scene) -> None:
        self.allowed_alarms: set[str] = set()
        self._scene = scene
        self._endangered: dict[bytes, Stored] = {}  # the keys that a replay would not give back
        self._holders: dict[bytes, list[HostProcess]] = {}  # of each such key, at the last look
        self._term = 0
        self._known_messages = 0
        self._lied_at = -math.inf
        scene.model.listeners.append(self._check_batch)

    def guard_lost_keys(self, remaining: Sequence[LogRecord]) -> None:
        """Check invariant 2 for each key that the `remaining` records lack."""
        replayed, keys = replay_keys(remaining), self._scene.model.head.keys
        self._endangered = {key: stored for key, stored in keys.items() if replayed.get(key) != stored}
        self._check_last_copies()

    def guard_lost_tail(self) -> None:
        """Call `guard_lost_keys` after the log has lost its tail, unless the exception of invariant 2 applies."""
        broker = self._scene.store.broker
        replayed = replay_keys(broker.records)
        for state in self._scene.model.head.lineage():
            if state.keys == replayed:
                return
            if state.appended_ms < broker.appended_ms - _SHORT_TAIL_MS:
                break
        self.guard_lost_keys(broker.records)

    def release_lost_keys(self) -> None:
        """End `guard_lost_keys`, because a person accepts the loss."""
        self._check_last_copies()
        self._endangered, self._holders = {}, {}

    async def run(self) -> None:
        """Check until cancelled."""
        await asyncio.gather(self._keep_looking(), *map(self._keep_asking, self._scene.replicas))

    async def _keep_looking(self) -> None:
        scene = self._scene
        while True:
            await asyncio.sleep(_LOOK_SECONDS)
            self._check_last_copies()
            self._check_messages()
            scene.reach(Rare.TWO_LEADERS, when=sum(replica.has_term for replica in scene.replicas) > 1)
            for replica in scene.replicas:
                if replica.is_ready and replica.name not in scene.incomplete:
                    self._check_map(replica)

    def _check_messages(self) -> None:
        """Check invariant 4 for alarms that end by themselves. A replay would hide a bug in the snapshots."""
        scene = self._scene
        messages, self._known_messages = scene.world.messages[self._known_messages :], len(scene.world.messages)
        if scene.damage or any(scene.nemesis.counts[fault.__name__] for fault in MAP_FAULTS):
            return
        for message in messages:
            if message.text.startswith(donor_lies.__name__):
                self._lied_at = message.at
            state, may_be_wrong = find_logged_state(message), scene.keeper or message.at < self._lied_at + _LIE_SECONDS
            if state is Rare.WRONG_MAP or (state is Rare.WRONG_SNAPSHOT and not may_be_wrong):
                scene.breach(f"a false alarm: {message}")

    def _check_map(self, replica: Replica) -> None:
        scene = self._scene
        if wrong_keys := scene.find_wrong_keys(replica):
            scene.incomplete.add(replica.name)
            if scene.damage is None:
                scene.breach(f"{replica.name} has wrong keys at {replica.app.replica.revision}: {wrong_keys[:5]}")

    def _check_last_copies(self) -> None:
        scene, dropped = self._scene, []
        running = [replica.process for replica in scene.store.replicas]
        maps = {replica.process: replica.app.replica.store for replica in scene.store.replicas if has_map(replica)}
        for key, stored in self._endangered.items():
            before = self._holders.get(key, [])
            holders = self._holders[key] = [process for process, store in maps.items() if store.get(key) == stored]
            scene.reach(Rare.SINGLE_COPY, when=len(before) > len(holders) == 1)
            if before and not holders and all(process in running for process in before):
                dropped.append(key)
        if dropped:
            scene.breach(f"the last copy of {len(dropped)} keys was thrown away, such as {dropped[:3]}")

    def _check_batch(self, records: Sequence[LogRecord]) -> None:
        scene, keys = self._scene, [key for _, key, _, _ in records if is_user_key(key)]
        for key in keys:
            self._endangered.pop(key, None)
        if not keys or scene.model.header is None:
            return
        if Feature.LARGE_VALUES in scene.settings.features:
            is_sending = any(each.app and each.app.replica.state.open_snapshots for each in scene.replicas)
            scene.reach(Rare.WRITE_DURING_SNAPSHOT, when=is_sending)
        is_new_term, self._term = scene.model.header.term != self._term, scene.model.header.term
        if is_new_term and not scene.losses and scene.damage is None:
            self._check_read_leases()
        if scene.damage is None or not is_new_term:
            return
        for replica in scene.store.replicas:
            if has_map(replica) and not scene.is_complete(replica):
                leads = replica.app.replica.leader_mode.committer.term == self._term
                scene.reach(Rare.INCOMPLETE_BESIDE_COMPLETE, when=scene.keeper)
                scene.reach(Rare.NO_COMPLETE_REPLICA, when=leads)
                if leads and scene.keeper:
                    scene.breach(f"the incomplete {replica.name} leads beside the complete {scene.keeper.name}")

    def _check_read_leases(self) -> None:
        for replica in self._scene.store.replicas:
            mode = replica.app.replica.leader_mode if replica.has_term else None
            if (
                mode
                and mode.committer.term < self._term
                and mode.election_driver.read_lease_holds(replica.process.time())
            ):
                self._scene.breach(f"the leader of term {self._term} writes during the read lease of {replica.name}")

    async def _keep_asking(self, replica: Replica) -> None:
        chance = self._scene.world.chance(f"questions to {replica.name}")
        while True:
            await asyncio.sleep(chance.uniform(0, 2 * _ASK_SECONDS))
            await self.check_alarms(replica)
            await self.check_closed(replica, chance.choice(("GET", "PUT")))

    async def check_alarms(self, replica: Replica, *, is_calm: bool = False) -> None:
        """Check invariant 4 at one replica. With `is_calm`, the alarms of all faults must have ended."""
        allowed_before, counts = set(self.allowed_alarms), self._scene.nemesis.counts
        alarms = await read_alarms(replica) or set()
        of_faults = [each for fault, each in _ALARMS_OF_FAULTS.items() if counts[fault.__name__] and not is_calm]
        if not is_calm:
            alarms.discard("LeaderUnreachable")  # most faults justify it
        for alarm in sorted(alarms.difference(allowed_before, self.allowed_alarms, *of_faults)):
            self._scene.breach(f"{replica.name} raises a false alarm: {alarm}")

    async def check_closed(self, replica: Replica, method: str = "GET") -> None:
        """Check invariant 5 at one replica."""
        scene = self._scene
        if scene.is_closed:
            answer = await send_once(replica.address, method, "/v1/kv/anonymous", token="")
            if answer and answer.status not in (401, 503, 504) and scene.is_closed:
                scene.breach(f"the closed store answers an anonymous {method} at {replica.name} with {answer.status}")


async def read_alarms(replica: Replica) -> set[str] | None:
    """Return the warnings in `/status`, and `lastCopy`, `incomplete`, `detached` and `skipped`; None without a map."""
    answer = await send_once(replica.address, "GET", "/status", port=ADMIN_PORT)
    if answer is None:
        return None
    assert answer.status == 200, f"/status of {replica.name}: {answer}"
    status = json.loads(answer.body)
    if status["map"] is None:
        return None
    described = status["map"]
    flags = {
        "lastCopy": described["lastCopy"],
        "incomplete": not described["complete"],
        "detached": described["detached"],
        "skipped": status["store"]["skippedTo"],
    }
    reasons = {warning["reason"] for warning in status["warnings"]}
    if replica.broker.forged:
        reasons.discard("ForgedRecords")  # it lasts until a restart
    return reasons | {flag for flag, is_set in flags.items() if is_set}

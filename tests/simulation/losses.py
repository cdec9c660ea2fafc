"""The losses of a run. Each one strikes under load, and ends with a healthy store.

| loss | the store must | it ends when |
|---|---|---|
| only heartbeats | go on with its maps, and skip revisions | the store has skipped |
| a short tail | replay, skip revisions and warn | the store has skipped |
| an old disk; a tail after compaction | keep its maps, warn, and answer only eventual reads | a person accepts it |
| beginning, middle | keep its maps, warn, and let only complete replicas lead | a person accepts it |
| a broker's bad copy | do the same | the replicas find the log whole |
| the topic; the tail of a damaged log | keep its maps, warn, and answer only eventual reads | a person accepts it |

When a loss strikes, replicas may be killed, paused or cut off. One replica, the *keeper*, has read all records, and
keeps running. Its peers can reach it if any of them has missed the records: otherwise nobody could know of the loss.
The losses also stay within these limits of the guarantees:

- A digest follows a lost middle. Otherwise it looks like compaction.
- A digest follows a lost beginning if the keeper has a fault. Otherwise the log names no peer to a new replica.
- No former leader has a batch on its way when a tail takes the claim of its successor, and with it the fence.
- The keeper can report its map in the log before it is paused beside an incomplete replica.
- No replica starts between the loss of the only trace of users and the keeper's report.
"""

import asyncio
import enum
from collections.abc import AsyncIterator, Awaitable, Callable, Set
from contextlib import ExitStack, asynccontextmanager
from typing import Final

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, BOOKKEEPING_KEYS
from sharedlogkv_replica.core.records import START, Position
from tests.simulation.admin import Admin
from tests.simulation.clients.lasting import LastingClients
from tests.simulation.donor_faults import donor_is_old
from tests.simulation.encryption_faults import forge_names
from tests.simulation.faults import MAP_FAULTS, fall_behind_compaction, kill, mislead, stop
from tests.simulation.invariants import Invariants, read_alarms
from tests.simulation.model import replay_keys
from tests.simulation.rare_states import Rare
from tests.simulation.scene import Scene, has_map, send_once
from tests.simulation.settings import Closure, Loss
from tests.simulation.store import RECOVERY_SECONDS, Replica
from tests.support.log.memory import Fault

_AFTERMATH_SECONDS: Final = 6.0
_OLD_DISK_SECONDS: Final = 75.0
_REPORT_SECONDS: Final = 2.0
_AUDIT_SECONDS: Final = 900.0
"""Within this time, replicas notice that a damaged log is whole again."""

_SKIP_ALARMS: Final = frozenset({"WritesLost", "skipped"})
_DAMAGE_ALARMS: Final = frozenset({"lastCopy", "incomplete", "MapDiffers"})


class _Fate(enum.StrEnum):
    """The fault of a replica during a loss."""

    NONE = "none"
    CUT_LOG = "cut from the log"
    CUT_PEERS = "cut from its peers"
    PAUSED = "paused"
    KILLED = "killed"
    BEHIND = "cut from the log beforehand"


class Losses:
    """Carries out losses, and checks the replicas' reactions."""

    def __init__(self, scene: Scene, admin: Admin, invariants: Invariants, clients: LastingClients) -> None:
        self._scene = scene
        self._admin = admin
        self._invariants = invariants
        self._clients = clients
        self._store, self._broker, self._nemesis = scene.store, scene.store.broker, scene.nemesis
        self._chance = scene.world.chance("losses")
        self._last_keeper = None  # its process
        self._marker = ""  # a key that the present loss destroys

    async def carry_out(self, loss: Loss) -> None:
        """Let a healthy store suffer a loss, and return when it is healthy again."""
        scene = self._scene
        await self._admin.await_repairs()
        scene.busy.set()
        scene.reached[loss] += 1
        self._chance = scene.world.chance(f"loss after {scene.losses}")  # independent of the run so far
        scene.keeper = scene.replicas[0] if scene.settings.has_one_keeper else self._chance.choice(scene.replicas)
        scene.reach(Rare.TROUBLES_IN_A_ROW, when=scene.keeper.process is self._last_keeper)
        self._last_keeper = scene.keeper.process
        match loss:
            case Loss.TAIL:
                await self._lose_tail()
            case Loss.HEARTBEATS:
                await self._lose_heartbeats()
            case Loss.OLD_DISK | Loss.COMPACTED_TAIL:
                await self._go_back(loss)
            case Loss.BEGINNING | Loss.MIDDLE:
                await self._lose_old_records(loss)
            case Loss.BAD_COPY:
                await self._read_bad_copy()
            case _:
                await self._lose_topic(loss)
        scene.world.note(f"end of the {loss}")
        scene.damage, scene.keeper, scene.incomplete = None, None, set()
        self._invariants.allowed_alarms &= _SKIP_ALARMS
        await self._admin.set_up()
        self._clients.start()
        if scene.settings.has_one_keeper:
            await self._mislead(scene.replicas[0])

    # --- the losses --------------------------------------------------------------------------------------------------

    async def _lose_tail(self) -> None:
        scene, model = self._scene, self._scene.model
        async with self._striking(Loss.TAIL) as (start, _):
            marker = model.head.keys[self._marker.encode()]
            self._cut_tail(start)
            kept, lost = model.head.revision, model.highest_revision
        await self._store.until(lambda: model.head.revision > lost, "the skip")
        for replica in scene.replicas:
            await self._await_alarms(replica, _SKIP_ALARMS)
        await self._clients.ranges.return_from(lost)
        newcomer = await self._add_newcomer()
        await self._await_alarms(newcomer, _SKIP_ALARMS)
        await self._invariants.check_closed(newcomer)
        await self._check_tokens(kept=kept, lost=marker.version)
        await self._remove(newcomer)

    async def _lose_heartbeats(self) -> None:
        scene, broker = self._scene, self._broker
        self._clients.stop()
        end = START
        while any(at >= end and not key.startswith(BOOKKEEPING_KEYS) for at, key, _, _ in broker.records):
            end = broker.end
            await asyncio.sleep(scene.settings.lease_seconds + 1)
            await self._admin.await_replicas()
        drops, revision = self._count_drops(), scene.model.highest_revision
        self._cut_tail(end)
        await self._store.until(lambda: scene.model.head.revision > revision + 10**6, "the skip")
        await self._await_health(RECOVERY_SECONDS)
        if self._count_drops() > drops:
            scene.breach("a replica has dropped its map, although the log lacks no change")

    async def _go_back(self, loss: Loss) -> None:
        scene, broker = self._scene, self._broker
        for key in (f"marker.{scene.losses}", f"after-marker.{scene.losses}"):  # no state has only the second key
            await self._admin.put(key, value=b"earlier")
        async with self._striking(loss) as (start, _):
            if loss is Loss.COMPACTED_TAIL:
                lag_seconds, broker.compaction_lag_seconds = broker.compaction_lag_seconds, 0
                broker.compact_below(start)
                broker.compaction_lag_seconds = lag_seconds
            self._clients.stop()  # until the keeper reaches the log, a replica that has not seen the loss may write
            self._note_damage(loss, {"LogDamaged"})
            self._cut_tail(start)
            scene.model.is_suspended = True
        await self._await_alarms(scene.keeper, {"LogDamaged", "lastCopy", "detached"})
        await self._run_faults()
        await self._check_detached(scene.keeper)
        await self._accept(self._admin.accept_damage)

    async def _lose_old_records(self, loss: Loss) -> None:
        scene, broker = self._scene, self._broker
        warning = "BeginningLost" if loss is Loss.BEGINNING else "LogDamaged"
        ending = self._chance.choice(("accept", "accept", "tail", "restart")) if scene.settings.has_leader else "accept"
        async with self._striking(loss) as (start, end):
            if loss is Loss.BEGINNING:
                broker.delete_before(end)
            else:
                broker.lose_between(self._choose_earlier(start), end)
            self._note_damage(loss, {warning})
            self._invariants.guard_lost_keys(broker.records)
        newcomer = await self._add_newcomer()
        await self._check_damaged_store(warning)
        await self._remove(newcomer)
        if self._chance.random() < 0.5:
            scene.reach(Rare.MISLED_LAST_COPY)
            await self._mislead(scene.keeper)
        if ending == "tail":
            await self._lose_tail_too()
            return
        if ending == "restart":
            await self._lose_complete_replicas(warning)
        await self._accept(self._admin.accept_lost_beginning if loss is Loss.BEGINNING else self._admin.accept_damage)

    async def _read_bad_copy(self) -> None:
        scene = self._scene
        with ExitStack() as stack:
            async with self._striking(Loss.BAD_COPY) as (start, end):
                newcomer = self._store.add_replica()
                hosts = self._chance.choice(([newcomer.address], []))
                stack.enter_context(self._broker.bad_copy(self._choose_earlier(start), end, *hosts))
                self._note_damage(Loss.BAD_COPY, {"LogDamaged"})
            await self._replay(newcomer)
            if self._chance.random() < 0.5:
                stack.close()
            await self._run_faults()
        self._clients.stop()
        await self._await_health(_AUDIT_SECONDS)
        await self._store.until(lambda: all(map(scene.is_complete, self._store.replicas)), "complete maps")
        await self._remove(newcomer)

    async def _lose_topic(self, loss: Loss) -> None:
        scene, broker = self._scene, self._broker
        warning = "LogDamaged" if loss is Loss.EMPTIED else "TopicLost"
        async with self._striking(loss):
            {Loss.DELETED: broker.delete, Loss.RECREATED: broker.recreate, Loss.EMPTIED: broker.empty}[loss]()
            self._note_damage(loss, {warning, "detached", *_SKIP_ALARMS})
            self._invariants.guard_lost_keys([])
            scene.model.is_suspended = True
        await self._await_alarms(scene.keeper, {warning, "lastCopy", "detached"})
        await self._run_faults()
        await self._check_detached(scene.keeper)
        await self._accept(self._admin.accept_lost_topic)

    async def _lose_tail_too(self) -> None:
        scene, end = self._scene, self._broker.end
        scene.reach(Rare.TWO_LOSSES)
        await self._admin.put("lost-too")
        await self._await_keeper()
        await self._store.until(  # a complete replica without the tail would rightly continue the store
            lambda: all(each.app.replica.position > end for each in scene.replicas if scene.is_complete(each)),
            "the complete replicas to read the tail",
        )
        scene.world.note(f"the damaged log loses the offsets from {end} on")
        self._invariants.allowed_alarms.add("LogDamaged")
        self._cut_tail(end)
        scene.model.is_suspended = True
        await self._await_alarms(scene.keeper, {"lastCopy", "detached"})
        await asyncio.sleep(_AFTERMATH_SECONDS)
        await self._check_detached(scene.keeper)
        await self._accept(self._admin.accept_lost_topic)

    async def _lose_complete_replicas(self, warning: str) -> None:
        scene = self._scene
        scene.world.note("all replicas are killed")
        self._clients.stop()
        scene.keeper, scene.model.is_exact = None, False
        for replica in scene.replicas:
            replica.kill()
        await asyncio.sleep(scene.settings.write_timeout_seconds)  # so that no append is on its way
        self._broker.deliver_late()
        scene.model.forget_lost_claims()
        await self._store.start()
        await self._admin.put("incomplete")
        for replica in scene.replicas:
            await self._await_alarms(replica, {warning, "incomplete"})
            await self._invariants.check_closed(replica)

    # --- their steps -------------------------------------------------------------------------------------------------

    @asynccontextmanager
    async def _striking(self, loss: Loss) -> AsyncIterator[tuple[Position, Position]]:
        """Write records, and yield their offsets for the block to destroy. Meanwhile each replica suffers its fate."""
        scene, broker, nemesis = self._scene, self._broker, self._nemesis
        start, closes = broker.end, scene.settings.closure is Closure.LATE and not scene.is_closed
        is_tail = loss in (Loss.TAIL, Loss.OLD_DISK, Loss.COMPACTED_TAIL)
        fates = self._choose_fates(must_all_know=loss is Loss.EMPTIED or (closes and is_tail))
        others = [replica for replica in scene.replicas if replica is not scene.keeper]
        has_straggler = loss is Loss.TAIL and others and self._chance.random() < 0.5
        if has_straggler:  # it keeps the lost tail until after the skip
            fates |= {scene.keeper: _Fate.NONE, others[0]: _Fate.CUT_LOG}
        if is_tail:
            fates |= {each: _Fate.KILLED for each in others if each.has_term and fates[each] is _Fate.BEHIND}
        if closes:
            scene.reach(Rare.LOST_AUTH_ENABLE, when=loss in (Loss.TAIL, Loss.BEGINNING, Loss.MIDDLE))
            self._clients.stop()  # the leader would refuse the writes that the open store has taken
            await self._admin.enable_auth()
            self._clients.start()
        began_at = scene.now
        with ExitStack() as stack:
            for replica in [replica for replica, fate in fates.items() if fate is _Fate.BEHIND]:
                stack.enter_context(replica.cut_from_log())
            end = await self._write_doomed_records(5 if has_straggler else self._chance.choice((0, 1, 3)))
            if loss is Loss.OLD_DISK:
                scene.busy.clear()
                await asyncio.sleep(_OLD_DISK_SECONDS)
                scene.busy.set()
            is_keeper_silent = loss is Loss.BEGINNING and fates[scene.keeper] is not _Fate.NONE
            if loss in (Loss.MIDDLE, Loss.BAD_COPY) or (is_keeper_silent and scene.settings.has_leader):
                check = scene.keeper.app.replica.state.digest_check
                await self._store.until(lambda: check.matched_at >= end, "a digest")
                if loss is Loss.BEGINNING:  # new replicas can only ask the peers that the rest of the log names
                    await self._store.until(lambda: self._is_keeper_named(end), "a digest that names the keeper")
            scene.world.note(f"{loss}: offsets {start} to {end}; the keeper is {scene.keeper.name}")
            if self._chance.random() < 0.5:
                broker.fault = Fault.UNREACHABLE
            for replica, fate in fates.items():
                self._apply_fate(replica, fate, stack)
                scene.reach(Rare.UNAWARE_REPLICA, when=loss is Loss.TAIL and fate in (_Fate.KILLED, _Fate.BEHIND))
            if broker.fault:
                await nemesis.wait()
            scene.losses += 1
            yield start, end
            broker.fault = None
            if has_straggler:
                await self._store.until(lambda: not scene.model.states[-1].is_lost, "the skip")
                await self._await_keeper()
                await self._ask_stale_replicas()
            await asyncio.sleep(1 if has_straggler else self._chance.choice((0.5, 4, 8)))
            await self._ask_stale_replicas()
            if _Fate.BEHIND in fates.values() and scene.now - began_at > scene.settings.tombstone_seconds - 2:
                self._invariants.allowed_alarms.add("detached")  # it may have missed a deletion

    def _is_keeper_named(self, start: Position) -> bool:
        address = f'"{self._scene.keeper.address}:'.encode()
        return any(
            at >= start and key == BATCH_HEADER_KEY and address in value for at, key, value, _ in self._broker.records
        )

    def _choose_fates(self, *, must_all_know: bool) -> dict[Replica, _Fate]:
        scene, chance = self._scene, self._chance
        mild = [_Fate.NONE, _Fate.NONE, _Fate.CUT_LOG]
        if must_all_know or chance.random() < 0.5:
            return {
                each: chance.choice([*mild, _Fate.CUT_LOG, _Fate.CUT_PEERS, _Fate.PAUSED]) for each in scene.replicas
            }
        harsh = [_Fate.NONE, _Fate.CUT_LOG, _Fate.KILLED, _Fate.KILLED, _Fate.BEHIND]
        return {each: chance.choice(mild if each is scene.keeper else harsh) for each in scene.replicas}

    def _apply_fate(self, replica: Replica, fate: _Fate, stack: ExitStack) -> None:
        nemesis = self._nemesis
        self._scene.world.note(f"fault of {replica.name}: {fate}")
        match fate:
            case _Fate.CUT_LOG:
                stack.enter_context(replica.cut_from_log())
            case _Fate.CUT_PEERS:
                stack.enter_context(nemesis.cut(nemesis.links(replica, nemesis.peers(replica))))
            case _Fate.PAUSED:
                stack.enter_context(replica.paused())
            case _Fate.KILLED:
                replica.kill()
                nemesis.start(replica)

    async def _write_doomed_records(self, seconds: float) -> Position:
        """Write the marker, and a lease after `seconds`. Return the next offset. A key of this lease follows."""
        scene = self._scene
        self._marker = f"marker.{scene.losses}"
        await self._admin.put(self._marker)
        await asyncio.sleep(seconds)
        if scene.settings.has_leader:
            await self._admin.put("session.first", "?ttl=30")
        end = self._broker.end
        if scene.settings.has_leader:
            await self._admin.put("session.second", f"?lease={scene.model.head.keys[b'session.first'].lease}")
        await self._await_keeper()
        return end

    async def _await_keeper(self) -> None:
        end, keeper = self._broker.end, self._scene.keeper
        await self._store.until(
            lambda: keeper.is_ready and keeper.app.replica.position >= end, "the keeper to read the log"
        )

    def _choose_earlier(self, start: Position) -> Position:
        """Return `start`, or the beginning of an earlier batch."""
        earlier = [each for each in self._broker.batch_ends if self._broker.begin < each <= start]
        return self._chance.choice((start, self._chance.choice(earlier or [start])))

    def _cut_tail(self, end: Position) -> None:
        self._scene.losses += 1
        self._invariants.allowed_alarms |= _SKIP_ALARMS | {"detached"}
        self._broker.lose_from(end)
        self._invariants.guard_lost_tail()
        self._scene.model.lose_from(end)

    def _count_drops(self) -> int:
        return sum(len(each.logged("stopped following the log")) for each in self._scene.replicas)

    async def _mislead(self, replica: Replica) -> None:
        self._nemesis.counts[mislead.__name__] += 1
        with self._nemesis.holding(replica):
            await mislead(self._nemesis, replica)

    def _note_damage(self, loss: Loss, alarms: Set[str]) -> None:
        self._scene.damage = loss
        self._invariants.allowed_alarms |= _DAMAGE_ALARMS | alarms

    async def _ask_stale_replicas(self) -> None:
        """Read at each replica that still shows a lost tail, if the store has skipped."""
        scene, model = self._scene, self._scene.model
        for replica in scene.replicas:
            is_stale = replica.is_ready and model.at(replica.app.replica.revision).is_lost
            if is_stale and not model.states[-1].is_lost and not replica.process.is_paused:
                scene.reach(Rare.STALE_AFTER_SKIP)
                await self._clients.ranges.list_at(replica, floor=model.at(scene.keeper.app.replica.revision))

    async def _add_newcomer(self) -> Replica:
        newcomer = self._store.add_replica()
        await self._replay(newcomer)
        return newcomer

    async def _replay(self, newcomer: Replica) -> None:
        newcomer.options["start-from"] = "log"
        self._nemesis.start(newcomer)
        await self._store.until(lambda: has_map(newcomer), f"the replay of {newcomer.name}")

    async def _remove(self, newcomer: Replica) -> None:
        await newcomer.stop()
        self._store.replicas.remove(newcomer)

    async def _run_faults(self) -> None:
        """Replace the leader, and let the run's faults hit all replicas but the keeper."""
        scene, nemesis = self._scene, self._nemesis
        left_out = (*MAP_FAULTS, donor_is_old, fall_behind_compaction, forge_names)
        faults = [fault for fault in scene.settings.faults if fault not in left_out] or [kill]
        with nemesis.holding(scene.keeper):
            for leader in [replica for replica in nemesis.free_replicas if replica.has_term]:
                await self._chance.choice((stop, kill))(nemesis, leader)
            if scene.keeper.has_term:
                await asyncio.sleep(_REPORT_SECONDS)
                with scene.keeper.paused():
                    await asyncio.sleep(min(scene.settings.lease_seconds + 2, _AFTERMATH_SECONDS))
            await nemesis.run(faults, seconds=_AFTERMATH_SECONDS, at_once=scene.settings.nemeses)

    async def _accept(self, accept: Callable[[], Awaitable[None]]) -> None:
        scene, model = self._scene, self._scene.model
        scene.world.note(accept.__name__)
        self._clients.stop()
        self._invariants.release_lost_keys()
        self._invariants.allowed_alarms |= _SKIP_ALARMS
        scene.losses += 1
        scene.keeper, model.is_suspended, last = None, True, model.highest_revision
        scene.reach(Rare.KEY_WITHOUT_LEASE, when=b"session.second" in replay_keys(self._broker.records))
        await accept()
        if scene.settings.has_leader:
            await self._store.until(lambda: model.header.revision > last + 10**6, "the skip after an accepted loss")
        await self._await_health(RECOVERY_SECONDS)
        model.begin_again()
        await self._admin.await_replicas()
        if scene.settings.has_leader:
            await self._clients.ranges.return_from(last)

    # --- their checks ------------------------------------------------------------------------------------------------

    async def _check_damaged_store(self, warning: str) -> None:
        """Run faults. Then each replica must know whether it is complete, and the store must take writes."""
        scene = self._scene
        await self._run_faults()
        await self._admin.put("damaged")
        for replica in self._store.replicas:
            await self._await_alarms(replica, {warning})
            is_complete = scene.is_complete(replica)
            await self._await_alarms(replica, {"lastCopy" if is_complete else "incomplete"})
            await self._invariants.check_closed(replica)
            if scene.settings.has_leader and not is_complete:
                await self._store.until(
                    lambda each=replica: not each.is_ready or scene.is_complete(each), f"{replica.name} to be NotReady"
                )
        await self._check_marker(scene.keeper)

    async def _check_tokens(self, *, kept: int, lost: int) -> None:
        """Read the lost marker at each replica, with the token of the last kept revision, and with its own token."""
        await self._await_health(RECOVERY_SECONDS)
        await self._admin.await_replicas()
        for replica in self._store.replicas:
            for revision, status in ((kept, 404), (lost, 410)):
                reply = await replica.ask(
                    "GET", f"/v1/kv/{self._marker}", slkv_token=f"{self._broker.log_id}:{revision}"
                )
                if reply.status != status:
                    self._scene.breach(f"{replica.name} answers the token {revision} with {reply.status}, not {status}")
        self._scene.reach(Rare.LOST_TOKEN)

    async def _check_detached(self, replica: Replica) -> None:
        await self._check_marker(replica)
        for method, query in (("PUT", ""), ("GET", "?consistency=linearizable")):
            answer = await send_once(replica.address, method, f"/v1/kv/{self._marker}{query}")
            if answer is None or answer.status < 400 or answer.status == 404:
                self._scene.breach(f"the detached {replica.name} answers {method} {query} with {answer}")

    async def _check_marker(self, replica: Replica) -> None:
        reply = await replica.ask("GET", f"/v1/kv/{self._marker}?consistency=eventual")
        alarms = await read_alarms(replica)
        if reply.status != 200 or "incomplete" in alarms:
            self._scene.breach(f"the keeper {replica.name} has {sorted(alarms or ())}, and answers with {reply.status}")

    async def _await_alarms(self, replica: Replica, expected: Set[str]) -> None:
        deadline = self._scene.now + RECOVERY_SECONDS
        while not expected <= (alarms := await read_alarms(replica) or set()):
            assert self._scene.now < deadline, f"{replica.name} reports {sorted(alarms)}, not {sorted(expected)}"
            await asyncio.sleep(0.5)

    async def _await_health(self, seconds: float) -> None:
        deadline = self._scene.now + seconds
        while True:
            alarms = {replica.name: await read_alarms(replica) for replica in self._store.replicas}
            if all(each is not None and each <= _SKIP_ALARMS for each in alarms.values()):
                return
            assert self._scene.now < deadline, f"the alarms do not end: {alarms}"
            await asyncio.sleep(2)

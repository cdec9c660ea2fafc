"""The faults of a run. Each one is a function that breaks something, waits, and repairs it.

Several faults may overlap, each with a victim of its own. `losses.py` has the faults that destroy records.
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final, TypeAlias

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.storage.store import Store as Map
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.repair.recounter import recount_once
from tests.chaos.http_client import ADMIN_PORT
from tests.simulation.store import MAX_CLOCK_RATE, RECOVERY_SECONDS, Replica, Store
from tests.simulation.world.log import BROKER_HOST, Lie
from tests.simulation.world.network import Link
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.damage import flip_bit, misapply

_DURATIONS_SECONDS: Final = (0.05, 0.5, 2.0, 6.0)
"""A fault lasts up to one of these times. They are far below the shortest time for which the log remembers an
`Idempotency-Key`. Otherwise a replica could rightly carry out a delayed request twice."""

_WALL_CLOCK_ERRORS_SECONDS: Final = (-900, -2, 2, 900)
_OVERTAKE_SECONDS: Final = 0.15  # half the default read lease
_LEADER_SHARE: Final = 0.7

SPOILED_KEY: Final = b"spoiled"
"""The key of `spoil_value`. No client reads it, because a wrong replica serves until its repair begins."""

Breakage: TypeAlias = Callable[["Nemesis", Replica], Awaitable[None]]


class Nemesis:
    """Chooses faults and their victims.

    Attributes:
        counts: number of the faults so far, by name. Some have no effect, such as a cut of peers without any peer.
        is_barred: returns whether a kind of fault must not begin now.
        listeners: called with the name of the victim when a fault begins.
    """

    def __init__(self, store: Store, chance: random.Random) -> None:
        self.store = store
        self.chance = chance
        self.counts: Counter[str] = Counter()
        self.listeners: list[Callable[[str], None]] = []
        self.is_barred: Callable[[Breakage], bool] = lambda _: False
        self._victims: list[Replica] = []

    async def run(self, faults: Sequence[Breakage], *, seconds: float, at_once: int) -> None:
        """Begin faults for `seconds`, up to `at_once` at a time. Return when all are repaired."""
        until = self.store.world.scheduler.now + seconds
        await asyncio.gather(*(self._run_one_by_one(faults, until) for _ in range(at_once)))
        self.store.broker.deliver_late()

    async def _run_one_by_one(self, faults: Sequence[Breakage], until: float) -> None:
        while True:
            await asyncio.sleep(self.chance.uniform(0, 2.5))
            if self.chance.random() < 0.5:  # strike between an append and its acknowledgement
                with suppress(TimeoutError):
                    async with asyncio.timeout(1):
                        await self.store.broker.changed()
            if self.store.world.scheduler.now > until:
                return
            if self.chance.random() < 0.5:
                self.store.broker.deliver_late()
            fault = self._choose_fault(faults)
            if fault and (victim := self._choose_victim(fault)):
                self.counts[fault.__name__] += 1
                self.store.world.note(f"{fault.__name__} {victim.name}")
                self.announce(victim.name)
                with self.holding(victim):
                    await fault(self, victim)
                self.store.world.note(f"end of {fault.__name__} {victim.name}")

    def _choose_fault(self, faults: Sequence[Breakage]) -> Breakage | None:
        """Return one of the faults that have been rarest so far. A run has each costly fault only once."""
        allowed = [each for each in faults if each not in _COSTLY or not self.counts[each.__name__]]
        if not any(replica.has_term for replica in self.free_replicas):
            allowed = [each for each in allowed if each not in _LEADER_FAULTS]
        allowed = [each for each in allowed or [kill] if not self.is_barred(each)]
        if fall_behind_compaction in allowed and self.counts.total() > 2:  # early, so that others overlap with it
            return fall_behind_compaction

        def rank(fault: Breakage) -> float:
            return (self.counts[fault.__name__] + self.chance.random()) / (2 if fault in _LEADER_FAULTS else 1)

        return min(allowed, key=rank, default=None)

    def announce(self, victim: str) -> None:
        """Tell the listeners that a fault begins."""
        for listener in self.listeners:
            listener(victim)

    def _choose_victim(self, fault: Breakage) -> Replica | None:
        """Return a replica that no other fault holds, mostly the leader; None if there is none."""
        leaders = [replica for replica in self.free_replicas if replica.has_term]
        wants_leader = fault in _LEADER_FAULTS or self.chance.random() < _LEADER_SHARE
        candidates = leaders if leaders and wants_leader else self.free_replicas
        return self.chance.choice(candidates) if candidates else None

    @property
    def free_replicas(self) -> list[Replica]:
        """The running replicas that no fault holds."""
        return [replica for replica in self.store.replicas if replica.runs and replica not in self._victims]

    @contextmanager
    def holding(self, *replicas: Replica) -> Iterator[None]:
        """Keep other faults from choosing these replicas during the block."""
        self._victims += replicas
        yield
        for replica in replicas:
            self._victims.remove(replica)

    async def wait(self) -> None:
        """Wait for the duration of a fault."""
        await asyncio.sleep(self.chance.choice(_DURATIONS_SECONDS) * self.chance.uniform(0.5, 1))

    def start(self, replica: Replica) -> None:
        """Start a replica whose clocks run at a random rate."""
        replica.start(clock_rate=self.chance.choice((1 / MAX_CLOCK_RATE, 1.0, MAX_CLOCK_RATE)))

    @contextmanager
    def cut(self, links: list[Link]) -> Iterator[None]:
        """Cut the links during the block."""
        world = self.store.world
        world.note("cut " + ", ".join(f"{sender} -> {receiver}" for sender, receiver in links))
        world.network.cut(*links)
        yield
        world.network.heal(*links)

    def links(self, replica: Replica, hosts: list[str]) -> list[Link]:
        """Return the links from the replica to the hosts, or those back, or both."""
        there, back = [(replica.address, host) for host in hosts], [(host, replica.address) for host in hosts]
        return self.chance.choice((there, back, there + back))

    def peers(self, replica: Replica) -> list[str]:
        """Return the hosts of the other replicas."""
        return [other.address for other in self.store.replicas if other is not replica]


# --- processes -------------------------------------------------------------------------------------------------------


async def kill(nemesis: Nemesis, victim: Replica) -> None:
    """SIGKILL. The peers learn of it at once, because the kernel resets their connections."""
    victim.kill()
    await nemesis.wait()
    nemesis.start(victim)


async def power_off(nemesis: Nemesis, victim: Replica) -> None:
    """A kill of which the peers hear nothing."""
    with nemesis.cut([(victim.address, peer) for peer in nemesis.peers(victim)]):
        await kill(nemesis, victim)


async def kill_all(nemesis: Nemesis, victim: Replica) -> None:
    """The store is rebuilt from the log alone."""
    others = nemesis.free_replicas
    with nemesis.holding(*others):
        await asyncio.gather(*(kill(nemesis, replica) for replica in (victim, *others)))


async def stop(nemesis: Nemesis, victim: Replica) -> None:
    """SIGTERM, as in a rollout."""
    await victim.stop()
    await nemesis.wait()
    nemesis.start(victim)


async def pause(nemesis: Nemesis, victim: Replica) -> None:
    """SIGSTOP, and later SIGCONT."""
    with victim.paused():
        await nemesis.wait()


async def transfer(nemesis: Nemesis, victim: Replica) -> None:
    """The victim is asked to hand the leadership over. It may refuse, or be asked again while its peer prepares."""
    chance, broker = nemesis.chance, nemesis.store.broker

    async def hand_over(successor: Replica) -> None:
        with suppress(ReplicaError):
            await victim.app.replica.transfer(successor.name)

    if victim.is_ready:
        broker.fences_at_once = chance.random() < 0.3
        for successor in chance.choices(nemesis.store.replicas, k=chance.choice((1, 1, 2))):
            victim.process.create_task(hand_over(successor))
        await nemesis.wait()
        broker.fences_at_once = False


async def stop_writes(nemesis: Nemesis, victim: Replica) -> None:
    """A person stops all writes, as in a rescue, and later resumes them. The victim restarts meanwhile."""
    store, others = nemesis.store, nemesis.free_replicas
    if victim.options["write-mode"] != "Leader" or sum(each.is_ready for each in (victim, *others)) < len(
        store.replicas
    ):
        return

    async def tell_all(command: str, expected: str) -> None:
        async with asyncio.timeout(RECOVERY_SECONDS):
            while {(await each.status())["writes"] for each in store.replicas} != {expected}:
                for each in store.replicas:
                    await each.ask("POST", f"/writes/{command}", port=ADMIN_PORT, body=b"")
                await asyncio.sleep(0.3)

    with nemesis.holding(*others):
        await tell_all("stop", "Stopped")
        end = store.broker.end
        await kill(nemesis, victim)
        await asyncio.sleep(1)
        written = [key for offset, key, _, _ in store.broker.records if offset >= end and is_user_key(key)]
        assert not written, f"a stopped store has written {written}"
        await store.start()
        await tell_all("resume", "Accepted")


async def set_clock(nemesis: Nemesis, victim: Replica) -> None:
    """The victim's wall clock jumps, and later jumps back."""
    process = victim.process
    process.wall_offset_seconds = nemesis.chance.choice(_WALL_CLOCK_ERRORS_SECONDS)
    await nemesis.wait()
    process.wall_offset_seconds = 0


# --- maps ------------------------------------------------------------------------------------------------------------


async def spoil_digest(nemesis: Nemesis, victim: Replica) -> None:
    """The victim's running sum becomes wrong. Its keys stay right."""
    await _spoil(nemesis, victim, lambda store: store.key_sum.add(b"", 1))


async def spoil_value(nemesis: Nemesis, victim: Replica) -> None:
    """A value becomes wrong, as by a bug or by faulty memory."""
    await _spoil(nemesis, victim, partial(nemesis.chance.choice((misapply, misapply, flip_bit)), key=SPOILED_KEY))


async def _spoil(nemesis: Nemesis, victim: Replica, damage: Callable[[Map], None]) -> None:
    """Damage a map, and wait until no replica has a difference.

    A wrong leader looks like a damaged log if it has passed its map on, or has written no right digest since a missing
    offset (ADR 41). So the faults that go on meanwhile start no replica, and leave no gap.
    """
    store = nemesis.store

    def do_all_match() -> bool:
        return all(each.is_ready and each.app.replica.state.digest_check.may_donate for each in store.replicas)

    nemesis.is_barred = lambda _: True
    await store.until(lambda: len(nemesis.free_replicas) == len(store.replicas) - 1, "the other faults to end")
    end = store.broker.end
    await store.until(
        lambda: do_all_match() and victim.app.replica.state.digest_check.matched_at >= end, "a new digest"
    )
    nemesis.is_barred = lambda fault: fault not in _BESIDE_WRONG_MAPS
    damage(victim.app.replica.store)
    store.world.note(f"the {'leader' if victim.has_term else 'follower'}'s map is spoiled")
    await asyncio.sleep(3)
    victim.process.create_task(recount_once(victim.app.replica.state))  # it would come within minutes
    await asyncio.sleep(1)
    nemesis.is_barred = lambda _: True
    await store.until(do_all_match, "the repair of all maps")
    nemesis.is_barred = lambda _: False


# --- network ---------------------------------------------------------------------------------------------------------


async def cut_peers(nemesis: Nemesis, victim: Replica) -> None:
    """The victim loses all its peers, or one."""
    peers = nemesis.peers(victim)
    if peers and nemesis.chance.random() < 0.3:
        peers = [nemesis.chance.choice(peers)]
    with nemesis.cut(nemesis.links(victim, peers)):
        await nemesis.wait()


async def cut_log(nemesis: Nemesis, victim: Replica) -> None:
    """The victim loses the log."""
    with nemesis.cut(nemesis.links(victim, [BROKER_HOST])):
        await nemesis.wait()


async def isolate(nemesis: Nemesis, victim: Replica) -> None:
    """Only the clients still reach the victim."""
    with nemesis.cut(nemesis.links(victim, [BROKER_HOST, *nemesis.peers(victim)])):
        await nemesis.wait()


async def slow_down(nemesis: Nemesis, victim: Replica) -> None:
    """The victim's packets to or from the log, or its peers, take much longer."""
    slow = nemesis.store.world.network.slow
    links = nemesis.links(victim, nemesis.chance.choice(([BROKER_HOST], nemesis.peers(victim))))
    slow |= dict.fromkeys(links, nemesis.chance.choice((0.02, 0.1, 0.4)))
    await nemesis.wait()
    for link in links:
        slow.pop(link, None)


async def overtake(nemesis: Nemesis, victim: Replica) -> None:
    """A peer claims the leadership while the victim still has a read lease.

    1. The victim is paused until a peer begins to claim. The peers' link to the log is slow, so the claim is late.
    2. The victim continues, and renews its lease with a write before the claim arrives.
    3. From the claim on, the victim gets no packets, so it does not learn of the claim.
    """
    broker, slow, peers = nemesis.store.broker, nemesis.store.world.network.slow, nemesis.peers(victim)
    epochs = broker.epochs
    slow |= {(peer, BROKER_HOST): _OVERTAKE_SECONDS for peer in peers}
    with victim.paused(), suppress(AssertionError):
        await eventually(lambda: broker.epochs > epochs, timeout_seconds=_DURATIONS_SECONDS[-1], every_seconds=0.01)
    nemesis.announce(victim.name)
    producer = broker.last_producer
    await asyncio.sleep(_OVERTAKE_SECONDS / 2)
    for peer in peers:
        slow.pop((peer, BROKER_HOST), None)
    with suppress(TimeoutError):
        async with asyncio.timeout(_OVERTAKE_SECONDS):
            while broker.last_producer == producer:
                await broker.changed()
    with nemesis.cut([(host, victim.address) for host in (BROKER_HOST, *peers)]):
        await asyncio.sleep(1)


async def lose_answers(nemesis: Nemesis, victim: Replica) -> None:
    """The leader carries out forwarded writes, and dies before its answers leave. No leader follows in time."""
    peers = nemesis.peers(victim)
    with nemesis.cut([(host, peer) for host in (victim.address, BROKER_HOST) for peer in peers]):
        await asyncio.sleep(0.2)
        for socket in list(victim.process.sockets):
            socket.other.reset()
        victim.kill()
        await asyncio.sleep(float(victim.options["write-timeout-seconds"]) + 0.3)
    nemesis.start(victim)


async def reset_connections(_: Nemesis, victim: Replica) -> None:
    """All connections of the victim break, with their requests in progress."""
    for socket in list(victim.process.sockets):
        socket.reset()


async def fall_behind_compaction(nemesis: Nemesis, victim: Replica) -> None:
    """The victim gets no records until compaction has removed some that it has not read. Then it gets them slowly."""
    link, slow = (BROKER_HOST, victim.address), nemesis.store.world.network.slow
    with nemesis.cut([link]):
        await asyncio.sleep(nemesis.chance.uniform(35, 55))
        await compact(nemesis, victim)
    slow[link] = 0.3
    await asyncio.sleep(_DURATIONS_SECONDS[-1])
    slow.pop(link, None)


# --- the log ---------------------------------------------------------------------------------------------------------


async def compact(nemesis: Nemesis, _: Replica) -> None:
    """A pass of Kafka's cleaner, which may stop halfway."""
    broker = nemesis.store.broker
    broker.compact_below(nemesis.chance.choice((broker.end, Position(nemesis.chance.randint(0, broker.end)))))


async def compact_and_kill(nemesis: Nemesis, victim: Replica) -> None:
    """The victim replays a compacted log."""
    await compact(nemesis, victim)
    await kill(nemesis, victim)


async def lose_appends(nemesis: Nemesis, _: Replica) -> None:
    """Appends or their acknowledgements get lost, or the appends arrive much later."""
    await _break_broker(nemesis, Fault.REQUEST_LOST, Fault.RESPONSE_LOST, Fault.REQUEST_LATE)


async def break_broker(nemesis: Nemesis, _: Replica) -> None:
    """The broker is down, or refuses all writes."""
    await _break_broker(nemesis, Fault.UNREACHABLE, Fault.UNREACHABLE, Fault.WRITE_REFUSED)


async def _break_broker(nemesis: Nemesis, *faults: Fault) -> None:
    broker = nemesis.store.broker
    if broker.fault is not None:
        return
    broker.fault = nemesis.chance.choice(faults)
    nemesis.store.world.note(broker.fault.name)
    await nemesis.wait()
    broker.fault = None


async def mislead(nemesis: Nemesis, victim: Replica) -> None:
    """The broker is wrong for a moment, to the victim or to all. No replica that was current gives up its map."""
    store, lie = nemesis.store, nemesis.chance.choice(list(Lie))
    others = nemesis.chance.choice(([], nemesis.free_replicas))
    with nemesis.holding(*others):
        misled, end = (victim, *others), store.broker.end
        await asyncio.sleep(0.5)
        states = [each.app.replica.state for each in misled if each.is_ready and each.app.replica.position >= end]
        maps = [(state, state.evidence) for state in states if state.follows_log and state.verdict.is_complete]
        store.world.note(f"{lie}, for {[each.name for each in misled]}")
        with store.broker.lying(lie, *(each.address for each in misled)):
            await nemesis.wait()
        await asyncio.sleep(1)
        await store.until(lambda: all(state.follows_log for state, _ in maps), "the maps to follow the log again")
        assert all(state.evidence is evidence for state, evidence in maps), "a wrong answer has cost a map"


async def forget_producer(nemesis: Nemesis, _: Replica) -> None:
    """The next claim gets a new producer id, so it must fence the old one by itself."""
    nemesis.store.broker.forget_producer()


async def abort_foreign_transaction(nemesis: Nemesis, _: Replica) -> None:
    """Another program uses up offsets without a visible record."""
    nemesis.store.broker.skip(nemesis.chance.randint(2, 5))


FAULTS: Final[tuple[Breakage, ...]] = (
    *(kill, power_off, kill_all, stop, pause, transfer, stop_writes, set_clock),
    *(cut_peers, cut_log, isolate, slow_down, overtake, lose_answers, reset_connections, fall_behind_compaction),
    *(compact, compact_and_kill, lose_appends, break_broker, forget_producer, abort_foreign_transaction, mislead),
)
MAP_FAULTS: Final[tuple[Breakage, ...]] = (spoil_digest, spoil_value)
_LEADER_FAULTS: Final = (overtake, lose_answers, transfer)
_BESIDE_WRONG_MAPS: Final = (pause, transfer, cut_peers, cut_log, isolate, slow_down, reset_connections, lose_appends)
_COSTLY: Final = (fall_behind_compaction, *MAP_FAULTS)
"""The first takes long. After several wrong maps, a replica gives up repairs for a day."""

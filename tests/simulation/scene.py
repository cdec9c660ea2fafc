"""The state that the clients, the faults and the checks of one run share."""

import asyncio
from collections import Counter
from contextlib import closing, suppress
from typing import Any, Final

from tests.chaos.http_client import Answer, Connections, NoAnswer, NotSent
from tests.chaos.nemesis_runner import Report
from tests.simulation.faults import SPOILED_KEY, Nemesis
from tests.simulation.model import Model
from tests.simulation.rare_states import Rare
from tests.simulation.settings import Closure, Loss, Settings
from tests.simulation.store import Replica, Store
from tests.support.replica.access import token_of

ADMIN_TOKEN: Final = token_of("admin")


class Scene:
    """One run.

    Attributes:
        replicas: the replicas that clients use.
        reached: how often the run has reached each rare state.
        busy: set during faults and losses. Otherwise most clients rest, which saves time.
        damage: the loss from which the log suffers now; None if a replay gives the store's true state.
        losses: number of the moments so far at which acknowledged records have stopped to count.
        is_closed: True if the store must refuse anonymous clients.
        keeper: a complete replica that no fault may hit for now; None if there is none.
        incomplete: names of the replicas that have had an incomplete map during the present `damage`.
    """

    def __init__(self, store: Store, settings: Settings, report: Report, reached: Counter[str]) -> None:
        self.store = store
        self.world = store.world
        self.settings = settings
        self.report = report
        self.reached = reached
        self.nemesis = Nemesis(store, store.world.chance("faults"))
        self.model = Model(store.broker, self.breach)
        self.replicas = [store.add_replica() for _ in range(settings.replicas)]
        self.busy = asyncio.Event()
        self.damage: Loss | None = None
        self.losses = 0
        self.is_closed = settings.closure is Closure.FILE
        self.keeper: Replica | None = None
        self.incomplete: set[str] = set()
        self._breaches: set[str] = set()

    @property
    def now(self) -> float:
        """The true time, in seconds."""
        return self.world.scheduler.now

    @property
    def hosts(self) -> list[str]:
        """The addresses of `replicas`."""
        return [replica.address for replica in self.replicas]

    def breach(self, text: str) -> None:
        """Report a broken promise, unless it is known."""
        if text not in self._breaches:
            self._breaches.add(text)
            self.world.note(f"BREACH: {text}")
            self.report.breaches.append(f"at {self.now:.3f} s, {text}")

    def reach(self, state: Rare, *, when: object = True) -> None:
        """Count a rare state."""
        if when:
            self.reached[state] += 1

    def is_complete(self, replica: Replica) -> bool:
        """Return whether the replica has a map with the true keys of its revision, apart from `SPOILED_KEY`."""
        return has_map(replica) and not self.find_wrong_keys(replica)

    def find_wrong_keys(self, replica: Replica) -> list[bytes]:
        """Return the keys in which a map differs from the model, apart from `SPOILED_KEY`."""
        store, state = replica.app.replica.store, self.model.at(replica.app.replica.revision)
        if store.key_sum.total == state.key_sum:
            return []
        keys = dict(store.scan(b"", None))
        return sorted({key for key, _ in keys.items() ^ state.keys.items()} - {SPOILED_KEY})

    def may_lack_data(self, replica: Replica) -> bool:
        """Return whether the damage of the log excuses a wrong answer of this replica."""
        return self.damage is not None and (replica.name in self.incomplete or not self.is_complete(replica))


def has_map(replica: Replica) -> bool:
    """Return whether the replica runs, and has finished its start."""
    return replica.app is not None and replica.app.replica.state.has_map


async def send_once(host: str, method: str, target: str, *, token: str = ADMIN_TOKEN, **more: Any) -> Answer | None:
    """Send a request on a new connection; return None without an answer. See `Connections.request` for `more`."""
    with closing(Connections(token)) as connections, suppress(NotSent, NoAnswer):
        return await connections.request(host, method, target, **more)
    return None

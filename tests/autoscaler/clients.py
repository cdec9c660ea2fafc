"""The simulated clients: lasting connections, the Service that routes new ones, and the replicas' part of a move."""

import random
from collections import Counter
from dataclasses import dataclass

from sharedlogkv_replica.core.moves import choose_by_count, choose_by_load, list_substitutes

ZONES = ("zone-a", "zone-b")
LIFETIME_SECONDS = 1_800
"""The mean time after which a client connects again by itself."""


@dataclass(frozen=True)
class Clients:
    """The clients of a scenario. Each has one connection.

    Attributes:
        weights: each client's part of the reads. A client with 0 only watches.
        zones: the clients are spread evenly over these zones.
        have_affinity: they connect to the same pod as long as it exists.
        are_bounced: False for gRPC's clients, whose new connections stay while older ones go.
        pinned: the number of clients that no move may end. They are the first ones.
        limit: the connections that a replica accepts.
    """

    weights: tuple[float, ...] = (1.0,) * 96
    zones: tuple[str, ...] = ZONES
    have_affinity: bool = False
    are_bounced: bool = True
    pinned: int = 0
    limit: int = 10_000


class Service:
    """Connects clients with replicas. `Replica.connections` has each client's share of the reads by its number.

    Attributes:
        prefers_zone: new connections go to a replica in their client's zone, if there is one.
        moved: the number of connections that replicas have ended.
        waiting: the clients without a connection. They try again every second.
    """

    def __init__(self, clients, *, sticky, seed):
        self.clients = clients
        self.prefers_zone = True
        self.moved = 0
        self.waiting = list(range(len(clients.weights)))
        self._shares = [weight / (sum(clients.weights) or 1) for weight in clients.weights]
        self._sticky = sticky
        self._last_replicas = {}
        self._rng = random.Random(f"{seed}/service")

    def spread_evenly(self, serving):
        """Connects the clients as in a store that has been running for long."""
        for client in self.waiting:
            replica = min(self._list_reachable(client, serving), key=lambda each: len(each.connections))
            replica.connections[client], self._last_replicas[client] = self._shares[client], replica
        self.waiting = []

    def disconnect(self, replica, clients):
        """Ends these connections of a replica."""
        for client in list(clients):
            del replica.connections[client]
            self.waiting.append(client)

    def step(self, serving):
        """Lets one second pass."""
        if not self._sticky and self._rng.random() < len(self._shares) / LIFETIME_SECONDS:
            client = self._rng.randrange(len(self._shares))
            if client not in self.waiting:
                self.disconnect(self._last_replicas[client], [client])
        if self.waiting and serving:
            self._connect_waiting(serving, Counter(), {})

    def move(self, serving, moves):
        """Carries out the balancer's requests, with the replica's own choice of connections."""
        substitutes = {}
        for replica in serving:
            if (request := moves.get(replica.name)) is not None:
                shares = {each: share for each, share in replica.list_shares().items() if each >= self.clients.pinned}
                if request.is_by_count:
                    chosen = choose_by_count(shares, request, open_count=len(replica.connections))
                else:
                    chosen = choose_by_load(shares, request)
                self.moved += len(chosen)
                self.disconnect(replica, chosen)
                others = {client: share for client, share in shares.items() if client not in chosen}
                substitutes[replica.name] = list_substitutes(others, request)
        self._connect_waiting(serving, Counter({name: move.bounces for name, move in moves.items()}), substitutes)

    def _connect_waiting(self, serving, bounces, substitutes):
        arriving, self.waiting = self.waiting, []
        while arriving:
            client = arriving.pop()
            replica = self._rng.choice(self._list_reachable(client, serving))
            replica.handshakes += 1
            if len(replica.connections) >= self.clients.limit:
                replica.refused += 1
                self.waiting.append(client)
                continue
            replica.connections[client], self._last_replicas[client] = self._shares[client], replica
            if bounces[replica.name] and self._shares[client]:  # a watch is not bounced
                candidates = [client] if self.clients.are_bounced else substitutes[replica.name]
                if candidates:
                    arriving.append(candidates.pop())
                    del replica.connections[arriving[-1]]
                    bounces[replica.name] -= 1
                    self.moved += 1

    def _list_reachable(self, client, serving):
        if self.clients.have_affinity and self._last_replicas.get(client) in serving:
            return [self._last_replicas[client]]
        zone = self.clients.zones[client % len(self.clients.zones)]
        return [replica for replica in serving if self.prefers_zone and replica.zone == zone] or serving

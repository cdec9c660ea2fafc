"""Collects the figures about clients in the `load` object of `/status`, from the ports and the service."""

from sharedlogkv.api.status import LoadStatus
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.mover import ClientMover
from sharedlogkv_replica.service.service import Service


def measure_client_load(service: Service, ports: PortCounters, mover: ClientMover) -> LoadStatus:
    """Return the present figures. `LoadMeter.status` adds the other fields."""
    watch_memory, shares = service.watches.memory, mover.measure_shares()
    return LoadStatus(
        served_requests=service.counters.count_served(ports.count_responses()),
        served_writes=sum(service.counters.write_seconds.counts),
        shed_requests=service.counters.shed_reads,
        connections=ports.open_connections,
        refused_connections=ports.refused_connections,
        moved_connections=ports.moved_connections,
        occupancy=max(
            ports.open_connections / service.guard.connections.find_capacity(),
            watch_memory.total / max(1, watch_memory.find_capacity()),
        ),
        user_occupancy=service.guard.measure_user_occupancy(),
        heaviest_share=max(shares.values(), default=0.0),
        pinned_share=sum(share * connection.measure_pinned_share() for connection, share in shares.items()),
        unresumable_streams=sum(connection.has_unresumable_stream() for connection in shares),
    )

"""The peers reach each other through proxies, which accept a connection before they try their target."""

import asyncio
import contextlib
import functools

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.network import HostProcess

PEER_PORT = 8081


async def relay(target, *client):
    async def copy(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)

    try:
        server = await asyncio.open_connection(target, PEER_PORT)
    except ConnectionError:
        client[1].close()
    else:
        await asyncio.gather(copy(client[0], server[1]), copy(server[0], client[1]))


def start_sidecar(store, replica, *, target=None):
    """Start a proxy at the replica's peer address. It passes the connections to `target`, or else to the replica."""
    process = HostProcess(store.world.network, replica.options["peer-address"], clock_rate=1.0, booted_seconds=0.0)
    process.create_task(asyncio.start_server(functools.partial(relay, target or replica.address), None, PEER_PORT))
    return process


async def start_with_sidecars(store):
    """Return the sidecars of three new replicas, by replica."""
    sidecars = {}
    for replica in [store.add_replica() for _ in range(3)]:
        replica.options["peer-address"] = f"sidecar-of-{replica.name}"
        sidecars[replica] = start_sidecar(store, replica)
    await store.start()
    return sidecars


@scenario(replicas=0, lease_seconds=60, write_timeout_seconds=25)
async def test_a_killed_leader_is_replaced_at_the_end_of_its_read_lease(store):
    await start_with_sidecars(store)
    leader, follower, _ = await find_roles(store)
    assert (await leader.ask("PUT", "/v1/kv/key", body=b"before")).status == 204
    leader.kill()
    await asyncio.sleep(0.1)
    async with asyncio.timeout(15):  # the read lease has 6 s, and a leader that is only silent keeps its term for 30 s
        assert (await follower.ask("PUT", "/v1/kv/key", body=b"after")).status == 204


@scenario(replicas=0)
async def test_a_leader_keeps_its_term_while_its_sidecar_closes_connections_for_a_moment(store):
    sidecars = await start_with_sidecars(store)
    leader, *_ = await find_roles(store)
    term = (await leader.status())["leader"]["term"]
    sidecars[leader].kill()
    broken = start_sidecar(store, leader, target="nowhere")
    await asyncio.sleep(0.5)
    broken.kill()
    start_sidecar(store, leader)
    await asyncio.sleep(10)
    assert (await (await find_roles(store))[0].status())["leader"]["term"] == term

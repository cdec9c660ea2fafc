"""A leader answers a write before it applies it, and no client can tell."""

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.replica.http import request


@scenario(replicas=2, seeds=[1])
async def test_a_pipelined_eventual_read_at_the_leader_sees_the_write_before_it(store):
    leader, _ = await find_roles(store)
    client, values = await leader.connect(), (b"first", b"second", b"third")
    read = request("GET", "/v1/kv/key?consistency=eventual")
    await client.send(b"".join(request("PUT", "/v1/kv/key", body=value) + read for value in values))
    for value in values:
        assert (await client.reply()).status == 204
        assert (await client.reply()).body == value

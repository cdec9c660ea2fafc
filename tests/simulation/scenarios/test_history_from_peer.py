"""The history and the request ids of a donor that is wrong."""

import asyncio

from sharedlogkv_replica.core.writes.idempotency import PACKED_BYTES
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_start_from_peer import failures_of, fill, join

WRONG_HISTORY = "the history from the donor is wrong, so it begins again"


@scenario(replicas=2)
async def test_a_donor_that_has_lost_a_request_id_is_replaced_by_another(store):
    leader, follower = await fill(store)
    first = await leader.ask("PUT", "/v1/kv/once", body=b"1", idempotency_key="once")
    assert (await leader.ask("PUT", "/v1/kv/twice", body=b"1", idempotency_key="twice")).status == 204
    await asyncio.sleep(2)
    buckets = follower.app.replica.window._buckets
    at = next(at for at, bucket in enumerate(buckets) if bucket)
    buckets[at] = buckets[at][PACKED_BYTES:]

    new, start = await join(store)
    assert (start["donor"], failures_of(new)) == (leader.name, ["differs"])
    await follower.stop()
    await leader.stop()
    await find_roles(store)
    again = await new.ask("PUT", "/v1/kv/once", body=b"1", idempotency_key="once")
    assert (again.revision, again.header("idempotency-replayed")) == (first.revision, "true")


@scenario(replicas=2)
async def test_a_wrong_history_begins_again_soon_after_the_start(store):
    leader, follower = await fill(store)
    revisions = [(await leader.ask("PUT", "/v1/kv/key", body=value)).revision for value in (b"a", b"b")]
    await asyncio.sleep(1)
    events = follower.app.replica.history.events
    *earlier, (key, rev, value, (previous_rev, _, previous_origin), origin) = events.read(events.first, events.end)
    events.clear()
    events.extend([*earlier, (key, rev, value, (previous_rev, b"wrong", previous_origin), origin)])

    new, start = await join(store)
    assert start["donor"] == follower.name
    await store.until(lambda: new.logged(WRONG_HISTORY), "the check of the history")
    store.world.messages[:] = [message for message in store.world.messages if message.text != WRONG_HISTORY]
    assert (await new.ask("GET", f"/v1/kv/key?revision={revisions[0]}")).problem == "history-gone"
    assert (await new.ask("GET", "/v1/kv/key")).body == b"b"
    assert new.is_ready

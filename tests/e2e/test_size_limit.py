"""A store that reaches its size limit refuses to grow, says so, and takes new keys again once others are deleted."""

import json
from collections.abc import Callable

import pytest

from tests.support.cluster.kubectl import condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until

VALUE = bytes(100_000)
"""Ten of these values fit into a store of 1 MiB."""


def ready_reason(store: Store) -> str:
    """Return the status and the reason of `Ready`."""
    ready = condition_of(store.get(), "Ready")
    return f"{ready['status']}/{ready['reason']}"


def warnings(store: Store) -> set[str]:
    """Return the reasons of the warning events in the store's namespace."""
    words = ("get", "events", "--field-selector", "type=Warning", "--output", "json")
    events = json.loads(store.cluster.kubectl(*words, namespace=store.namespace))["items"]
    return {event["reason"] for event in events}


@pytest.mark.slow
def test_a_full_store_warns_and_refuses_new_keys_until_others_are_deleted(make_store: Callable[[str], Store]) -> None:
    store = make_store("full")
    history = {"name": "SLKV_REPLICA_HISTORY_BYTES", "value": "256Ki"}  # the advice of docs/production.md
    store.apply(replicas=3, maxBytes="1Mi", writeMode="leader", podTemplate={"env": [history]})
    store.await_ready()
    with store.clients(store.await_pods(3)) as clients:
        for number in range(10):
            assert clients[0].put(b"key-%d" % number, VALUE).status == 204
        for client in clients:
            refused = client.put(b"key-10", VALUE)
            assert (refused.status, refused.json()["type"].rpartition("/")[2]) == (507, "store-full")
        wait_until(lambda: ready_reason(store) == "False/StoreFull", what="the store is full", timeout_seconds=60)
        assert condition_of(store.get(), "Available")["reason"] == "StoreFull"
        wait_until(lambda: "StoreFull" in warnings(store), what="an event warns", timeout_seconds=10)
        for number in range(5):
            assert clients[1].delete(b"key-%d" % number).status == 204
        assert clients[2].put(b"key-10", VALUE).status == 204
        past = clients[2].request("GET", "/v1/kv/key-0?revision=2&consistency=linearizable")
        assert past.status == 410, "the five deleted values do not fit into the history"
        wait_until(lambda: ready_reason(store) == "True/Serving", what="the warning ends", timeout_seconds=60)

"""Fills a store, follows its move, and compares its keys."""

from collections.abc import Iterator
from contextlib import contextmanager

from sharedlogkv.api.topic_move import Step
from tests.e2e.filling import write_keys
from tests.e2e.move.clients import EventualReaders
from tests.support.cluster.kubectl import Manifest
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until

MOVE_SECONDS = 400
_READ_KEY, _READ_VALUE = b"fill/read", b"planted-value"

Keys = dict[str, tuple[int, str]]


def fill(store: Store, count: int) -> Keys:
    """Wait until the store serves, and write keys. Return the version and the value of each."""
    store.await_ready(timeout_seconds=MOVE_SECONDS)
    store.await_service()
    write_keys(store, count - 1)
    with store.clients() as clients:
        token = clients[0].put(_READ_KEY, _READ_VALUE).token
        assert {client.get(_READ_KEY, token=token).status for client in clients} == {200}
        keys = clients[0].map(prefix=b"fill/")
    assert len(keys) == count
    return keys


@contextmanager
def missing_no_read(store: Store) -> Iterator[None]:
    """Check that the Service answers each eventual read of a key of `fill` during the block."""
    with EventualReaders(store, _READ_KEY, _READ_VALUE) as readers:
        readers.check()
        yield
        readers.check()


def check_keys(store: Store, keys: Keys) -> None:
    """Check that the store is Ready, that each replica has the keys of `fill`, and that it takes a write."""
    replicas = store.await_ready(timeout_seconds=MOVE_SECONDS)["spec"]["replicas"]
    with store.clients(store.await_pods(replicas)) as clients:
        for client in clients:
            found = client.map(prefix=b"fill/")
            assert (len(found), [key for key in keys if found.get(key) != keys[key]][:5]) == (len(keys), [])
            assert client.put(b"after", b"the move").status == 204


def read_bound_topic(store: Store) -> Manifest:
    """Return `status.topic`."""
    return store.get()["status"]["topic"]


def await_step(store: Store, step: Step, *, leaving: str) -> Manifest:
    """Wait until the move from the topic with the id `leaving` is at this step. Return `status.move`."""

    def read() -> Manifest:
        status = store.get().get("status", {})
        move = status.get("move", {})
        assert (move.get("fromTopicId"), move.get("step")) == (leaving, step), status
        return move

    return wait_until(read, what=f"the move is {step}", timeout_seconds=MOVE_SECONDS, every_seconds=0.5)


def await_problem(store: Store, text: str) -> Manifest:
    """Wait until the problem of the move has this text. Return `status.move`."""

    def read() -> Manifest:
        status = store.get()["status"]
        assert text in status.get("move", {}).get("problem", ""), status
        return status["move"]

    return wait_until(read, what=f"the move reports {text!r}", timeout_seconds=MOVE_SECONDS, every_seconds=0.5)


def await_writes(store: Store) -> None:
    """Wait until a write through the Service is acknowledged."""
    connect = store.through_service()

    def is_written() -> bool:
        with connect() as client:
            return client.put(b"meanwhile", b"written").status == 204

    wait_until(is_written, what="the store takes writes", timeout_seconds=MOVE_SECONDS, every_seconds=0.5)

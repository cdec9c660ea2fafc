"""`BlockingStore` within one process."""

import asyncio
import inspect
import queue
import signal
import sys
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy

import pytest

from sharedlogkv import client
from sharedlogkv.client import BlockingStore, Compare, Delete, Get, Put, Store
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.integration.client.client_stores import proxied, refusing_url, url_of
from tests.support.eventually import eventually
from tests.support.replica.http import Service, serving_in_a_thread
from tests.support.waiting import wait_until

LONG_SECONDS = 60


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a store that all tests share."""
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        yield url_of(service)


@pytest.fixture
def store(url: str) -> Iterator[BlockingStore]:
    with BlockingStore(url) as opened:
        yield opened


@pytest.fixture
def other(url: str) -> Iterator[BlockingStore]:
    with BlockingStore(url) as opened:
        yield opened


def until(probe) -> None:
    wait_until(probe, what="the state in the test", timeout_seconds=LONG_SECONDS, every_seconds=0.005)


@pytest.mark.parametrize("name", ["Store", "Leases", "Election", "HeldLease", "HeldLock", "Watch", "Mirror"])
def test_each_method_of_the_asyncio_client_is_there_with_the_same_arguments(name: str) -> None:
    def list_parameters(function) -> list:
        return [(each.name, each.kind, each.default) for each in inspect.signature(function).parameters.values()]

    original, blocking = getattr(client, name), getattr(client, f"Blocking{name}")
    members = {member for member in dir(original) if not member.startswith("_")} - {"transport"}
    for member in members | ({"__init__"} if original is Store else set()):
        found = getattr(blocking, member)
        if callable(found):
            expected = list_parameters(getattr(original, member))
            assert list_parameters(found)[: len(expected)] == expected, member


def test_reads_writes_and_errors_are_those_of_the_asyncio_client(store: BlockingStore, other: BlockingStore) -> None:
    written = store.put("basic/a", "1", if_version=0)
    with pytest.raises(client.ConditionFailed):
        store.put("basic/a", "2", if_version=0)
    with pytest.raises(TypeError, match="not dict"):
        store.put("basic/a", {})
    puts = (Put(f"basic/{key}", threading.current_thread().name) for key in "bc")
    store.transaction(if_=[Compare("basic/a", version=written.revision)], then=puts)
    other.observe(store.token)
    assert other.token == store.token
    assert other.get("basic/b").value == threading.current_thread().name.encode()
    store.delete("basic/a")
    assert [item.key for item in store.list("basic/")] == ["basic/b", "basic/c"]
    progress = []
    store.delete_in_parts("basic/", on_progress=lambda *counts: progress.append((*counts, len(store.list("basic/")))))
    assert progress[-1] == (2, 2, 0)


def test_a_host_name_is_looked_up(url: str) -> None:
    with BlockingStore(url.replace("127.0.0.1", "localhost")) as store:
        assert store.get("missing") is None


def test_threads_share_a_store_and_its_locks(store: BlockingStore) -> None:
    def increment(_: int) -> None:
        with store.lock("count") as lock:
            item = store.get("count/value")
            store.transaction(if_=[lock.guard], then=[Put("count/value", str(int(item.value if item else 0) + 1))])

    with ThreadPoolExecutor(6) as threads:
        list(threads.map(increment, range(12)))
    assert store.get("count/value").value == b"12"


def test_a_call_works_in_a_coroutine_but_not_in_the_store_s_own_thread(url: str, store: BlockingStore) -> None:
    async def import_settings() -> object:
        return store.transaction(then=[Get("missing")]).succeeded

    assert asyncio.run(import_settings())
    with BlockingStore(url, bearer_token=lambda: cyclic.get("token")) as cyclic:  # noqa: SIM117 -- two subjects
        with pytest.raises(RuntimeError, match="its own thread"):
            cyclic.get("key")


def test_a_watch_has_a_timeout_and_ends_when_another_thread_closes_it(store: BlockingStore) -> None:
    with store.watch("jobs/") as watch, ThreadPoolExecutor(1) as threads:
        assert watch.get(timeout_seconds=0) is None
        written = store.put("jobs/a", "1")
        until(lambda: watch._reader.change)
        assert watch.revision < written.revision
        assert next(watch).revision == written.revision <= watch.revision
        rest = threads.submit(list, watch)
        until(lambda: watch._reader._task)
        watch.close()
        assert rest.result(LONG_SECONDS) == []


def test_leases_and_elections_end_with_their_blocks(store: BlockingStore) -> None:
    election = store.election("vote")
    leaders = election.observe()
    assert next(leaders) is None
    with store.leases.hold(600) as lease, election.campaign("ada") as won:
        store.put("held", "1", lease=lease.id)
        assert store.leases.get(lease.id).keys == ("held",)
        assert next(store.leases.renewals(lease.id)) == store.leases.keep_alive(lease.id)
        assert next(leaders) == election.leader() == client.Leader(b"ada", won.fencing_number)
        won.check()
        election.resign()
        assert next(leaders) is None
        with pytest.raises(client.LockLost, match="does not hold"):
            won.check()
    assert store.get("held") is None
    assert lease.remaining_seconds == 0


def test_a_lost_lock_is_raised_by_each_call_in_its_block_and_by_the_end(
    store: BlockingStore, other: BlockingStore
) -> None:
    def hold() -> None:
        with store.lock("lost", ttl_seconds=600) as lock:
            with pytest.raises(client.LockTimeout), other.lock("lost", timeout_seconds=0):
                pass
            other.delete(lock.key)
            until(lambda: not lock.lease.remaining_seconds)
            for action in (lock.check, lambda: other.put("lost/late", "1")):
                with pytest.raises(client.LockLost, match="was deleted"):
                    action()
            with ThreadPoolExecutor(1) as threads:
                assert threads.submit(store.get, "lost/late").result() is None

    with pytest.raises(client.LockLost, match="was deleted"):
        hold()
    assert store.get("lost/late") is None


def test_ctrl_c_leaves_the_queue_of_a_lock_and_a_usable_store(store: BlockingStore, other: BlockingStore) -> None:
    def interrupt() -> None:
        until(lambda: len(other.list("busy/")) == 2)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with other.lock("busy", ttl_seconds=600), ThreadPoolExecutor(1) as threads:
            threads.submit(interrupt)
            with pytest.raises(KeyboardInterrupt), store.lock("busy", ttl_seconds=600):
                pass
            until(lambda: len(store.list("busy/")) == 1)
    finally:
        signal.signal(signal.SIGUSR1, previous)


def test_close_releases_locks_and_wakes_other_threads(store: BlockingStore, other: BlockingStore) -> None:
    flags, held = store.mirror("closing/"), store.lock("closing", ttl_seconds=600)
    held.__enter__()
    try:
        with ThreadPoolExecutor(2) as threads:
            waiter = threads.submit(store.lock("closing", ttl_seconds=600).__enter__)
            changes = threads.submit(list, store.watch("quiet/"))
            until(lambda: len(flags) == 2)
            store.close()
            assert isinstance(waiter.exception(LONG_SECONDS), client.OutcomeUnknown)
            assert changes.result(LONG_SECONDS) == []
    finally:
        with pytest.raises(client.LockLost, match="closed"):
            held.__exit__(None, None, None)
    assert len(other.list("closing/")) == 0
    assert flags.revision > 0
    with pytest.raises(RuntimeError, match="closed"):
        store.get("key")


def test_a_mirror_keeps_its_store_and_dropping_both_ends_the_thread(url: str, other: BlockingStore) -> None:
    flags = BlockingStore(url).mirror("dropped/")
    flags.wait(other.put("dropped/a", "on").revision, LONG_SECONDS)
    assert flags.is_on("a")
    with pytest.raises(TimeoutError, match="not yet"):
        flags.wait(1 << 40, timeout_seconds=0)
    session, reference = flags._follower.session, weakref.ref(flags)
    del flags
    until(lambda: reference() is None)
    until(lambda: not session.is_running)


def test_no_copy_of_a_mirror_has_half_of_a_transaction(store: BlockingStore) -> None:
    def write(number: int) -> int:
        puts = [Put("pair/a", str(number)), Put("pair/b", str(number)), Put(f"pair/only-{number}", str(number))]
        return store.transaction(then=[*(Delete(item.key) for item in store.list("pair/only-")), *puts]).revision

    def decode_slowly(text: str) -> int:
        """Let a transaction arrive after each look-up."""
        pair.wait(write(pair.revision), LONG_SECONDS)
        return int(text)

    write(0)
    pair = store.mirror("pair/", decode=decode_slowly)
    for copy in (dict, lambda each: {**each}, lambda each: dict(each.items()), lambda each: each.copy()):
        values = copy(pair)
        assert values == dict.fromkeys(["a", "b", f"only-{values['a']}"], values["a"])
    assert len(set(pair.values())) == 1
    keys = list(pair.keys())
    pair.wait(write(-1), LONG_SECONDS)
    assert pair[keys[0]] == -1


def test_a_callback_may_be_slow_fail_and_call_the_store(store: BlockingStore, caplog: pytest.LogCaptureFixture) -> None:
    calls, may_return = queue.SimpleQueue(), threading.Event()

    def on_change(changes: dict) -> None:
        calls.put((changes, store.get("called/fixed").value))
        assert may_return.wait(LONG_SECONDS)
        sys.exit()

    store.put("called/fixed", "0")
    numbers = store.mirror("called/", decode=int, on_change=on_change)
    store.put("called/a", "1")
    assert calls.get(timeout=LONG_SECONDS) == ({"a": 1}, b"0")
    store.put("called/b", "2")
    numbers.wait(store.delete("called/a").revision, LONG_SECONDS)
    assert (numbers, calls.empty()) == ({"b": 2, "fixed": 0}, True)
    may_return.set()
    assert calls.get(timeout=LONG_SECONDS) == ({"a": None, "b": 2}, b"0")
    assert "on_change of the mirror of 'called/' has failed" in caplog.text


def test_a_deep_copy_of_a_mirror_says_what_to_use(store: BlockingStore) -> None:
    with pytest.raises(TypeError, match=r"`mirror\.copy\(\)`"):
        deepcopy({"flags": store.mirror("flags/")})


def test_an_async_callback_is_refused(store: BlockingStore) -> None:
    with pytest.raises(TypeError, match="plain function"):
        store.mirror(on_change=asyncio.sleep)


def test_a_mirror_that_can_not_be_loaded_raises() -> None:
    with refusing_url() as url, BlockingStore(url, timeout_seconds=0.05) as store, pytest.raises(client.Unavailable):
        store.mirror("flags/")


@pytest.mark.asyncio
async def test_a_mirror_keeps_its_content_without_the_store_and_catches_up(replica: Service) -> None:
    async with proxied(replica) as (proxy, url), Store(url_of(replica)) as near:
        await near.put("away/dark", "off")
        store = BlockingStore(url)
        try:
            flags = await asyncio.to_thread(store.mirror, "away/")
            proxy.freeze()
            await near.put("away/dark", "on")
            assert not flags.is_on("dark", default=True) or proxy.accepted_connections > 2
            proxy.cut()
            await eventually(lambda: flags.is_on("dark"), timeout_seconds=LONG_SECONDS)
        finally:
            await asyncio.to_thread(store.close)

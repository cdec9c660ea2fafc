"""Many watches of one client share a bounded number of connections, and each still gets exactly its changes."""

import asyncio
import contextlib
import itertools
import random

import pytest

from sharedlogkv.client import Delete, Forbidden, HistoryGone, Put, Store, TooManyWatches, inbox, multiplexer
from tests.integration.client.client_stores import UNHEDGED_SECONDS, leading, next_change, proxied, url_of
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.http import Service, serving

pytestmark = pytest.mark.asyncio


@pytest.fixture
def few_streams(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(multiplexer, "UNSHARED_STREAMS", 2)
    monkeypatch.setattr(multiplexer, "MERGED_STREAMS", 1)


async def test_hundreds_of_watches_need_few_connections_also_when_all_break(replica: Service, store: Store) -> None:
    async with (
        proxied(replica) as (proxy, url),
        Store(url, timeout_seconds=UNHEDGED_SECONDS) as distant,
        contextlib.AsyncExitStack() as stack,
    ):
        starts = (stack.enter_async_context(distant.watch(key=f"many/{number}")) for number in range(250))
        watches = await asyncio.gather(*starts)
        await eventually(lambda: proxy.open_connections <= multiplexer.UNSHARED_STREAMS, timeout_seconds=30)
        before = proxy.accepted_connections
        proxy.cut()
        await asyncio.gather(*(store.put(f"many/{number}", "") for number in range(250)))
        keys = [[event.key for event in (await next_change(watch)).events] for watch in watches]
        assert keys == [[f"many/{number}"] for number in range(250)]
        assert proxy.accepted_connections - before < 125
        await stack.aclose()
        await eventually(lambda: proxy.open_connections == 0)


@pytest.mark.usefixtures("few_streams")
@pytest.mark.parametrize("seed", range(3))
async def test_each_watch_gets_exactly_its_changes(replica: Service, store: Store, monkeypatch, seed: int) -> None:
    """Ranges nest, watches begin in the past, consumers pause, inboxes overflow, and connections break."""
    monkeypatch.setattr(inbox, "INBOX_BYTES", 4000)
    monkeypatch.setattr(inbox, "BUDGET_BYTES", 20_000)
    chance, root = random.Random(seed), b"\0\0exact%d/" % seed
    keys = [root + name for name in (b"a", b"a/1", b"a/2", b"ab", b"b\0", b"b\xff", b"b\xff\xff", b"c")]
    first = (await store.put(root, "")).revision
    log: list[tuple[int, list[bytes]]] = []

    async def write(chosen: list[bytes]) -> None:
        log.append(((await store.transaction(then=[Put(key, "") for key in chosen])).revision, chosen))

    async def wait_for_writes(count: int) -> None:
        await eventually(lambda: len(log) >= count, timeout_seconds=60)

    async def follow(distant: Store, chance: random.Random) -> None:
        await wait_for_writes(chance.randrange(60))
        low, high = sorted(chance.sample(keys, 2))
        arguments, wanted = chance.choice(
            [
                ({"key": low}, [low]),
                ({"prefix": low}, [key for key in keys if key.startswith(low)]),
                ({"start": low, "end": high}, [key for key in keys if low <= key < high]),
            ]
        )
        after, previous, seen = first + chance.randrange(60), chance.random() < 0.3, []
        async with distant.watch(**arguments, after=after, previous=previous) as watch:
            while (change := await next_change(watch)).events[0].item is not None:
                seen.append((change.revision, [event.key.encode(errors="surrogateescape") for event in change.events]))
                assert previous or not any(event.previous for event in change.events)
                if chance.random() < 0.05:
                    await wait_for_writes(min(len(log) + 30, 100))
        expected = [(revision, [key for key in chosen if key in wanted]) for revision, chosen in log]
        assert seen == [(revision, chosen) for revision, chosen in expected if chosen and revision > after]

    async with proxied(replica) as (proxy, url), Store(url) as distant, asyncio.TaskGroup() as tasks:
        for _ in range(25):
            tasks.create_task(follow(distant, random.Random(chance.random())))
        for number in range(99):
            await write(sorted(chance.sample(keys, chance.randint(1, 4))))
            await asyncio.sleep(0.003)
            if number % 40 == 39:
                proxy.cut()
        await write(keys)
        await store.transaction(then=[Delete(root, prefix=True)])


@pytest.mark.usefixtures("few_streams")
async def test_consumers_that_stall_hold_little_memory_and_delay_nobody(monkeypatch) -> None:
    monkeypatch.setattr(inbox, "INBOX_BYTES", 100_000)
    monkeypatch.setattr(inbox, "BUDGET_BYTES", 200_000)
    async with (
        leading(history_bytes=1_000_000) as replica,
        Store(url_of(replica)) as store,
        contextlib.AsyncExitStack() as stack,
    ):
        stalled = [await stack.enter_async_context(store.watch(key=f"k{number}")) for number in range(10)]
        quick = await stack.enter_async_context(store.watch())
        for number in range(200):
            written = await store.put(f"k{number % 10}", "x" * 20_000)
            assert (await next_change(quick)).revision == written.revision
            assert store._multiplexer.budget.used_bytes <= 200_000
        outcomes = await asyncio.gather(*map(read_twenty, stalled), return_exceptions=True)
    assert any(isinstance(outcome, HistoryGone) for outcome in outcomes)
    assert all(isinstance(outcome, HistoryGone) or outcome == {10} for outcome in outcomes)


def allow_reading(*prefixes: str):
    rules = [{"prefix": prefix, "actions": ["read"]} for prefix in prefixes]
    return build_policy(build_user("writer", "write"), build_user("reader", rules=rules))


async def read_twenty(watch) -> set[int]:
    """Return the distances between the revisions of twenty changes."""
    revisions = [(await next_change(watch)).revision for _ in range(20)]
    return {later - earlier for earlier, later in itertools.pairwise(revisions)}


@pytest.mark.usefixtures("few_streams")
async def test_a_change_of_the_rules_ends_only_the_watches_that_it_concerns(monkeypatch) -> None:
    monkeypatch.setattr(multiplexer, "STREAM_LIMIT", 5)
    others = [f"other{number}/" for number in range(10)]
    async with (
        serving(policy=allow_reading("a/", "c/", *others)) as replica,
        Store(url_of(replica), bearer_token=token_of("writer")) as writer,
        Store(url_of(replica), bearer_token=token_of("reader")) as reader,
        contextlib.AsyncExitStack() as stack,
    ):
        keys = [f"{prefix}/{number}" for number in range(5) for prefix in "ac"]
        watches = {key: await stack.enter_async_context(reader.watch(key=key)) for key in keys}
        await eventually(lambda: len(reader._multiplexer._streams) == 2)
        replica.set_policy(allow_reading("a/", "c/1", *others))
        with pytest.raises(Forbidden):
            await next_change(watches["c/2"])
        for key in ("a/3", "c/1"):
            written = await writer.put(key, "")
            assert (await next_change(watches[key])).revision == written.revision
        with pytest.raises(TooManyWatches, match="may not read"):  # noqa: PT012 -- any of them may be the first
            for prefix in others:
                await stack.enter_async_context(reader.watch(prefix))


@pytest.mark.usefixtures("few_streams")
async def test_connections_stay_bounded_when_the_keys_between_watches_become_unreadable(monkeypatch) -> None:
    monkeypatch.setattr(multiplexer, "STREAM_LIMIT", 5)
    keys = [f"a/{number:02}/" for number in range(30)]
    async with (
        serving(policy=allow_reading("a/")) as replica,
        Store(url_of(replica), bearer_token=token_of("writer")) as writer,
        Store(url_of(replica), bearer_token=token_of("reader")) as reader,
        contextlib.AsyncExitStack() as stack,
    ):
        streams = reader._multiplexer._streams
        watches = [await stack.enter_async_context(reader.watch(key)) for key in keys]
        await eventually(lambda: len(streams) <= 2)
        replica.set_policy(allow_reading(*keys))
        await eventually(lambda: all(len(stream.inboxes) == 1 for stream in streams))
        await asyncio.gather(*(writer.put(key, "") for key in keys))
        outcomes = await asyncio.gather(*map(next_change, watches), return_exceptions=True)
        assert 5 <= len(streams) <= 5 + 2 * multiplexer.UNSHARED_STREAMS
        errors = [type(outcome) for outcome in outcomes if isinstance(outcome, Exception)]
        assert errors == [TooManyWatches] * (len(keys) - len(streams))

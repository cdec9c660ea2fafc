"""`Store.delete_in_parts`."""

import asyncio
import itertools

import pytest

from sharedlogkv.client import Forbidden, OutcomeUnknown, Put, Store, Unavailable
from tests.integration.client.client_stores import leading, url_of
from tests.support.replica.access import build_policy, build_user, token_of

pytestmark = pytest.mark.asyncio


async def test_a_prefix_is_deleted_while_another_client_appends_to_it(store: Store) -> None:
    async def put_hundred(name: bytes) -> None:
        await store.transaction(then=[Put(b"parts/%b\xff%d" % (name, number), "") for number in range(100)])

    async def append() -> None:
        for number in itertools.count():
            await put_hundred(b"new%09d" % number)

    def start_appending(*progress: int) -> None:
        reports.append(progress)
        writers[:] = writers or [asyncio.create_task(append())]

    reports, writers = [], []
    await asyncio.gather(*(put_hundred(b"%d" % number) for number in range(25)), store.put("parts0", ""))
    deleted = await store.delete_in_parts("parts/", on_progress=start_appending)
    writers[0].cancel()
    assert deleted.count == 2500
    assert reports == sorted(reports)
    assert reports[-1] == (2500, 2500)
    assert not await store.list("parts/", end="parts/new", revision=deleted.revision)
    assert await store.get("parts0") is not None


async def test_parts_shrink_to_the_limits_and_a_partly_readable_prefix_is_refused() -> None:
    policy = build_policy(build_user("admin", "admin"), build_user("shop", "read", "write", prefix="a/1"))
    async with (
        leading(policy=policy, value_limit_bytes=4096) as replica,
        Store(url_of(replica), bearer_token=token_of("admin")) as store,
    ):
        await asyncio.gather(*(store.put(f"a/{number:<1000}", "") for number in range(20)))
        async with Store(url_of(replica), bearer_token=token_of("shop")) as shop:
            with pytest.raises(Forbidden, match="whole prefix"):
                await shop.delete_in_parts("a/")
        assert (await store.delete_in_parts("a/")).count == 20


async def test_an_outage_after_some_parts_is_not_reported_as_if_nothing_was_written(store: Store, monkeypatch) -> None:
    await asyncio.gather(*(store.put(f"half/{number:03}", "") for number in range(129)))
    transaction = store.transaction

    async def fail_last_part(*, then):
        if len(then) == 1:
            raise Unavailable("no leader")
        return await transaction(then=then)

    monkeypatch.setattr(store, "transaction", fail_last_part)
    with pytest.raises(OutcomeUnknown, match="only some keys"):
        await store.delete_in_parts("half/")
    with pytest.raises(Unavailable):
        await store.delete_in_parts("half/")


async def test_a_refusal_after_some_parts_is_not_reported_as_if_nothing_was_written(store: Store, monkeypatch) -> None:
    await asyncio.gather(*(store.put(f"revoked/{number:03}", "") for number in range(129)))
    transaction, refusal = store.transaction, Forbidden("no write", {"type": "errors/forbidden"})
    refusal.retry_after_seconds = 3

    async def refuse_last_part(*, then):
        if len(then) == 1:
            raise refusal
        return await transaction(then=then)

    monkeypatch.setattr(store, "transaction", refuse_last_part)
    with pytest.raises(OutcomeUnknown, match="only some keys") as raised:
        await store.delete_in_parts("revoked/")
    assert (raised.value.code, raised.value.retry_after_seconds) == ("forbidden", 3)

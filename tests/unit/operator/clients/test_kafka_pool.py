"""The pool of Kafka admin clients and its circuit breakers."""

import asyncio
import contextlib

import pytest

from sharedlogkv_operator.clients.kafka_pool import KafkaPool
from sharedlogkv_operator.core.errors import KafkaRefused, KafkaTimeout, KafkaUnavailable
from sharedlogkv_operator.core.model.kafka_login import StoreLogin
from tests.support.operator.fakes import FakeKafka
from tests.support.virtual_time import run as run_virtual

ALICE = StoreLogin(identity_token="alice")
BOB = StoreLogin(identity_token="bob")


class ClosableKafka(FakeKafka):
    """A fake cluster that knows whether it was closed."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self.name = name
        self.is_closed = False

    async def close(self) -> None:
        self.is_closed = True


class Opener:
    """Opens fake clusters and remembers them."""

    def __init__(self) -> None:
        self.opened: list[ClosableKafka] = []

    def __call__(self, servers: str, login: StoreLogin) -> ClosableKafka:
        del login
        self.opened.append(ClosableKafka(servers))
        return self.opened[-1]


def test_one_client_is_shared_per_cluster() -> None:
    async def scenario() -> None:
        opener = Opener()
        pool = KafkaPool(opener, borrowers_limit=4)
        async with pool.borrow("a:1") as first, pool.borrow("a:1") as second, pool.borrow("b:1") as other:
            assert first is second
            assert first is not other
        assert [kafka.name for kafka in opener.opened] == ["a:1", "b:1"]
        await pool.close()
        assert all(kafka.is_closed for kafka in opener.opened)

    run_virtual(scenario())


def test_a_client_is_closed_only_after_the_idle_time() -> None:
    async def scenario() -> None:
        opener = Opener()
        pool = KafkaPool(opener, borrowers_limit=4, idle_seconds=100)
        for _ in range(3):
            async with pool.borrow("a:1"):
                await asyncio.sleep(1000)
            await asyncio.sleep(99)
        (kafka,) = opener.opened
        states = [kafka.is_closed]
        await asyncio.sleep(2)
        states.append(kafka.is_closed)
        assert states == [False, True]
        async with pool.borrow("a:1"):
            assert len(opener.opened) == 2
        await pool.close()

    run_virtual(scenario())


def test_the_limit_closes_idle_clients_but_never_clients_in_use() -> None:
    async def use(pool: KafkaPool, login: StoreLogin) -> None:
        async with pool.borrow("a:1", login):
            pass

    async def scenario() -> None:
        opener = Opener()
        pool = KafkaPool(opener, borrowers_limit=4, clients_limit=2)
        logins = [StoreLogin(identity_token=f"user-{number}") for number in range(10)]
        async with pool.borrow("a:1", ALICE) as alices:
            for login in logins:
                await use(pool, login)
            await asyncio.sleep(0)
            still_open = [kafka for kafka in opener.opened if not kafka.is_closed]
            assert still_open == [alices, *opener.opened[-2:]]
            await use(pool, logins[-2])  # so the other one is now the least recently used
            await use(pool, BOB)
            await asyncio.sleep(0)
            assert [kafka.is_closed for kafka in opener.opened[-3:]] == [False, True, False]
        await pool.close()
        assert all(kafka.is_closed for kafka in opener.opened)

    run_virtual(scenario())


async def must_wait(pool, *arguments) -> bool:
    """Return True if a borrower gets no client within a minute."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(60), pool.borrow(*arguments):
            return False
    return True


def test_closing_idle_clients_keeps_the_count_of_borrowers() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=1, clients_limit=0)
        async with pool.borrow("a:1", ALICE):
            assert await must_wait(pool, "a:1", BOB)
        async with pool.borrow("a:1", BOB):
            assert await must_wait(pool, "a:1", ALICE)
        await pool.close()

    run_virtual(scenario())


def test_the_limit_of_borrowers_applies_per_cluster() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=2)
        async with pool.borrow("dead:1"), pool.borrow("dead:1"):
            assert await must_wait(pool, "dead:1")
            assert not await must_wait(pool, "alive:1")
            waiting = asyncio.create_task(must_wait(pool, "dead:1"))
            await asyncio.sleep(1)
        assert not await waiting
        await pool.close()

    run_virtual(scenario())


def test_after_a_timeout_one_pass_at_a_time_probes_the_cluster() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=4)
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("dead:1"):
                raise KafkaTimeout("no answer from dead:1")
        await asyncio.sleep(3.1)
        async with pool.borrow("dead:1"):
            with pytest.raises(KafkaTimeout, match="no answer from dead:1"):
                async with pool.borrow("dead:1"):
                    raise AssertionError("two asked at once")
        async with pool.borrow("dead:1"), pool.borrow("dead:1"):
            pass
        await pool.close()

    run_virtual(scenario())


@pytest.mark.parametrize("answer", [KafkaRefused("not authorized"), KafkaUnavailable("a topic has no leader")])
def test_an_error_response_closes_the_circuit_breaker(answer: Exception) -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=4)
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("a:1"):
                raise KafkaTimeout("no answer from a:1")
        await asyncio.sleep(3.1)
        with pytest.raises(type(answer)):
            async with pool.borrow("a:1"):
                raise answer
        async with pool.borrow("a:1"), pool.borrow("a:1"):
            pass
        await pool.close()

    run_virtual(scenario())


def test_an_error_about_one_topic_does_not_block_other_passes() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=4)
        async with pool.borrow("a:1"):
            with pytest.raises(KafkaUnavailable, match="UNKNOWN"):
                async with pool.borrow("a:1"):
                    raise KafkaUnavailable("a:1 says UNKNOWN")
            async with pool.borrow("a:1"):
                pass
        await pool.close()

    run_virtual(scenario())


def test_passes_fail_fast_during_the_pause_after_a_timeout() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=1)
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("dead:1"):
                raise KafkaTimeout("no answer from dead:1")
        for _ in range(2):
            with pytest.raises(KafkaTimeout, match="no answer from dead:1"):
                async with pool.borrow("dead:1"):
                    raise AssertionError("it was asked again")
        async with pool.borrow("alive:1"):
            pass
        await asyncio.sleep(3.1)
        async with pool.borrow("dead:1"):
            pass
        await pool.close()

    run_virtual(scenario())


def test_the_limit_of_borrowers_counts_all_logins_together() -> None:
    async def scenario() -> None:
        opener = Opener()
        pool = KafkaPool(opener, borrowers_limit=2)
        async with pool.borrow("dead:1", ALICE) as alices, pool.borrow("dead:1", BOB) as bobs:
            assert alices is not bobs
            for login in (ALICE, BOB, StoreLogin(identity_token="carol")):
                assert await must_wait(pool, "dead:1", login)
        async with pool.borrow("dead:1", StoreLogin(identity_token="carol")):
            pass
        assert len(opener.opened) == 3, "a login that waits opens no client"
        await pool.close()

    run_virtual(scenario())


def test_a_timeout_blocks_all_logins_until_one_gets_a_response() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=4)
        async with pool.borrow("dead:1", ALICE):
            pass
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("dead:1", ALICE):
                raise KafkaTimeout("no answer from dead:1")
        with pytest.raises(KafkaTimeout, match="no answer from dead:1"):
            async with pool.borrow("dead:1", BOB):
                raise AssertionError("it was asked again")
        await asyncio.sleep(3.1)
        async with pool.borrow("dead:1", BOB):
            with pytest.raises(KafkaTimeout, match="no answer from dead:1"):
                async with pool.borrow("dead:1", ALICE):
                    raise AssertionError("two asked at once")
        async with pool.borrow("dead:1", ALICE), pool.borrow("dead:1", BOB):
            pass
        await pool.close()

    run_virtual(scenario())


def test_a_login_that_never_worked_blocks_only_itself() -> None:
    async def scenario() -> None:
        pool = KafkaPool(Opener(), borrowers_limit=4)
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("a:1", ALICE):
                raise KafkaTimeout("no answer from a:1")
        with pytest.raises(KafkaTimeout, match="no answer from a:1"):
            async with pool.borrow("a:1", ALICE):
                raise AssertionError("it was asked again")
        async with pool.borrow("a:1", BOB), pool.borrow("a:1", BOB):
            pass
        await pool.close()

    run_virtual(scenario())


def test_a_cluster_is_forgotten_when_its_last_client_is_closed() -> None:
    async def scenario() -> None:
        opener = Opener()
        pool = KafkaPool(opener, borrowers_limit=1, idle_seconds=100)
        async with pool.borrow("a:1", ALICE):
            pass
        await asyncio.sleep(60)
        with pytest.raises(KafkaTimeout):
            async with pool.borrow("a:1", BOB):
                raise KafkaTimeout("no answer from a:1")
        await asyncio.sleep(101)
        assert all(kafka.is_closed for kafka in opener.opened)
        async with pool.borrow("a:1", BOB):
            pass
        assert len(opener.opened) == 3
        await pool.close()

    run_virtual(scenario())

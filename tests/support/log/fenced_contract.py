"""Tests for the rules of `FencedWriter`. Each log runs all of them on its `LogSite`.

A subclass of `FencedContract` that defines the fixture `site` gets all tests.
"""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field

import pytest

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import BARRIER_KEY, Entry, LogRecord, Offset, Position
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim, FencedWriter
from tests.support.log.site import (
    DEADLINE_SECONDS,
    LogSite,
    append,
    as_records,
    numbered,
    opened,
    read_origins,
    read_to,
)

CLAIM_KEY = b"\x00claim"


async def claim(producer: FencedWriter, name: str = "a", open_producer_ids: Collection[int] = ()) -> AcknowledgedClaim:
    """Claim the log with a record that contains the name, with a long timeout."""
    return await producer.claim(
        lambda _: [Entry(CLAIM_KEY, name.encode())],
        open_producer_ids=open_producer_ids,
        timeout_seconds=DEADLINE_SECONDS,
    )


async def write(producer: FencedWriter, *entries: Entry) -> Offset:
    """Append under the claim, with a long timeout."""
    return await producer.append(entries, timeout_seconds=DEADLINE_SECONDS)


async def contents(log: SharedLog) -> list[LogRecord]:
    """Return all records of the log, without barriers."""
    return [record for record in await read_to(log, await log.end()) if record[1] != BARRIER_KEY]


def check_terms(records: Sequence[LogRecord]) -> None:
    """Check that each record follows the claim of its own writer. The key of a record names its writer."""
    leader: bytes | None = None
    for offset, key, value, _ in records:
        if key == CLAIM_KEY:
            leader = value
        else:
            assert key == leader, f"a record of {key!r} is at {offset}, in the term of {leader!r}"


@dataclass
class Contender:
    """A replica that claims the log repeatedly, and appends numbered records."""

    name: bytes
    writer: FencedWriter
    acknowledged: dict[int, Offset] = field(default_factory=dict)
    claims: int = 0
    fenced: int = 0
    attempts: int = 0

    async def lead(self, records: int) -> None:
        """Claim the log, and append until `records` records are acknowledged or another replica has claimed it."""
        try:
            await claim(self.writer, self.name.decode())
            self.claims += 1
            for _ in range(records):
                self.attempts += 1
                number = self.attempts
                self.acknowledged[number] = await write(self.writer, Entry(self.name, str(number).encode()))
        except Fenced:
            self.fenced += 1

    async def insist(self) -> None:
        """Append without a valid claim, like a leader that does not know yet that it was replaced."""
        with pytest.raises(Fenced):
            await write(self.writer, Entry(self.name, b"late"))


class FencedContract:
    """The tests. `site` is a fixture of the subclass."""

    @pytest.mark.asyncio
    async def test_the_writer_learns_the_timestamp_that_readers_see(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        await claim(producer, "a")
        for _ in range(5):
            first = await write(producer, Entry(b"key", b"1"))
            (origin,) = await read_origins(log, Position(first), Position(first + 1))
            assert producer.appended_ms == origin.time_ms > 0

    @pytest.mark.asyncio
    async def test_a_claim_is_the_last_record_of_the_batch_that_was_built_for_its_producer_identity(
        self, site: LogSite
    ) -> None:
        log = await opened(site)
        names: list[ProducerIdentity] = []

        def compose(producer: ProducerIdentity) -> list[Entry]:
            names.append(producer)
            return [Entry(b"\x00before", b"1"), Entry(CLAIM_KEY, str(producer.epoch).encode())]

        producer = log.fenced_writer()
        claimed = await producer.claim(compose, open_producer_ids=(), timeout_seconds=DEADLINE_SECONDS)
        assert names[-1] == claimed.producer
        written = await write(producer, Entry(b"key", b"1"))
        assert await contents(log) == [
            (claimed.offset - 1, b"\x00before", b"1", None),
            (claimed.offset, CLAIM_KEY, str(claimed.producer.epoch).encode(), None),
            (written, b"key", b"1", None),
        ]

    @pytest.mark.asyncio
    async def test_batches_under_a_claim_follow_it_in_order(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        claimed = await claim(producer)
        expected: list[LogRecord] = [(claimed.offset, CLAIM_KEY, b"a", None)]
        for number in range(20):
            entries = numbered(number % 3 + 1, f"batch-{number}")
            expected += as_records(await write(producer, *entries), entries)
        assert await contents(log) == expected

    @pytest.mark.asyncio
    async def test_without_a_claim_nothing_is_written(self, site: LogSite) -> None:
        log = await opened(site)
        with pytest.raises(Fenced):
            await write(log.fenced_writer(), Entry(b"a", b"1"))
        assert await read_to(log, await log.end()) == []

    @pytest.mark.asyncio
    async def test_a_claim_fences_the_previous_writer_permanently(self, site: LogSite) -> None:
        log = await opened(site)
        old, new = log.fenced_writer(), (await opened(site)).fenced_writer()
        first = await claim(old, "old")
        await write(old, Entry(b"old", b"1"))
        second = await claim(new, "new", [first.producer.producer_id])
        assert second.producer.producer_id == first.producer.producer_id
        assert second.producer.epoch > first.producer.epoch
        for _ in range(3):
            with pytest.raises(Fenced):
                await write(old, Entry(b"old", b"late"))
            await write(new, Entry(b"new", b"1"))
        assert [key for _, key, _, _ in await contents(log)] == [CLAIM_KEY, b"old", CLAIM_KEY, b"new", b"new", b"new"]
        assert log.counters.failed_appends["fenced"] == 3

    @pytest.mark.asyncio
    async def test_a_claim_that_is_withdrawn_before_its_batch_fences_nobody(self, site: LogSite) -> None:
        """A standby withdraws its claim if a rival was faster. If that fenced the rival, no replica would lead."""
        log = await opened(site)
        leader, standby = log.fenced_writer(), (await opened(site)).fenced_writer()
        claimed = await claim(leader, "leader")

        def withdraw(_: ProducerIdentity) -> list[Entry]:
            raise Fenced("withdrawn")

        with pytest.raises(Fenced, match="withdrawn"):
            await standby.claim(
                withdraw, open_producer_ids=[claimed.producer.producer_id], timeout_seconds=DEADLINE_SECONDS
            )
        await write(leader, Entry(b"leader", b"1"))
        await claim(standby, "standby")
        await old_is_fenced(leader)
        assert [value for _, _, value, _ in await contents(log)] == [b"leader", b"1", b"standby"]

    @pytest.mark.asyncio
    async def test_a_fenced_writer_can_claim_the_log_again(self, site: LogSite) -> None:
        log = await opened(site)
        writers = [log.fenced_writer(), (await opened(site)).fenced_writer()]
        newest: ProducerIdentity | None = None
        for turn in range(6):
            claimed = await claim(writers[turn % 2], open_producer_ids=[newest.producer_id] if newest else ())
            assert newest is None or claimed.producer.epoch > newest.epoch
            newest = claimed.producer
            await write(writers[turn % 2], Entry(b"key", str(turn).encode()))
            if turn > 0:
                with pytest.raises(Fenced):
                    await write(writers[1 - turn % 2], Entry(b"key", b"late"))
        values = [value for _, key, value, _ in await contents(log) if key == b"key"]
        assert values == [str(turn).encode() for turn in range(6)]

    @pytest.mark.asyncio
    async def test_a_writer_can_renew_its_own_claim(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        for number in range(3):
            claimed = await claim(producer)
            assert await write(producer, Entry(b"key", str(number).encode())) > claimed.offset
        assert len(await contents(log)) == 6

    @pytest.mark.asyncio
    async def test_appends_without_a_claim_continue_beside_those_of_the_leader(self, site: LogSite) -> None:
        log, other = await opened(site), await opened(site)
        producer = log.fenced_writer()
        await claim(producer)
        expected: list[Offset] = []
        for number in range(10):
            expected += [
                await append(log, Entry(b"plain", b"1")),
                await write(producer, Entry(b"leader", str(number).encode())),
                await append(other, Entry(b"plain", b"2")),
            ]
            await site.produce([Entry(b"foreign", b"3")])
        assert expected == sorted(expected)
        found = [offset for offset, key, _, _ in await contents(log) if key not in (CLAIM_KEY, b"foreign")]
        assert found == expected

    @pytest.mark.parametrize("commit", [True, False])
    @pytest.mark.asyncio
    async def test_foreign_transactions_do_not_affect_the_writer_or_the_fence(
        self, site: LogSite, commit: bool
    ) -> None:
        log = await opened(site)
        old, new = log.fenced_writer(), log.fenced_writer()
        await claim(old, "old")
        await site.transact(numbered(2), commit=commit)
        before = await write(old, Entry(b"old", b"1"))
        await claim(new, "new")
        await site.transact(numbered(2), commit=commit)
        await old_is_fenced(old)
        after = await write(new, Entry(b"new", b"1"))
        assert after > before + 4, "markers and aborted records take offsets"
        found = [record for record in await contents(log) if record[1] in (b"old", b"new")]
        assert found == [(before, b"old", b"1", None), (after, b"new", b"1", None)]

    @pytest.mark.asyncio
    async def test_the_fence_outlives_the_records_of_the_claim(self, site: LogSite) -> None:
        log = await opened(site)
        old, new = log.fenced_writer(), log.fenced_writer()
        await claim(old)
        claimed = await claim(new)
        last = await write(new, Entry(b"key", b"1"))
        await site.delete_before(Position(claimed.offset + 1))
        await old_is_fenced(old)
        assert await write(new, Entry(b"key", b"2")) > last

    @pytest.mark.asyncio
    async def test_concurrent_claims_leave_every_record_in_the_term_of_its_writer(self, site: LogSite) -> None:
        log = await opened(site)
        contenders = [Contender(f"c{number}".encode(), (await opened(site)).fenced_writer()) for number in range(3)]
        for records in (0, 1, 5, 20):
            await asyncio.gather(*(contender.lead(records) for contender in contenders))
        found = await contents(log)
        check_terms(found)
        for contender in contenders:
            written = {int(value or b""): offset for offset, key, value, _ in found if key == contender.name}
            assert contender.acknowledged.items() <= written.items(), "an acknowledged record is lost"
            assert len(written) == sum(key == contender.name for _, key, _, _ in found), "a record is there twice"
        assert sum(contender.claims for contender in contenders) >= 4
        last = found[-1] if found[-1][1] == CLAIM_KEY else (0, b"", found[-1][1])
        for contender in contenders:
            if contender.name != last[2]:
                await contender.insist()

    @pytest.mark.asyncio
    async def test_a_cancelled_batch_invalidates_the_claim_and_never_appears_after_the_next_claim(
        self, site: LogSite
    ) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        for number in range(20):
            await claim(producer, str(number))
            appending = asyncio.create_task(write(producer, *[Entry(str(number).encode(), b"cancelled")] * 2))
            for _ in range(number + 1):
                await asyncio.sleep(0)
            if not appending.done():
                appending.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await appending
                with pytest.raises(Fenced):
                    await write(producer, Entry(b"key", b"late"))
        await claim(producer, "last")
        found = await contents(log)
        check_terms(found)
        for number in range(20):
            assert sum(key == str(number).encode() for _, key, _, _ in found) in (0, 2), "half of a batch is there"

    @pytest.mark.asyncio
    async def test_a_cancelled_claim_invalidates_the_previous_one(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        for number in range(20):
            await claim(producer)
            claiming = asyncio.create_task(claim(producer))
            for _ in range(number + 1):
                await asyncio.sleep(0)
            if not claiming.done():
                claiming.cancel()
                with pytest.raises(asyncio.CancelledError):
                    await claiming
                with pytest.raises(Fenced):
                    await write(producer, Entry(b"key", b"late"))
        await claim(producer)
        await write(producer, Entry(b"key", b"1"))
        assert [value for _, key, value, _ in await contents(log) if key == b"key"] == [b"1"]

    @pytest.mark.asyncio
    async def test_a_claim_fences_the_other_producer_ids_of_earlier_claims(self, site: LogSite) -> None:
        """The tests of each log show that the log then refuses batches of these ids."""
        log = await opened(site)
        producer = log.fenced_writer()
        claimed = await claim(producer, open_producer_ids=[4_000_000, 5_000_000])
        assert claimed.producer.producer_id not in (4_000_000, 5_000_000)
        assert [key for _, key, _, _ in await read_to(log, await log.end())] == [BARRIER_KEY, BARRIER_KEY, CLAIM_KEY]
        await write(producer, Entry(b"key", b"1"))

    @pytest.mark.asyncio
    async def test_a_batch_above_the_limit_is_refused_and_the_claim_stays_valid(self, site: LogSite) -> None:
        await site.recreate(batch_limit_bytes=20_000)
        log = await opened(site)
        producer = log.fenced_writer()
        await claim(producer)
        with pytest.raises(RecordTooLarge):
            await write(producer, Entry(b"small", b"1"), Entry(b"large", bytes(20_000)))
        offset = await write(producer, Entry(b"after", b"2"))
        assert (await contents(log))[1:] == [(offset, b"after", b"2", None)]

    @pytest.mark.asyncio
    async def test_a_shorter_new_log_invalidates_the_claim_and_is_not_claimed(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        await claim(producer)
        await write(producer, *numbered(10))
        await site.recreate()
        with pytest.raises((OutcomeUnknown, LogUnavailable), match="created again"):
            await write(producer, Entry(b"key", b"1"))
        with pytest.raises(Fenced):
            await write(producer, Entry(b"key", b"2"))
        with pytest.raises(LogUnavailable, match=r"opened .*again"):
            await claim(producer)

    @pytest.mark.asyncio
    async def test_a_longer_new_log_is_not_claimed(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        await claim(producer)
        await site.recreate()
        await site.produce(numbered(10))
        with pytest.raises(LogUnavailable, match=r"opened .*again"):
            await claim(producer)
        new = await opened(site)
        assert len(await read_to(new, await new.end())) == 10

    @pytest.mark.asyncio
    async def test_a_deleted_log_is_refused(self, site: LogSite) -> None:
        log = await opened(site)
        producer = log.fenced_writer()
        await site.delete()
        with pytest.raises(LogRefused):
            await claim(producer)

    @pytest.mark.asyncio
    async def test_a_claim_is_invalid_after_the_log_was_opened_again(self, site: LogSite) -> None:
        """The reason for opening the log again may also have removed the claim."""
        log = await opened(site)
        producer = log.fenced_writer()
        await claim(producer)
        await log.open()
        with pytest.raises(Fenced, match=r"opened .*again"):
            await write(producer, Entry(b"key", b"1"))
        await claim(producer)
        await write(producer, Entry(b"key", b"1"))

    @pytest.mark.asyncio
    async def test_a_closed_writer_appends_nothing_and_can_be_closed_again(self, site: LogSite) -> None:
        log = await opened(site)
        producer, other = log.fenced_writer(), log.fenced_writer()
        await claim(producer)
        await claim(other)
        await producer.close()
        await producer.close()
        await write(other, Entry(b"key", b"1"))
        with pytest.raises(LogUnavailable):
            await claim(producer)
        with pytest.raises(LogUnavailable):
            await write(producer, Entry(b"key", b"2"))
        await log.close()
        with pytest.raises(LogUnavailable):
            await write(other, Entry(b"key", b"2"))

    @pytest.mark.asyncio
    async def test_claims_and_batches_are_counted_with_their_outcomes(self, site: LogSite) -> None:
        await opened(site)  # the first handle may append a preamble
        log = await opened(site)
        producer, other = log.fenced_writer(), log.fenced_writer()
        await claim(producer)
        await write(producer, *numbered(3))
        await claim(other)
        await old_is_fenced(producer)
        await site.delete()
        with pytest.raises(LogRefused):
            await claim(other)
        counters = log.counters
        assert (counters.claims, counters.failed_claims["refused"]) == (3, 1)
        assert (counters.fence_tests, counters.failed_fence_tests) == (2, 0)
        assert (counters.appends, counters.failed_appends["fenced"]) == (2, 1)


async def old_is_fenced(producer: FencedWriter) -> None:
    """Check that the writer is fenced."""
    with pytest.raises(Fenced):
        await write(producer, Entry(b"old", b"late"))

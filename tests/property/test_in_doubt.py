"""Property test: each write of a batch gets exactly one answer.

A leader may learn the outcome of a batch from the append, from the log and from the timeout, in any order and more than
once. A write whose error went to `PendingWrite.on_failure` may already be with the next leader.
"""

import asyncio
from collections.abc import Callable

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import BatchHeader, Claim, ProducerFenced, ProducerIdentity
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.errors import LogUnavailable, NoLeader, ReplicaError
from sharedlogkv_replica.replication.commit.in_doubt import InDoubtBatches, SentBatch
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from tests.support import virtual_time
from tests.support.replica.sent_batches import OURS, TERM, Sent, SentBatches
from tests.support.replica.transactions import repeated, written

PLAN = (written(21), repeated(21), written(22))

NEWS: dict[str, Callable[[InDoubtBatches, SentBatch], object]] = {
    "acknowledged": lambda in_doubt, batch: in_doubt.batch_written(batch),
    "fenced": lambda in_doubt, batch: in_doubt.batch_failed(batch, NoLeader("fenced")),
    "refused": lambda in_doubt, batch: in_doubt.batch_failed(batch, LogUnavailable("refused")),
    "its header": lambda in_doubt, batch: in_doubt.record_applied(
        Offset(20), batch.header or BatchHeader(TERM, 0, 0, Revision(20))
    ),
    "a claim": lambda in_doubt, _: in_doubt.record_applied(
        Offset(25), Claim(ProducerIdentity(OURS, 2), "other", "", 3000)
    ),
    "producer fenced": lambda in_doubt, _: in_doubt.record_applied(Offset(25), ProducerFenced(OURS)),
    "map lost": lambda in_doubt, _: in_doubt.fail_all("the map was lost"),
}


@given(
    batches=st.lists(st.tuples(st.integers(0, 3), st.booleans()), min_size=1, max_size=3),
    news=st.lists(st.tuples(st.integers(0, 2), st.sampled_from(sorted(NEWS)), st.none() | st.floats(0, 3)), max_size=8),
)
def test_each_write_is_answered_once_whatever_is_heard_of_its_batch(
    batches: list[tuple[int, bool]], news: list[tuple[int, str, float | None]]
) -> None:
    async def main() -> None:
        sent, answers = SentBatches(), dict[PendingWrite, int]()
        now = asyncio.get_running_loop().time()

        def answer(pending: PendingWrite, _: ReplicaError | None = None) -> None:
            answers[pending] = answers.get(pending, 0) + 1

        def send(number: int, writes: int, *, is_taken_back: bool) -> Sent:
            deadlines = [now + 2.0 * number + index for index in range(writes)]
            on_failure = answer if is_taken_back else None
            made = sent.send(number, PLAN[:writes], deadlines=deadlines, on_failure=on_failure)
            for write in made.writes:
                write.add_done_callback(answer)  # type: ignore[arg-type] # called with a `PendingWrite`
            return made

        in_flight = [send(number, *spec[:1], is_taken_back=spec[1]) for number, spec in enumerate(batches, 1)]
        for index, name, pause_seconds in news:
            NEWS[name](sent.in_doubt, in_flight[index % len(in_flight)].batch)
            if pause_seconds is not None:
                await asyncio.sleep(pause_seconds)
        sent.in_doubt.fail_all("the test is over")
        await asyncio.sleep(0)
        assert answers == {write: 1 for made in in_flight for write in made.writes}

    virtual_time.run(main())

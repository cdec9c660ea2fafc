"""A snapshot and the records after it give the state of a replay. A wrong snapshot is refused, or matches no digest."""

import asyncio
from collections import Counter
from collections.abc import Iterator
from random import Random

import pytest

from sharedlogkv_replica.core.records import BARRIER, Position
from sharedlogkv_replica.core.snapshot.layout import PIECE_LIMIT_BYTES
from sharedlogkv_replica.core.snapshot.records import RecordCutter, RecordJoiner
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.start.writer import SnapshotWriter, find_refusal
from tests.property.varied_log import VariedLog
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.replica.snapshots import SteppedState, cut_parts, join_pieces

SMALL_VALUES = (0, 3, 512, 513)
ALL_VALUES = (
    *SMALL_VALUES,
    70_000,
    300_000,
)  # a part has room for two of the first, and a piece for none of the second


def begin_log(random: Random, *, size: int, value_sizes: tuple[int, ...]) -> tuple[MemoryBroker, VariedLog]:
    broker = MemoryBroker(compaction_lag_seconds=0.0)
    log = VariedLog(broker, random, size=size, value_sizes=value_sizes)
    log.write()  # the content of an adopted topic
    log.claim()
    return broker, log


def make_donor(log: VariedLog, donor: SteppedState) -> SteppedState:
    """Let `donor` read up to a digest that matches."""
    log.settle()
    log.confirm(donor.read().state)
    assert find_refusal(donor.read().state) == ""
    return donor


def send_during_writes(writer: SnapshotWriter, donor: SteppedState, write) -> Iterator[bytes]:
    while (piece := writer.next_piece()) is not None:
        assert len(piece) <= PIECE_LIMIT_BYTES
        yield piece
        write()
        donor.read()
    assert writer.pinned_bytes == 0
    writer.close()


def start_from(donor: SteppedState, broker: MemoryBroker, log: VariedLog, write) -> SteppedState:
    """Start a replica while `write` goes on. Check it at the snapshot's position, and after the rest of the log."""
    expected = make_donor(log, donor).describe()
    writer = donor.open_snapshot(sends_blocks=donor.state.position % 3 > 0)  # else as to an earlier release
    new = SteppedState(broker).load(send_during_writes(writer, donor, write))
    assert new.describe() == expected
    assert new.state.digest_check.matched_at is None, "no header of a snapshot verifies it"
    log.confirm(donor.state)
    found, expected = new.read().describe(), donor.read().describe()
    del found["completeness"]["gapless_from"], expected["completeness"]["gapless_from"]  # the end of a reader's batch
    assert found == expected
    assert new.state.digest_check.matched_at == broker.end - 1
    return new


@pytest.mark.parametrize("seed", range(15))
def test_a_snapshot_and_the_tail_equal_a_replay_also_from_a_replica_that_has_started_so(seed: int) -> None:
    async def main() -> None:
        random = Random(seed)
        broker, log = begin_log(random, size=12, value_sizes=ALL_VALUES if seed % 3 == 0 else SMALL_VALUES)
        for _ in range(random.choice((0, 10, 60))):
            log.step()
        await asyncio.sleep(1)
        broker.compact_below(Position(random.choice((0, broker.end, random.randrange(broker.end)))))
        donor = SteppedState(broker)
        for _ in range(3):
            donor = start_from(donor, broker, log, log.step)
            for _ in range(random.randrange(8)):
                log.step()
        assert donor.read().state.store.digest == SteppedState(broker).read().state.store.digest

    virtual_time.run(main())


def test_keys_and_leases_of_many_parts_may_change_anywhere_while_they_are_sent() -> None:
    async def main() -> None:
        broker, log = begin_log(Random(0), size=2000, value_sizes=(3, 3, 3, 200))

        def write(count: int = 40) -> None:
            log.write_keys(count)
            log.write_leases(count)

        write(1600)
        start_from(SteppedState(broker), broker, log, write)

    virtual_time.run(main())


@pytest.mark.parametrize("limit_bytes", [0, 30_000, 200_000, 10**9])
def test_a_snapshot_in_the_log_has_the_state_and_the_newest_events(limit_bytes: int) -> None:
    async def main() -> None:
        random = Random(limit_bytes)
        broker, log = begin_log(random, size=40, value_sizes=SMALL_VALUES)
        for _ in range(60):
            log.write_keys(30)
        donor = make_donor(log, SteppedState(broker))
        writer = SnapshotWriter(donor.state, donor.window, sends_blocks=True, history_bytes=limit_bytes)
        cutters, start = [RecordCutter(writer.position + other, data_bytes=1000) for other in range(2)], broker.end
        for piece in [*iter(writer.next_piece, None), b""]:
            for own, rival in zip(*(cutter.cut(piece) for cutter in cutters), strict=True):
                broker.append([own, rival, BARRIER][: random.randint(1, 3)])
        writer.close()
        joiner = RecordJoiner()
        pieces = [piece for record in broker._records if record[0] >= start and (piece := joiner.add(record))]
        new = SteppedState(broker).load(pieces)
        assert new.state.recorder.history.size_bytes <= limit_bytes + 100_000, "its newest chunk is not packed"
        log.write_keys(300)
        log.confirm(donor.read().state)
        histories = [each.read().state.recorder.history for each in (new, donor)]
        oldest_revision = histories[0].oldest_revision
        assert (oldest_revision == histories[1].oldest_revision) == (limit_bytes == 10**9)
        found, expected = (
            each.events.read(each.events.number_after(oldest_revision), each.events.end) for each in histories
        )
        assert (found, new.state.digest_check.matched_at) == (expected, broker.end - 1)

    virtual_time.run(main())


def flip_bit(data: bytes, random: Random) -> bytes:
    at = random.randrange(len(data))
    return data[:at] + bytes([data[at] ^ 1 << random.randrange(8)]) + data[at + 1 :]


def lie(pieces: list[bytes], random: Random) -> list[bytes]:
    """Return the pieces with valid checksums, but with a flipped bit, or with a part cut, left out or repeated."""
    parts = join_pieces(pieces)
    at = random.choice([at for at, (_, part) in enumerate(parts) if part])
    section, part = parts[at]
    flipped, cut = [flip_bit(part, random)], [part[: random.randrange(len(part))]]
    changed = random.choices((flipped, cut, [], [part, part]), (20, 1, 1, 1))[0]
    parts[at : at + 1] = [(section, each) for each in changed]
    return cut_parts(parts)


def describe_verified(replica: SteppedState) -> list[object]:
    """Return the part of the state that a digest vouches for. Times and users are not in it."""
    state = replica.describe()
    del state["store"]["leases"]["orphans"]  # compaction removes the ends of leases
    state["store"]["_map"] = [(key, found[:2], is_found) for key, found, is_found in state["store"]["_map"][0]]
    names = ("store", "accounts", "urls", "restore", "ownership", "lost", "compact_revision", "term")
    state |= state["parts"]
    return [*(state[name] for name in names), state["revisions"]["revision"], state["leaders"]["current_term"]]


def begin_small_store(seed: int) -> tuple[MemoryBroker, VariedLog, SteppedState]:
    broker, log = begin_log(Random(seed), size=12, value_sizes=(0, 3, 3, 3, 3, 513))
    for _ in range(40):
        log.step()
    return broker, log, make_donor(log, SteppedState(broker))


def test_a_damaged_missing_repeated_or_swapped_piece_is_refused() -> None:
    async def main() -> None:
        broker, _, donor = begin_small_store(0)
        random, pieces, new = Random(0), donor.take_snapshot(), SteppedState(broker)
        for at, piece in enumerate(pieces):
            before, after = pieces[:at], pieces[at + 1 :]
            damaged = [[flip_bit(piece, random)] for _ in range(5)] + [[piece[:-1]], [b""], [], [piece, piece]]
            swapped = [[*before, after[0], piece, *after[1:]]] if after else []
            for wrong in [[*before, *each, *after] for each in damaged] + swapped:
                with pytest.raises(BadSnapshot):
                    new.load(wrong)
                new.drop()
        assert new.load(pieces).state.store.digest == donor.state.store.digest

    virtual_time.run(main())


@pytest.mark.parametrize("seed", range(2))
def test_a_lie_with_valid_checksums_is_refused_or_matches_no_digest_or_changes_nothing(seed: int) -> None:
    async def main() -> None:
        broker, log, donor = begin_small_store(seed)
        random, pieces, outcomes = Random(seed), donor.take_snapshot(), Counter()
        log.write()
        log.write_keys(2)
        log.confirm(donor.read().state)
        expected, new = describe_verified(donor.read()), SteppedState(broker)
        for _ in range(200):
            try:
                new.load(lie(pieces, random))
            except BadSnapshot:
                outcomes["refused"] += 1
            else:
                is_match = new.read().state.digest_check.matched_at == broker.end - 1
                outcomes["harmless" if is_match else "differs"] += 1
                assert not is_match or describe_verified(new) == expected
            new.drop()
        assert min(outcomes["refused"], outcomes["differs"]) > 5, "both defences are reached"

    virtual_time.run(main())

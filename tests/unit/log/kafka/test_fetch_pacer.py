"""When the reader changes its consumer, and when it rests."""

from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.log.kafka.fetch_pacer import CHANGE_AFTER_READS, FetchPacer
from sharedlogkv_replica.log.own_batches import UNREAD_LIMIT_RECORDS, OwnBatches


class BusyLeader(OwnBatches):
    """Appends ten records during each rest."""

    def __init__(self) -> None:
        super().__init__()
        self.rests: list[int] = []

    def rest(self, position: Position) -> None:
        self.rests.append(position)
        self.announce(Position(self.end + 10))


def read(pacer: FetchPacer, *positions: int) -> None:
    for position in positions:
        pacer.note_read(Position(position))


def build_paced() -> tuple[FetchPacer, BusyLeader]:
    """Return a pacer that has read all own batches, which end at 1000."""
    leader = BusyLeader()
    leader.announce(Position(1000))
    pacer = FetchPacer(leader)
    read(pacer, *range(1001 - CHANGE_AFTER_READS, 1001))
    assert pacer.is_paced
    return pacer, leader


def test_a_reader_that_often_finds_foreign_records_is_not_paced() -> None:
    leader = BusyLeader()
    pacer = FetchPacer(leader)
    for position in range(1, 10 * CHANGE_AFTER_READS):
        leader.announce(Position(position if position % CHANGE_AFTER_READS else position - 1))
        read(pacer, position)
        assert not pacer.is_paced
    assert leader.rests == []


def test_the_reader_catches_up_between_two_rests() -> None:
    pacer, leader = build_paced()
    read(pacer, 1000, 1002, 1008, 1010, 1012, 1020)
    assert leader.rests == [1000, 1010, 1020]


def test_a_reader_that_stays_far_behind_its_own_batches_returns_to_a_consumer_that_fetches_ahead() -> None:
    pacer, leader = build_paced()
    leader.announce(Position(1000 + 2 * UNREAD_LIMIT_RECORDS))
    read(pacer, *range(1001, 1001 + CHANGE_AFTER_READS))
    assert (pacer.is_paced, leader.rests) == (False, [])


def test_after_the_term_the_reader_never_rests_and_returns_to_a_consumer_that_fetches_ahead() -> None:
    pacer, leader = build_paced()
    leader.withdraw()
    read(pacer, *range(1001, 1000 + CHANGE_AFTER_READS))
    assert pacer.is_paced, "a change of leader does not wait for a new consumer"
    read(pacer, 2000)
    assert (pacer.is_paced, leader.rests) == (False, [])

"""The versions of requests that a store needs, and the verdict of `check-kafka` on them."""

import pytest

from sharedlogkv.kafka.cluster import connection
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv_replica.kafka_check.checks import judge_versions
from sharedlogkv_replica.kafka_check.results import ALL_MODES, LEADER, NO_MODE, WRITERS, Outcome
from sharedlogkv_replica.log.kafka import versions

PRODUCE, FETCH, LIST_OFFSETS, METADATA, FIND_COORDINATOR, INIT_PRODUCER_ID = 0, 1, 2, 3, 10, 22
CURRENT = {
    PRODUCE: (0, 13),
    FETCH: (4, 18),
    LIST_OFFSETS: (1, 10),
    METADATA: (0, 13),
    FIND_COORDINATOR: (0, 6),
    INIT_PRODUCER_ID: (0, 5),
}


@pytest.mark.parametrize("request_", [*versions.WRITER_REQUESTS[:1], *versions.CLAIM_REQUESTS], ids=str)
def test_the_table_has_the_newest_version_that_aiokafka_sends(request_: versions.Request) -> None:
    sent = getattr(connection, f"{request_.name}Request")
    assert (request_.key, request_.newest) == (sent.API_KEY, sent._CLASSES[-1].API_VERSION)


@pytest.mark.parametrize(
    ("key", "offered", "outcome", "modes", "words"),
    [
        (PRODUCE, (3, 10), Outcome.OK, NO_MODE, "all brokers offer"),
        (PRODUCE, (0, 7), Outcome.WARNING, NO_MODE, "acknowledged writes are safe"),
        (PRODUCE, (0, 2), Outcome.FAILED, WRITERS, "0 to 2 of the request Produce, and a store needs one of the ver"),
        (PRODUCE, (8, 13), Outcome.FAILED, WRITERS, "the versions 8 to 13 of the request Produce"),
        (METADATA, (0, 9), Outcome.FAILED, ALL_MODES, "versions 10 to 12 to read the topic's id"),
        (INIT_PRODUCER_ID, None, Outcome.FAILED, WRITERS, "second:1 does not offer the request InitProducerId"),
        (FIND_COORDINATOR, (0, 0), Outcome.FAILED, LEADER, "version 0 of the request FindCoordinator"),
    ],
)
def test_a_missing_request_of_any_broker_is_named_and_rules_out_the_modes_that_send_it(
    key: int, offered: tuple[int, int] | None, outcome: Outcome, modes: object, words: str
) -> None:
    other = {each: range_ for each, range_ in {**CURRENT, key: offered}.items() if range_}
    result = judge_versions({Address("first", 1): CURRENT, Address("second", 1): other})
    assert (result.outcome, result.modes) == (outcome, modes)
    assert words in result.text

"""The versions of Kafka's requests that a replica needs. A broker lists its own in its answer to ApiVersions.

Source: the Kafka protocol guide.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from sharedlogkv.kafka.cluster.connection import OfferedVersions
from sharedlogkv.kafka.cluster.produce import NEWEST_VERSION, OLDEST_VERSION, PRODUCE_KEY


class Request(NamedTuple):
    """A request that a replica sends. Any version from `oldest` to `newest` serves its `purpose`."""

    name: str
    key: int
    oldest: int
    newest: int
    purpose: str


PRODUCE: Final = Request("Produce", PRODUCE_KEY, OLDEST_VERSION, NEWEST_VERSION, "to append a batch")

READER_REQUESTS: Final = (
    Request("Metadata", 3, 10, 12, "to read the topic's id"),
    Request("Fetch", 1, 4, 11, "to read committed records with their headers"),
    Request("ListOffsets", 2, 2, 5, "to find the end of the committed records"),
)
"""Every replica sends these."""

WRITER_REQUESTS: Final = (
    Request("InitProducerId", 22, 0, 0, "to write as an idempotent producer"),
    PRODUCE,
)

CLAIM_REQUESTS: Final = (Request("FindCoordinator", 10, 1, 1, "to find the transaction coordinator for a leader"),)
"""A leader sends these beside `WRITER_REQUESTS`."""

_PRODUCE_VERSION_OF_KAFKA_3_7: Final = 10  # KIP-951

EARLY_READS: Final = (
    "while too few brokers are in sync, a read or a watch may show a write that is not acknowledged yet, and that the "
    "loss of a broker can undo; acknowledged writes are safe"
)
"""The consequence if `shows_only_durable_records` is False."""


def describe_missing(requests: Iterable[Request], offered: OfferedVersions) -> str:
    """Return a sentence without its subject that names the requests which a broker lacks; empty if it has all."""
    missing = []
    for name, key, oldest, newest, purpose in requests:
        versions = offered.get(key)
        if versions is None:
            missing.append(f"does not offer the request {name}, which a store needs {purpose}")
        elif versions[0] > newest or versions[1] < oldest:
            missing.append(
                f"offers {_describe_range(*versions)} of the request {name}, and a store needs "
                f"{_describe_range(oldest, newest, 'one of ')} {purpose}"
            )
    return "; it ".join(missing)


def _describe_range(oldest: int, newest: int, choice: str = "") -> str:
    return f"version {oldest}" if oldest == newest else f"{choice}the versions {oldest} to {newest}"


def shows_only_durable_records(offered: OfferedVersions) -> bool:
    """Return whether a broker is known to hide a record until `min.insync.replicas` brokers have it.

    Kafka does so since 3.7 (KAFKA-15583). No request tells this, but the same release brought a version of Produce.
    """
    return offered.get(PRODUCE_KEY, (0, 0))[1] >= _PRODUCE_VERSION_OF_KAFKA_3_7

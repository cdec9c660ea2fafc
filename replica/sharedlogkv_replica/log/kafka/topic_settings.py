"""Reads a topic's id and settings as the broker reports them, and refuses a topic that can't be a log.

Some servers that speak Kafka's protocol have no topic ids, or do not report settings. The rules are in
`sharedlogkv.kafka.topic_settings`. A replica is more lenient than the operator, because it also serves topics that
people have made by hand. It accepts every reported value that its own code can work with.
"""

from typing import Final

from confluent_kafka import Uuid

from sharedlogkv.kafka.cluster.metadata import NO_TOPIC_ID
from sharedlogkv.kafka.topic_settings import (
    CLEANUP_POLICY,
    DELETE_RETENTION,
    MAX_MESSAGE_BYTES,
    MIN_COMPACTION_LAG,
    MIN_ISR,
    SETTINGS,
    TIMESTAMP_TYPE,
    UNCLEAN_ELECTION,
    KnownConfig,
    format_settings,
    parse_number,
)
from sharedlogkv_replica.core.reads.completeness import MIN_COMPACTION_LAG_SECONDS
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.base import LogDescription

_URL_ALPHABET: Final = str.maketrans("+/", "-_")
_REMEDY: Final = "use a broker that supports this setting as Apache Kafka does"


def format_topic_id(topic_id: Uuid | str) -> str:
    """Return the topic id as Kafka's own tools write it, in base64 for URLs.

    librdkafka writes it with `+` and `/`, which a token must not contain.
    """
    return str(topic_id).translate(_URL_ALPHABET)


def parse_topic_id(topic: str, topic_id: str) -> str:
    """Return the id that a broker has reported for `topic`.

    Raises:
        LogRefused: the broker has no topic ids.
    """
    if topic_id == NO_TOPIC_ID:
        raise LogRefused(
            f"the broker reports no topic id for {topic}, so a replica could not notice that the topic was replaced; "
            "use a broker with topic ids, such as Apache Kafka 2.8 or newer"
        )
    return topic_id


def parse_settings(topic: str, log_id: str, known: KnownConfig) -> LogDescription:
    """Return the properties of the log in `topic`. An unknown setting counts with its `fallback`.

    Raises:
        LogRefused: a setting has a value that Kafka does not define.
    """

    def read(name: str) -> str:
        return known.values.get(name, SETTINGS[name].fallback or "")

    def read_number(name: str) -> int:
        if (number := parse_number(read(name))) is None:
            raise LogRefused(f"the topic {topic} has {name}={read(name)!r}, which is no number of 0 or more; {_REMEDY}")
        return number

    if read(TIMESTAMP_TYPE) not in SETTINGS[TIMESTAMP_TYPE].words:
        raise LogRefused(f"the topic {topic} has the unknown {TIMESTAMP_TYPE}={read(TIMESTAMP_TYPE)!r}; {_REMEDY}")
    return LogDescription(
        log_id,
        read_number(MAX_MESSAGE_BYTES),
        tombstone_seconds=read_number(DELETE_RETENTION) / 1000,
        compaction_lag_seconds=read_number(MIN_COMPACTION_LAG) / 1000,
        has_clock=promises_clock(known),
    )


def promises_clock(known: KnownConfig) -> bool:
    """Return True if the settings say that the broker sets the timestamps of records."""
    return known.values.get(TIMESTAMP_TYPE) == SETTINGS[TIMESTAMP_TYPE].value


def check_known(topic: str, known: KnownConfig, *, writes: bool) -> None:
    """Raise `LogRefused` if a needed setting is unknown, or is declared with an unsafe value.

    The two settings for replication may be unknown, because a replica also accepts any value that Kafka reports for
    them. The operator and `check-kafka` require them.
    """
    unknown = known.propose_declarations(writes=writes, wanted={MIN_ISR: SETTINGS[MIN_ISR].value})
    if unknown.keys() - {MIN_ISR, UNCLEAN_ELECTION}:
        option = format_settings({**known.declared, **unknown}, separator=",")
        raise LogRefused(
            f"the broker does not report {', '.join(unknown)} of the topic {topic}, on which the store's guarantees "
            "depend; only if its provider confirms these values, or safer ones, declare them in topic.declaredConfig, "
            f"or with --kafka-declared-config {option}"
        )
    if unsafe := [each for each in known.list_unsafe(writes=writes) if each.name in known.declared]:
        raise LogRefused(f"the topic {topic} is unsafe: {'; '.join(map(known.describe_unsafe, unsafe))}")


def check_compacted(topic: str, known: KnownConfig) -> None:
    """Raise `LogRefused` unless Kafka keeps the newest record of each key forever."""
    policy = known.values[CLEANUP_POLICY]
    if {word.strip() for word in policy.split(",")} != {"compact"}:
        raise LogRefused(
            f"the topic {topic} has cleanup.policy={policy}; it must be `compact` only, or "
            f"{SETTINGS[CLEANUP_POLICY].risk}"
        )


def check_claimable(topic: str, description: LogDescription) -> None:
    """Raise `LogRefused` unless the topic has the settings that a leader needs.

    - The broker must set the timestamps of batches. It forgets an epoch after a time that it counts by these
      timestamps. If leaders set them, a leader with a slow clock would remove its own fence.
    - Compaction must keep batch headers for a while. From a missing header, replicas conclude that a batch was not
      written.
    """
    if not description.has_clock:
        raise LogRefused(
            f"the topic {topic} has message.timestamp.type=CreateTime; with a leader it must be LogAppendTime, or a "
            "leader with a slow clock could not fence earlier leaders"
        )
    if description.compaction_lag_seconds < MIN_COMPACTION_LAG_SECONDS:
        raise LogRefused(
            f"the topic {topic} has min.compaction.lag.ms={description.compaction_lag_seconds * 1000:.0f}; with a "
            f"leader it must be at least {MIN_COMPACTION_LAG_SECONDS * 1000:.0f}, or replicas could miss the leader's "
            "writes"
        )

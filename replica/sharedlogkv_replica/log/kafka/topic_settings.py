"""Reads a topic's id and settings as the broker reports them, and refuses a topic that can't be a log.

Some servers that speak Kafka's protocol have no topic ids, or ignore settings and do not report them.
"""

from collections.abc import Mapping
from typing import Final

from confluent_kafka import Uuid

from sharedlogkv_replica.core.reads.completeness import MIN_COMPACTION_LAG_SECONDS
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.base import LogDescription

NO_TOPIC_ID: Final = "A" * 22
"""The zero id. librdkafka returns it for every topic if the broker's metadata has no ids (KIP-516)."""

_URL_ALPHABET: Final = str.maketrans("+/", "-_")
_REMEDY: Final = "use a broker that supports this setting as Apache Kafka does"


def format_topic_id(topic_id: Uuid | str) -> str:
    """Return the topic id as Kafka's own tools write it, in base64 for URLs.

    librdkafka writes it with `+` and `/`, which a token must not contain.
    """
    return str(topic_id).translate(_URL_ALPHABET)


def parse_topic_id(topic: str, topic_id: Uuid) -> str:
    """Return the id that a broker has reported for `topic`.

    Raises:
        LogRefused: the broker has no topic ids.
    """
    log_id = format_topic_id(topic_id)
    if log_id == NO_TOPIC_ID:
        raise LogRefused(
            f"the broker reports no topic id for {topic}, so a replica could not notice that the topic was replaced; "
            "use a broker with topic ids, such as Apache Kafka 2.8 or newer"
        )
    return log_id


def parse_settings(topic: str, log_id: str, config: Mapping[str, str | None]) -> LogDescription:
    """Return the properties of the log in `topic`, which has the settings `config`.

    Raises:
        LogRefused: a setting is missing, or has a value that Kafka does not define.
    """

    def parse_number(name: str) -> int:
        text = _require(topic, config, name)
        if not (text.isascii() and text.isdigit()):
            raise LogRefused(f"the topic {topic} has {name}={text!r}, which is no number of 0 or more; {_REMEDY}")
        return int(text)

    timestamp_type = _require(topic, config, "message.timestamp.type")
    if timestamp_type not in ("CreateTime", "LogAppendTime"):
        raise LogRefused(f"the topic {topic} has the unknown message.timestamp.type={timestamp_type!r}; {_REMEDY}")
    return LogDescription(
        log_id,
        parse_number("max.message.bytes"),
        tombstone_seconds=parse_number("delete.retention.ms") / 1000,
        compaction_lag_seconds=parse_number("min.compaction.lag.ms") / 1000,
        has_clock=timestamp_type == "LogAppendTime",
    )


def check_compacted(topic: str, config: Mapping[str, str | None]) -> None:
    """Raise `LogRefused` unless Kafka keeps the newest record of each key forever."""
    policy = _require(topic, config, "cleanup.policy")
    if {word.strip() for word in policy.split(",")} != {"compact"}:
        raise LogRefused(
            f"the topic {topic} has cleanup.policy={policy}; it must be `compact` only, or Kafka deletes current "
            "values of keys"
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


def _require(topic: str, config: Mapping[str, str | None], name: str) -> str:
    text = config.get(name)
    if text is None:
        raise LogRefused(f"the broker does not report the setting {name} of the topic {topic}; {_REMEDY}")
    return text.strip()

"""Kafka's error codes, and their meaning for a request that was sent.

Source: the Kafka protocol guide, "Error Codes"; for sequences and epochs KIP-98 and KIP-360. The names are
librdkafka's, so that messages and tests need no second table.
"""

import enum
from types import MappingProxyType
from typing import Final

from confluent_kafka import KafkaError

from sharedlogkv_replica.errors import Fenced, LogRefused, RecordTooLarge, ReplicaError
from sharedlogkv_replica.log.fenced_writer import OutOfSequence, ProducerLost


class ErrorKind(enum.Enum):
    """Meaning of an error code for the attempt that it answers."""

    RETRIABLE = "not written; try again, perhaps elsewhere"
    UNKNOWN = "perhaps written; the same bytes must be sent again to know"
    FENCED = "not written; the partition has seen a higher epoch of this producer id"
    OUT_OF_SEQUENCE = "not written; the partition expects another sequence from this producer"
    PRODUCER_LOST = "not written, and this producer id is of no more use"
    TOO_LARGE = "not written, and never will be: too large"
    REFUSED = "not written, and waiting does not help"


_ERROR_KINDS: Final = {
    ErrorKind.RETRIABLE: (
        KafkaError.UNKNOWN_TOPIC_OR_PART,  # the topic was deleted, or this broker does not know it yet
        KafkaError.LEADER_NOT_AVAILABLE,
        KafkaError.NOT_ENOUGH_REPLICAS,  # the broker checks before it appends
        KafkaError.INVALID_MSG,  # damaged in transit: the broker verifies the checksum before it appends
        KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
        KafkaError.COORDINATOR_NOT_AVAILABLE,
        KafkaError.NOT_COORDINATOR,
        KafkaError.CONCURRENT_TRANSACTIONS,
    ),
    ErrorKind.UNKNOWN: (
        KafkaError.UNKNOWN,
        KafkaError.NOT_LEADER_FOR_PARTITION,  # also the answer if the batch was appended before the leader stepped down
        KafkaError.REQUEST_TIMED_OUT,  # appended, but not replicated in time
        KafkaError.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        KafkaError.KAFKA_STORAGE_ERROR,
        KafkaError.NETWORK_EXCEPTION,
    ),
    ErrorKind.FENCED: (
        KafkaError.INVALID_PRODUCER_EPOCH,
        KafkaError.PRODUCER_FENCED,
    ),
    ErrorKind.OUT_OF_SEQUENCE: (
        KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER,
        # an earlier attempt is in the log, at a place that the broker no longer remembers
        KafkaError.DUPLICATE_SEQUENCE_NUMBER,
    ),
    ErrorKind.PRODUCER_LOST: (
        KafkaError.UNKNOWN_PRODUCER_ID,
        KafkaError.INVALID_PRODUCER_ID_MAPPING,
        KafkaError.INVALID_TXN_STATE,
    ),
    ErrorKind.TOO_LARGE: (
        KafkaError.MSG_SIZE_TOO_LARGE,
        KafkaError.RECORD_LIST_TOO_LARGE,
    ),
    ErrorKind.REFUSED: (
        KafkaError.TOPIC_EXCEPTION,
        KafkaError.TOPIC_AUTHORIZATION_FAILED,
        KafkaError.CLUSTER_AUTHORIZATION_FAILED,
        KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        KafkaError.INVALID_REQUIRED_ACKS,
        KafkaError.INVALID_TIMESTAMP,
        KafkaError.UNSUPPORTED_VERSION,
        KafkaError.INVALID_REQUEST,
        KafkaError.UNSUPPORTED_FOR_MESSAGE_FORMAT,
        KafkaError.POLICY_VIOLATION,
        KafkaError.INVALID_RECORD,
    ),
}

ERROR_KINDS: Final = MappingProxyType({code: kind for kind, codes in _ERROR_KINDS.items() for code in codes})
"""Kind of error by error code. A code that is missing here is `ErrorKind.UNKNOWN`: the batch may have been written,
unless the broker clearly refused it."""


def kind_of_error(code: int) -> ErrorKind:
    """Return the meaning of an error code (not 0) for the attempt that it answers."""
    return ERROR_KINDS.get(code, ErrorKind.UNKNOWN)


def name_of_error(code: int) -> str:
    """Return the name and number of an error code, for messages: `TOPIC_AUTHORIZATION_FAILED (29)`."""
    return f"{KafkaError(code).name()} ({code})"


def explain_error(code: int) -> str:
    """Return the name of a temporary error, and its usual cause if it may last."""
    if code != KafkaError.COORDINATOR_NOT_AVAILABLE:
        return name_of_error(code)
    return (
        f"{name_of_error(code)}: Kafka has no transaction coordinator; if this lasts, check that there are at least as "
        "many brokers as their settings transaction.state.log.replication.factor (default 3) and "
        "transaction.state.log.min.isr (default 2) demand"
    )


def final_error(code: int) -> ReplicaError | None:
    """Return the error for a request that the broker refuses for good. None means that it must be sent again."""
    name = name_of_error(code)
    match kind_of_error(code):
        case ErrorKind.RETRIABLE | ErrorKind.UNKNOWN:
            return None
        case ErrorKind.FENCED:
            return Fenced(f"another replica has claimed the log: {name}")
        case ErrorKind.OUT_OF_SEQUENCE:
            return OutOfSequence(f"the broker expects another batch sequence: {name}")
        case ErrorKind.PRODUCER_LOST:
            return ProducerLost(f"the broker has lost the producer id: {name}")
        case ErrorKind.TOO_LARGE:
            return RecordTooLarge(f"the write is larger than the topic's max.message.bytes allows: {name}")
        case ErrorKind.REFUSED:
            right = f"; {missing_acl('Write', 'the topic')}" if code in DENIED else ""
            return LogRefused(f"the broker refuses the request: {name}{right}")


LEADER_MOVED: Final = frozenset(
    {KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.LEADER_NOT_AVAILABLE, KafkaError.NOT_LEADER_FOR_PARTITION}
)
"""After these errors, find the partition's leader again."""

DENIED: Final = frozenset({KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.CLUSTER_AUTHORIZATION_FAILED})
"""Errors for a client that lacks the rights."""


def missing_acl(operation: str, resource: str) -> str:
    """Return the message for a missing ACL. `operation` and `resource` are named as in Kafka's tools."""
    return f"our Kafka user needs the ACL {operation} on {resource}"

"""The errors that the operator raises on purpose.

- A user's mistake: `ConfigError`, `SpecInvalid`.
- A passing fault: `KubeUnavailable`, `KafkaUnavailable`, `KafkaBusy`, `ReplicaUnreachable`.
- A refusal that an administrator must resolve: `KubeRefused`, `KafkaRefused`.

An exception that is not an `OperatorError` or a timeout is a bug. The work queue retries it too.
"""

from sharedlogkv.api.reasons import Reason
from sharedlogkv.kafka.topic_settings import SettingsRefused


class OperatorError(Exception):
    """Base class. The message names the problem, the value and the remedy."""


class ConfigError(OperatorError):
    """The configuration is invalid. The message has one line for each problem."""


class SpecInvalid(OperatorError):
    """A resource can't be parsed, because the installed CRD is older or newer than the operator."""


class KubeFailure(OperatorError):
    """A request to the API server has failed. Only the subclasses are raised."""


class KubeUnavailable(KubeFailure):
    """The API server is unreachable or overloaded, or a write met a conflict. A retry may succeed."""


class KubeRefused(KubeFailure):
    """The API server rejects the request: the object is invalid, a quota is used up, or a permission is missing."""


class FinalizerRefused(KubeRefused):
    """The API server rejects a change of the finalizer, for example by an admission policy."""


class TopicClaimed(OperatorError):
    """Another resource of this cluster, or one of its pods, may write to the topic."""


class ResourceGone(OperatorError):
    """The resource was deleted during the pass, so the pass ends."""


class KafkaFailure(OperatorError):
    """A request to Kafka has failed. Only the subclasses are raised."""


class KafkaUnavailable(KafkaFailure):
    """Kafka is unhealthy or did not answer. A requested change may or may not have been made."""


class KafkaTimeout(KafkaUnavailable):
    """Kafka did not answer in time, so further requests are pointless for now."""


class KafkaBusy(OperatorError):
    """Another pass is binding the topic or opening a key store, or the credentials were just rotated. Retry soon."""


class KafkaRefused(KafkaFailure):
    """Kafka rejects the request, or the credentials are missing.

    Args:
        text: Kafka's message, and the remedy.
        reason: the reason for the conditions.
    """

    def __init__(self, text: str, *, reason: Reason = Reason.KAFKA_REFUSED) -> None:
        super().__init__(text)
        self.reason = reason


class KafkaSettingsRefused(KafkaRefused, SettingsRefused):
    """Kafka rejects a topic's settings or its replication factor. It may accept a request with fewer settings."""


class TokenUnavailable(KafkaUnavailable):
    """The OAuth token endpoint is unhealthy or did not answer, so Kafka was not asked."""


class TokenRefused(KafkaRefused):
    """The OAuth token endpoint rejects the client or can't be trusted, so Kafka was not asked."""


class ReplicaUnreachable(OperatorError):
    """A replica did not answer, or refused a request."""


class ReplicaRefused(ReplicaUnreachable):
    """A replica has refused a request because of its state, so the request has had no effect."""


class MoveBlocked(OperatorError):
    """A store can't move to its new topic now. The message becomes `status.move.problem`."""

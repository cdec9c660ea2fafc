"""The failures of the admin client."""

from confluent_kafka import KafkaError


class AdminError(Exception):
    """An operation has failed."""


class NoAnswer(AdminError):
    """The time is up. The message names the step that has failed. A change may or may not have been made."""


class ConnectionRejected(AdminError):
    """A broker rejects the login or our certificate, or we reject its certificate."""


class NoCredentials(AdminError):
    """The credentials can't be read or used. `__cause__` is the error of their source."""


class RequestFailed(AdminError):
    """The answer is an error. `code` is Kafka's error code, or a negative code of librdkafka."""

    def __init__(self, code: int, detail: str | None = None) -> None:
        error = KafkaError(code)
        self.code = code
        self.detail: str = detail or error.str()
        super().__init__(f"{error.name()}: {self.detail}")

    @property
    def is_missing(self) -> bool:
        """True if the topic does not exist."""
        return bool(self.code == KafkaError.UNKNOWN_TOPIC_OR_PART)

    @property
    def is_denied(self) -> bool:
        """True if we lack an ACL."""
        return self.code in (KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.CLUSTER_AUTHORIZATION_FAILED)

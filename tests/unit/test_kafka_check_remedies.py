"""The remedies of `check-kafka` for a failed connection."""

import ssl

import pytest
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.errors import ClientRefused
from sharedlogkv.kafka.login import IdentityToken, Login, OAuthBearer, Password, Tls
from sharedlogkv.network.steps import Step, StepFailed
from sharedlogkv_replica.kafka_check.remedies import explain_failures

TLS = Tls(None, None, None)
PASSWORD = Login(TLS, Password("PLAIN", "alice", "secret"))
TOKEN = Login(TLS, OAuthBearer(IdentityToken(), ()))
UNTRUSTED = ssl.SSLCertVerificationError()
UNTRUSTED.verify_message = "self-signed certificate"


def explain(step: Step, cause: Exception, login: Login, *, has_properties: bool = False) -> str:
    error = StepFailed("failed", step)
    error.__cause__ = cause
    return explain_failures({Address("a", 1): error, Address("b", 1): error}, login, has_properties=has_properties)


@pytest.mark.parametrize(
    ("step", "cause", "login", "remedy"),
    [
        (Step.CREDENTIALS, ClientRefused("401"), TOKEN, "401; check the credentials"),
        (Step.DNS, TimeoutError(), PASSWORD, "the name servers"),
        (Step.TCP, OSError("No route to host"), PASSWORD, "check the address, the broker, and the network"),
        (Step.TLS, UNTRUSTED, PASSWORD, "give its CA with --kafka-ca-file"),
        (
            Step.LOGIN,
            LoginRefused("", KafkaError.UNSUPPORTED_SASL_MECHANISM),
            PASSWORD,
            "b:1 does not offer SASL PLAIN; check the port",
        ),
        (Step.LOGIN, LoginRefused(""), PASSWORD, "check the user name and the password"),
        (Step.LOGIN, LoginRefused(""), TOKEN, "the broker's log has the cause"),
        (Step.FIRST_REQUEST, ConnectionError(), Login(None, None), "may need TLS (--kafka-tls), or need SASL"),
        (
            Step.TLS,
            ConnectionResetError(),
            PASSWORD,
            "may have no TLS (--kafka-tls), or have no SASL, or need a client cert",
        ),
    ],
)
def test_a_remedy_fits_its_cause_and_is_given_once(step: Step, cause: Exception, login: Login, remedy: str) -> None:
    assert explain(step, cause, login).count(remedy) == 1
    assert "--kafka-" not in explain(step, cause, login, has_properties=True), (
        "a properties file excludes these options"
    )

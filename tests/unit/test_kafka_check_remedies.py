"""The remedies of `check-kafka` for a failed connection."""

import ssl

import pytest
from aiokafka.errors import KafkaConnectionError, SaslAuthenticationFailed, UnsupportedSaslMechanismError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.login import IdentityToken, Login, OAuthBearer, Password, Tls
from sharedlogkv_replica.kafka_check.remedies import explain_failures

TLS = Tls(None, None, None)
PASSWORD = Login(TLS, Password("PLAIN", "alice", "secret"))
TOKEN = Login(TLS, OAuthBearer(IdentityToken(), ()))
UNTRUSTED = ssl.SSLCertVerificationError()
UNTRUSTED.verify_message = "self-signed certificate"


def explain(cause: Exception, login: Login, *, has_properties: bool = False) -> str:
    error = ConnectionError("failed")
    error.__cause__ = cause
    return explain_failures({Address("a", 1): error, Address("b", 1): error}, login, has_properties=has_properties)


@pytest.mark.parametrize(
    ("cause", "login", "remedy"),
    [
        (ConnectionRefusedError(), PASSWORD, "check the address, the broker, and the network"),
        (UNTRUSTED, PASSWORD, "give its CA with --kafka-ca-file"),
        (UnsupportedSaslMechanismError(), PASSWORD, "b:1 does not offer SASL PLAIN; check the port"),
        (SaslAuthenticationFailed(), PASSWORD, "check the user name and the password"),
        (SaslAuthenticationFailed(), TOKEN, "the broker's log has the cause"),
        (ConnectionError("the broker rejects the access token"), TOKEN, "the broker's log has the cause"),
        (KafkaConnectionError(), Login(None, None), "may need TLS (--kafka-tls), or need SASL"),
        (ConnectionResetError(), PASSWORD, "may have no TLS (--kafka-tls), or have no SASL, or need a client cert"),
    ],
)
def test_a_remedy_fits_its_cause_and_is_given_once(cause: Exception, login: Login, remedy: str) -> None:
    assert explain(cause, login).count(remedy) == 1
    assert "--kafka-" not in explain(cause, login, has_properties=True), "a properties file excludes these options"

"""Explains why the first connection to a broker has failed, and what to do.

A listener with another protocol just hangs up. So the remedy depends on the protocol that we have tried.
"""

import ssl
from collections.abc import Mapping
from typing import Final

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, EndpointUntrusted, NoToken
from sharedlogkv.kafka.login import Login, Password
from sharedlogkv.network.steps import Step, StepFailed

_TOKEN_REMEDIES: Final[Mapping[type[NoToken], str]] = {
    NoToken: "; check the URL of the token endpoint",
    EndpointUnavailable: "; check this service, its URL, and the network",
    EndpointUntrusted: "; check the CA of this service, and the host name in its URL",
    ClientRefused: "; check the credentials, and that they may use this scope, role or account",
}
"""`NoIdentity` is absent, because its message has a remedy."""

_NAMES_BY_OPTION: Final = {
    "--kafka-tls": "security.protocol",
    "--kafka-ca-file": "ssl.truststore.location or ssl.ca.location",
    "--kafka-certificate-file": "ssl.keystore.location or ssl.certificate.location",
    "--kafka-sasl-mechanism": "sasl.mechanism",
}
"""The setting of a `client.properties` that replaces each option, in Java's form or librdkafka's."""


def explain_failures(errors: Mapping[Address, ConnectionError], login: Login, *, has_properties: bool) -> str:
    """Return the causes, and then each remedy once. Remedies name settings of a `client.properties`, or options."""
    for error in errors.values():
        if isinstance(missing := error.__cause__, NoToken):  # This has nothing to do with the brokers.
            return f"{missing}{_TOKEN_REMEDIES.get(type(missing), '')}"
    explained = [_explain(error, str(address), login) for address, error in errors.items()]
    remedies = "; ".join(dict.fromkeys(remedy for _, remedy in explained))
    if has_properties:
        for option, name in _NAMES_BY_OPTION.items():
            remedies = remedies.replace(option, name)
    return "; ".join([*(cause for cause, _ in explained), remedies])


def _explain(error: ConnectionError, broker: str, login: Login) -> tuple[str, str]:
    """Return the cause and the remedy."""
    cause = error.__cause__
    step = error.step if isinstance(error, StepFailed) else None
    code = cause.code if isinstance(cause, LoginRefused) else None
    if isinstance(cause, ssl.SSLCertVerificationError):
        return (
            f"the certificate of {broker} is not trusted: {cause.verify_message.rstrip('.')}",
            "give its CA with --kafka-ca-file, and use a host name that the certificate has",
        )
    if login.sasl and code == KafkaError.UNSUPPORTED_SASL_MECHANISM:
        return f"{broker} does not offer SASL {login.sasl.mechanism}", "check the port, and --kafka-sasl-mechanism"
    if step is Step.CREDENTIALS:
        remedy = "check the files of the login, and its token service"
    elif step is Step.DNS:
        remedy = "check the address, and the name servers of this machine"
    elif step in (None, Step.TCP) or isinstance(cause, TimeoutError):
        remedy = "check the address, the broker, and the network"
    elif code == KafkaError.SASL_AUTHENTICATION_FAILED and isinstance(login.sasl, Password):
        remedy = "check the user name and the password"
    elif code == KafkaError.SASL_AUTHENTICATION_FAILED:
        remedy = "the broker's log has the cause, such as the token's issuer, audience or extensions"
    else:
        remedy = f"check the address and the port, because the listener may {_list_differences(login)}"
    return str(error), remedy


def _list_differences(login: Login) -> str:
    """Return the ways in which a listener can differ from this login, as the end of "the listener may"."""
    differences = ["have no TLS (--kafka-tls)" if login.tls else "need TLS (--kafka-tls)"]
    differences.append("have no SASL" if login.sasl else "need SASL (--kafka-sasl-mechanism)")
    if login.tls:
        differences.append(
            f"need {'another' if login.tls.certificate else 'a'} client certificate (--kafka-certificate-file)"
        )
    return ", or ".join(differences)

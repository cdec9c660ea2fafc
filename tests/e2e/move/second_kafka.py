"""A second Kafka cluster that the pods of a testbed reach. It has its own id, CA, users and ACLs."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.certificates import create_authority, issue
from tests.support.log.kafka_broker import prepare_broker
from tests.support.log.secured_kafka import SecuredKafka
from tools.testbed import kafka
from tools.testbed.layout import CLIENT_IP


@dataclass(frozen=True)
class SecondKafka:
    """The administrator of its users, and the folder with its logs."""

    secured: SecuredKafka
    data: Path


@contextmanager
def running_second_kafka(folder: Path) -> Iterator[SecondKafka]:
    """Yield a broker with SASL_SSL. Its PLAINTEXT listener is for the test, which is a super user there."""
    authority = create_authority("second Kafka")
    certificate = issue(authority, names=[CLIENT_IP])
    (folder / "broker.pem").write_text(certificate.key_pem + certificate.pem)
    (folder / "ca.crt").write_text(authority.pem)
    kafka.format_storage(folder / "data")  # with a new cluster id
    properties = f"""
        log.dirs={folder}/data
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
        ssl.keystore.type=PEM
        ssl.keystore.location={folder}/broker.pem
        sasl.enabled.mechanisms=SCRAM-SHA-512
        listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=\\
            org.apache.kafka.common.security.scram.ScramLoginModule required;
        authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        super.users=User:ANONYMOUS
    """
    with prepare_broker("second", CLIENT_IP, {"SASL_SSL": 0}) as broker:
        broker.start(kafka.java(*kafka.CLASS_ARCHIVE_OPTIONS), properties)
        listeners = {
            "SLKV_KAFKA": broker.address(),
            "SLKV_KAFKA_SASL": broker.address("SASL_SSL"),
            "SLKV_KAFKA_SSL": "",
        }
        yield SecondKafka(SecuredKafka({**listeners, "SLKV_KAFKA_CA": str(folder / "ca.crt")}, folder), folder / "data")

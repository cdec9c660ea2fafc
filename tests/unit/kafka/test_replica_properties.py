"""The replica's `--kafka-client-properties-file`."""

import logging
from pathlib import Path

import pytest

from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.kafka.security import KafkaSecurity
from sharedlogkv_replica.log.open import open_log

LOG = "kafka://127.0.0.1:1/topic"
TEXT = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=shop\nsasl.password={}\nacks=1\nclient.id=c\n"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "client.properties").write_text(TEXT.format("first"))
    return tmp_path / "client.properties"


def test_the_ignored_settings_are_logged_at_the_start(file: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO):
        open_log(LOG, security=KafkaSecurity(properties_file=file))
    assert [record.settings for record in caplog.records] == [("acks",)]


def test_an_unusable_file_is_a_fault_of_the_configuration(file: Path) -> None:
    file.write_text(TEXT.format("{{ SECRET }}"))
    with pytest.raises(ConfigError, match=r"line 4: sasl\.password still has a placeholder"):
        open_log(LOG, security=KafkaSecurity(properties_file=file))


def test_the_file_excludes_the_variables_that_it_replaces(file: Path) -> None:
    with pytest.raises(ConfigError, match="has the whole login to Kafka; remove --kafka-ca-file"):
        parse_config([f"--log={LOG}", f"--kafka-client-properties-file={file}"], {"SLKV_REPLICA_KAFKA_CA_FILE": "ca"})

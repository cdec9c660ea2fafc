"""Flags, variables, defaults and refusals."""

from pathlib import Path

import pytest

from sharedlogkv_replica.config import (
    SETTINGS,
    find_unknown_variables,
    parse_config,
)
from sharedlogkv_replica.core.health.memory_budget import plan_memory
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity


def test_the_log_is_all_that_must_be_told() -> None:
    config = parse_config(["--log", "memory:"], {})
    assert (config.log, config.topic_id, config.write_mode) == ("memory:", None, WriteMode.LEADERLESS)
    assert (config.http_port, config.admin_port, config.value_limit_bytes) == (8080, 9090, 1 << 20)
    assert (config.default_consistency, config.default_max_lag_seconds) == (ConsistencyLevel.EVENTUAL, 1)
    assert config.name


def test_a_flag_wins_over_its_variable() -> None:
    environment = {"SLKV_REPLICA_LOG": "memory:", "SLKV_REPLICA_HTTP_PORT": "1", "SLKV_REPLICA_ADMIN_PORT": "2"}
    config = parse_config(["--http-port", "3"], environment)
    assert (config.http_port, config.admin_port) == (3, 2)


def test_sizes_durations_words_and_addresses_have_the_forms_of_all_programs() -> None:
    flags = "--max-bytes 1Gi --history-bytes 64MB --lease-seconds 1m --drain-seconds 500ms --write-mode leader"
    flags += " --default-consistency Linearizable --log-level INFO --kafka-tls True --kafka-sasl-mechanism oauthbearer"
    flags += " --kafka-sasl-username a --kafka-sasl-password-file b --kafka-oauth-token-url login/token"
    config = parse_config(flags.split(), {"SLKV_REPLICA_LOG": "a:9092, b:9092/store"})
    assert (config.max_bytes, config.history_bytes) == (1 << 30, 64_000_000)
    assert (config.lease_seconds, config.drain_seconds) == (60, 0.5)
    assert (config.write_mode, config.default_consistency) == (WriteMode.LEADER, ConsistencyLevel.LINEARIZABLE)
    assert (config.log_level, config.kafka_tls, config.kafka_sasl_mechanism) == ("info", True, "OAUTHBEARER")
    assert (config.log, config.kafka_oauth_token_url) == ("kafka://a:9092, b:9092/store", "https://login/token")


def test_a_limit_is_told_in_digits() -> None:
    with pytest.raises(ConfigError, match=r"must be from 1 to 67108864$"):
        parse_config(["--log", "memory:", "--value-limit-bytes", "99999999"], {})


def test_all_problems_are_told_together() -> None:
    environment = {"SLKV_REPLICA_HTTP_PORT": "70000", "SLKV_REPLICA_WRITE_MODE": "Both"}
    with pytest.raises(ConfigError) as caught:
        parse_config([], environment)
    text = str(caught.value)
    assert "--log (or SLKV_REPLICA_LOG) is missing" in text
    assert "'70000': must be from 0 to 65535" in text
    assert "'Both': must be one of Leader, Leaderless, ReadOnly" in text


def test_an_unknown_variable_is_ignored_and_an_unknown_option_is_an_error() -> None:
    environment = {"SLKV_REPLICA_LOG": "memory:", "SLKV_REPLICA_HTTPPORT": "1", "SLKV_OPERATOR_X": "1"}
    assert parse_config([], environment).http_port == 8080
    assert find_unknown_variables(environment) == ["SLKV_REPLICA_HTTPPORT"]
    with pytest.raises(SystemExit):
        parse_config(["--httpport", "1"], environment)


def test_the_default_level_of_a_read_is_one_that_the_replica_can_serve() -> None:
    arguments = ["--log", "memory:", "--default-consistency", "linearizable"]
    assert parse_config(arguments, {}).default_consistency is ConsistencyLevel.LINEARIZABLE
    with pytest.raises(ConfigError, match="--default-consistency can't be linearizable with --write-mode ReadOnly"):
        parse_config([*arguments, "--write-mode", "ReadOnly"], {})
    with pytest.raises(ConfigError, match="must be one of eventual, bounded, linearizable"):
        parse_config(["--log", "memory:", "--default-consistency", "strong"], {})


def test_how_to_connect_to_kafka_is_told_as_one() -> None:
    assert parse_config(["--log", "memory:"], {}).kafka_security == PLAINTEXT
    flags = ["--kafka-tls", "true", "--kafka-ca-file", "/ca.crt", "--kafka-sasl-mechanism", "PLAIN"]
    flags += ["--kafka-sasl-username", "alice", "--kafka-sasl-password-file", "/password"]
    security = parse_config(["--log", "memory:", *flags], {}).kafka_security
    assert security == KafkaSecurity(True, Path("/ca.crt"), None, None, "PLAIN", "alice", Path("/password"))


def test_a_contradiction_in_how_to_connect_to_kafka_is_refused() -> None:
    with pytest.raises(ConfigError) as caught:
        parse_config(["--log", "memory:", "--kafka-ca-file", "/ca.crt", "--kafka-sasl-username", "alice"], {})
    assert len(str(caught.value).splitlines()) == 2


@pytest.mark.parametrize("text", ["nan", "inf", "-1", "x", "1e9"])
def test_a_duration_must_be_a_sensible_number(text: str) -> None:
    with pytest.raises(ConfigError, match="read-timeout-seconds"):
        parse_config(["--log", "memory:", "--read-timeout-seconds", text], {})


@pytest.mark.parametrize("address", ["10.0.0.7:8081", "10.0.0.7", "fd00::7", "[fd00::7]:8081", "pod.ns.svc:8081"])
def test_a_peer_address_is_a_host_with_or_without_a_port(address: str) -> None:
    assert parse_config(["--log", "memory:", "--peer-address", address], {}).peer_address == address


@pytest.mark.parametrize("address", ["fd00::7::8081", "[fd00::7", ":8081", "host:", "host:0", "host:65536", "host:8o"])
def test_another_peer_address_is_refused(address: str) -> None:
    with pytest.raises(ConfigError, match="peer-address"):
        parse_config(["--log", "memory:", "--peer-address", address], {})


def test_without_a_secret_file_there_are_no_peers() -> None:
    assert parse_config(["--log", "memory:"], {}).peer_secret_file is None
    environment = {"SLKV_REPLICA_PEER_SECRET_FILE": "/etc/slkv/secret"}
    assert parse_config(["--log", "memory:"], environment).peer_secret_file == Path("/etc/slkv/secret")


@pytest.mark.parametrize(
    ("given", "missing"),
    [
        ("--tls-certificate-file", "--tls-key-file$"),
        ("--tls-client-ca-file", "--tls-certificate-file and --tls-key-file$"),
        ("--internal-tls-key-file", "--internal-tls-certificate-file and --internal-tls-ca-file and"),
    ],
)
def test_incomplete_tls_settings_are_refused(given: str, missing: str) -> None:
    with pytest.raises(ConfigError, match=f"{given} also needs {missing}"):
        parse_config(["--log", "memory:", given, "/file"], {})


def test_every_setting_has_a_field_a_variable_and_help() -> None:
    config = parse_config(["--log", "memory:"], {})
    for setting in SETTINGS:
        assert hasattr(config, setting.field)
        assert setting.variable == f"SLKV_REPLICA_{setting.field.upper()}"
        assert setting.help


@pytest.mark.parametrize(("memory_mib", "history_mib"), [(128, 8), (256, 8), (384, 72), (512, 128), (4096, 256)])
def test_the_default_history_leaves_room_for_a_full_store(memory_mib: int, history_mib: int) -> None:
    assert plan_memory(memory_mib << 20).history_bytes == history_mib << 20


@pytest.mark.parametrize(("memory_mib", "waiting_mib"), [(64, 4), (256, 8), (1024, 32), (65_536, 64)])
def test_the_room_for_waiting_writes_follows_the_memory(memory_mib: int, waiting_mib: int) -> None:
    assert plan_memory(memory_mib << 20).write_queue_bytes == waiting_mib << 20


@pytest.mark.parametrize(("flag", "text"), [("--first-offset", "-1"), ("--kafka-client-id", "my store")])
def test_a_negative_first_offset_and_a_client_id_with_a_space_are_refused(flag: str, text: str) -> None:
    with pytest.raises(ConfigError, match=f"{flag} .* must be"):
        parse_config(["--log", "memory:", f"{flag}={text}"], {})


def test_the_etcd_port_is_off_unless_it_is_given() -> None:
    assert parse_config(["--log=memory:"], {}).etcd_port is None
    flags = ["--log=memory:", "--write-mode=Leader", "--etcd-port=0", "--etcd-progress-seconds=200ms"]
    config = parse_config(flags, {"SLKV_REPLICA_ETCD_ADVERTISE_URLS": "https://a:2379/, http://[::1]:2379"})
    assert (config.etcd_port, config.etcd_progress_seconds) == (0, 0.2)
    assert config.etcd_advertise_urls == ("https://a:2379", "http://[::1]:2379")


@pytest.mark.parametrize(
    ("flags", "problem"),
    [
        ("--etcd-port=2379", "--etcd-port needs --write-mode Leader"),
        ("--write-mode=Leader --etcd-port=8080", "--etcd-port and --http-port are both 8080"),
        ("--write-mode=Leader --etcd-port=9090", "--etcd-port and --admin-port are both 9090"),
        ("--write-mode=Leader --etcd-port=8081 --peer-secret-file=a", "--etcd-port and --peer-port are both 8081"),
        ("--etcd-advertise-urls=store:2379", "must be URLs without a path"),
    ],
)
def test_settings_that_contradict_the_etcd_port_are_refused(flags: str, problem: str) -> None:
    with pytest.raises(ConfigError, match=problem):
        parse_config(["--log=memory:", *flags.split()], {})

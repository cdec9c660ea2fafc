"""The configuration, from flags and from the environment."""

import pytest

from sharedlogkv_operator.config import SETTINGS, Config, find_unknown_variables, parse_config
from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.core.errors import ConfigError

IMAGE = {"SLKV_OPERATOR_REPLICA_IMAGE": "image:1"}


def test_only_the_image_is_required() -> None:
    assert parse_config([], IMAGE) == Config(replica_image="image:1")


def test_every_variable_is_read() -> None:
    environment = {
        "SLKV_OPERATOR_REPLICA_IMAGE": "image:1",
        "SLKV_OPERATOR_NAMESPACES": "a, b,,a",
        "SLKV_OPERATOR_HTTP_HOST": "127.0.0.1",
        "SLKV_OPERATOR_HTTP_PORT": "0",
        "SLKV_OPERATOR_LOG_LEVEL": "debug",
        "SLKV_OPERATOR_WORKERS": "3",
        "SLKV_OPERATOR_RESYNC_SECONDS": "60",
        "SLKV_OPERATOR_LEASE": "ops/operator",
        "SLKV_OPERATOR_CLUSTER_NAME": "prod-eu.1",
        "SLKV_OPERATOR_NETWORK_POLICIES": "false",
        "SLKV_OPERATOR_ADMIN_CLIENTS": "[]",
        "SLKV_OPERATOR_POD_MONITOR": '{"interval": "5s"}',
        "SLKV_OPERATOR_UPGRADE_PAUSE_SECONDS": "0",
        "SLKV_OPERATOR_UPGRADE_TIMEOUT_SECONDS": "7",
        "SLKV_OPERATOR_UPGRADE_MAX_WAVE_SIZE": "9",
        "SLKV_OPERATOR_TOPIC_PREFIXES": "[]",
        "SLKV_OPERATOR_EXTRA_TOPIC_PREFIXES": '{"a": ["b."]}',
    }
    assert set(environment) == {setting.variable for setting in SETTINGS}
    assert parse_config([], environment) == Config(
        replica_image="image:1",
        namespaces=("a", "b"),
        http_host="127.0.0.1",
        http_port=0,
        log_level="debug",
        workers=3,
        resync_seconds=60,
        lease=("ops", "operator"),
        cluster_name="prod-eu.1",
        network_policies=False,
        admin_clients=[],
        pod_monitor=PodMonitorSettings("5s"),
        upgrade_pause_seconds=0,
        upgrade_timeout_seconds=7,
        upgrade_max_wave_size=9,
        topic_prefixes=(),
        extra_topic_prefixes={"a": ("b.",)},
    )


def test_a_flag_wins_over_its_variable_and_namespace_may_be_repeated() -> None:
    config = parse_config(["--replica-image", "other:2", "--namespace", "a", "--namespace", "b"], IMAGE)
    assert config == Config(replica_image="other:2", namespaces=("a", "b"))


def test_empty_variables_count_as_not_set_as_charts_write_them() -> None:
    assert parse_config([], {**IMAGE, "SLKV_OPERATOR_NAMESPACES": "", "SLKV_OPERATOR_WORKERS": ""}).workers == 8


def test_all_problems_are_reported_together() -> None:
    environment = {
        "SLKV_OPERATOR_NAMESPACES": "Upper,fine",
        "SLKV_OPERATOR_HTTP_PORT": "65536",
        "SLKV_OPERATOR_WORKERS": "many",
        "SLKV_OPERATOR_LOG_LEVEL": "loud",
        "SLKV_OPERATOR_LEASE": "operator",
        "SLKV_OPERATOR_CLUSTER_NAME": "prod/eu",
    }
    with pytest.raises(ConfigError) as caught:
        parse_config([], environment)
    lines = str(caught.value).splitlines()
    assert len(lines) == 7
    for wanted in (
        "REPLICA_IMAGE is not set",
        "NAMESPACE/NAME",
        "'Upper'",
        "'65536'",
        "'many'",
        "'loud'",
        "'prod/eu'",
    ):
        assert any(wanted in line for line in lines), wanted


def test_each_invalid_item_of_a_list_has_its_own_line() -> None:
    with pytest.raises(ConfigError) as caught:
        parse_config(["--namespace=A,fine", "--namespace=b_"], IMAGE)
    assert str(caught.value).splitlines() == [
        f"SLKV_OPERATOR_NAMESPACES holds '{name}', which is not a valid namespace name" for name in ("A", "b_")
    ]


def test_an_unknown_variable_is_found_and_ignored() -> None:
    environment = {**IMAGE, "SLKV_OPERATOR_WROKERS": "3", "HOME": "/"}
    assert find_unknown_variables(environment) == ["SLKV_OPERATOR_WROKERS"]
    assert parse_config([], environment) == Config(replica_image="image:1")


def test_an_unknown_flag_is_reported_like_any_other_problem() -> None:
    with pytest.raises(ConfigError, match="--replica-imgae"):
        parse_config(["--replica-imgae", "x"], IMAGE)


def test_the_admin_clients_are_a_json_list_of_objects() -> None:
    flags = ["--replica-image", "i", "--admin-clients"]
    assert parse_config([*flags, '[{"podSelector": {}}]'], {}).admin_clients == [{"podSelector": {}}]
    with pytest.raises(ConfigError, match="must be a JSON list of objects"):
        parse_config([*flags, '["monitoring"]'], {})


def test_durations_words_and_lists_have_the_forms_of_all_programs() -> None:
    flags = ["--replica-image=x", "--resync-seconds=1m30s", "--log-level=INFO", "--network-policies=False"]
    config = parse_config(flags, {"SLKV_OPERATOR_NAMESPACES": "a, b c"})
    assert (config.resync_seconds, config.log_level, config.network_policies) == (90, "info", False)
    assert config.namespaces == ("a", "b", "c")

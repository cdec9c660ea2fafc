"""The operator's configuration: from flags, else from environment variables `SLKV_OPERATOR_<NAME>`, else defaults."""

import argparse
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import Final, NoReturn, TypeVar

import msgspec

from sharedlogkv import __version__
from sharedlogkv.commit import add_version_option
from sharedlogkv.inputs.addresses import split_list
from sharedlogkv.inputs.settings import (
    Problem,
    Setting,
    declare,
    in_range,
    list_settings,
    list_unknown_variables,
    parse_settings,
)
from sharedlogkv.inputs.typed import parse_boolean, parse_integer, parse_seconds, parse_word
from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.core.errors import ConfigError
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.topic.topic_prefixes import PLACEHOLDER, TOPIC_PREFIX, TopicPrefixes
from sharedlogkv_operator.core.upgrade.trial import Pace

T = TypeVar("T")

PREFIX: Final = "SLKV_OPERATOR_"
LOG_LEVELS: Final = ("debug", "info", "warning", "error")
CLUSTER_NAME: Final = re.compile(r"[A-Za-z0-9]([-.A-Za-z0-9]{0,61}[A-Za-z0-9])?")
NAMESPACE: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")

PAUSE_SECONDS: Final = 30
TIMEOUT_SECONDS: Final = 900
MAX_WAVE_SIZE: Final = 50
"""The defaults of upgrades. With rollouts of a minute, 1,000 stores take about 40 minutes."""


class _InvalidItems(ValueError):
    """A list has invalid items. Each argument quotes one item, and says what is wrong with it."""


def _expect(expected: str, parse: Callable[[str], T]) -> Callable[[str], T]:
    """Return a parser that answers every invalid text with `must be <expected>`."""

    def parse_expected(text: str) -> T:
        try:
            return parse(text)
        except (ValueError, msgspec.DecodeError) as error:
            raise ValueError(f"must be {expected}") from error

    return parse_expected


def _whole_number(least: int, most: int) -> Callable[[str], int]:
    return _expect(f"a whole number from {least} to {most}", in_range(parse_integer, minimum=least, maximum=most))


def _duration(least: int, most: int) -> Callable[[str], float]:
    return _expect(f"a duration from {least}s to {most}s", in_range(parse_seconds, minimum=least, maximum=most))


def _optional(parse: Callable[[str], T]) -> Callable[[str], T | None]:
    return lambda text: parse(text) if text else None


def _json(type_: type[T], shape: str) -> Callable[[str], T | None]:
    return _expect(f"a JSON {shape}", lambda text: msgspec.json.decode(text, type=type_) if text else None)


def _find_invalid_namespaces(namespaces: Iterable[str]) -> Iterator[str]:
    return (f"{each!r}, which is not a valid namespace name" for each in namespaces if not NAMESPACE.fullmatch(each))


def _find_invalid_prefixes(prefixes: Iterable[str]) -> Iterator[str]:
    rule = f"a prefix has only letters, digits, '.', '_' and '-', and {PLACEHOLDER} before '.' or '_'"
    return (f"{each!r}; {rule}" for each in prefixes if not TOPIC_PREFIX.fullmatch(each))


def _namespaces(text: str) -> tuple[str, ...]:
    namespaces = tuple(dict.fromkeys(split_list(text)))
    if invalid := list(_find_invalid_namespaces(namespaces)):
        raise _InvalidItems(*invalid)
    return namespaces


def _topic_prefixes(text: str) -> tuple[str, ...]:
    prefixes = _json(tuple[str, ...], "list of strings")(text) or ()
    if invalid := list(_find_invalid_prefixes(prefixes)):
        raise _InvalidItems(*invalid)
    return prefixes


def _extra_topic_prefixes(text: str) -> dict[str, tuple[str, ...]]:
    extra = _json(dict[str, tuple[str, ...]], "object with lists of strings")(text) or {}
    prefixes = (prefix for each in extra.values() for prefix in each)
    if invalid := [*_find_invalid_namespaces(extra), *_find_invalid_prefixes(prefixes)]:
        raise _InvalidItems(*invalid)
    return extra


def _cluster_name(text: str) -> str:
    if text and not CLUSTER_NAME.fullmatch(text):
        raise ValueError("must be up to 63 letters, digits, dots and dashes")
    return text


def _lease(text: str) -> tuple[str, str] | None:
    namespace, _, name = text.partition("/")
    if text and not (NAMESPACE.fullmatch(namespace) and NAMESPACE.fullmatch(name)):
        raise ValueError("must be NAMESPACE/NAME")
    return (namespace, name) if text else None


@dataclass(frozen=True, slots=True)
class Config:
    """The operator's settings. The help text describes each field, and `default_meaning` its empty value."""

    replica_image: str = declare(None, str, "Image of the replicas, if the resource names none.")
    namespaces: tuple[str, ...] = declare(
        "",
        _namespaces,
        "Namespaces to serve, separated by commas. Flag: --namespace, repeatable. A namespace is skipped while the "
        "operator has no access to it.",
        default_meaning="all",
    )
    topic_prefixes: Sequence[str] = declare(
        f'["{PLACEHOLDER}."]', _topic_prefixes, "JSON list of the topic prefixes that every namespace may use."
    )
    extra_topic_prefixes: Mapping[str, Sequence[str]] = declare(
        "",
        _extra_topic_prefixes,
        'JSON object with further topic prefixes by namespace: {"reports": ["shop.catalogue"]}.',
        default_meaning="none",
    )
    cluster_name: str = declare(
        "",
        _cluster_name,
        "Name of this Kubernetes cluster. Topics name their owner as <cluster>/<namespace>/<name>.",
        default_meaning="uid of the namespace kube-system",
    )
    http_host: str = declare("", str, "Address to listen on.", default_meaning="all interfaces")
    http_port: int = declare("8081", _whole_number(0, 65535), "Port of /healthz, /readyz and /metrics.")
    log_level: str = declare("info", partial(parse_word, words=LOG_LEVELS), "One of debug, info, warning and error.")
    workers: int = declare(
        "8",
        _whole_number(1, 256),
        "Number of resources that are reconciled at the same time. One Kafka cluster gets at most 3/4 of them.",
    )
    resync_seconds: float = declare(
        "15",
        _duration(1, 3600),
        "Interval at which a resource without changes is checked, with a random deviation of up to a fifth. The "
        "conditions can miss a shorter outage.",
    )
    pod_monitor: PodMonitorSettings | None = declare(
        "",
        _json(PodMonitorSettings, "object with interval and labels"),
        "JSON object with interval and labels. If set, each store gets a PodMonitor.",
        default_meaning="none",
    )
    upgrade_pause_seconds: float | None = declare(
        "",
        _optional(_duration(0, 86400)),
        "Time for which an upgraded store must serve before it makes room for the next stores.",
        default_meaning=str(PAUSE_SECONDS),
    )
    upgrade_timeout_seconds: float | None = declare(
        "",
        _optional(_duration(0, 86400)),
        "Time in which a store's first new pod must be ready or advance, or the upgrade halts. 0: it never halts.",
        default_meaning=str(TIMEOUT_SECONDS),
    )
    upgrade_max_wave_size: int | None = declare(
        "",
        _optional(_whole_number(1, 10000)),
        "Largest number of stores that are upgraded at the same time. The waves double up to this size.",
        default_meaning=f"{MAX_WAVE_SIZE}, or 1 if the pause or the timeout is set",
    )
    network_policies: bool = declare("true", parse_boolean, "false removes the NetworkPolicies of all stores.")
    admin_clients: Sequence[JsonObject] | None = declare(
        "",
        _json(list[JsonObject], "list of objects"),
        "JSON list of the NetworkPolicy peers that may reach the replicas' admin port. It must include the operator. "
        "The chart sets it.",
        default_meaning="all sources",
    )
    lease: tuple[str, str] | None = declare(
        "",
        _lease,
        "NAMESPACE/NAME of a Lease. Several operators need it, or they undo each other's changes. Only the holder "
        "works, and it ends with status 1 if it can't renew the Lease for 10 seconds. Another operator takes over "
        "15 seconds after the last renewal, or within 4 seconds after a normal stop.",
        default_meaning="none",
    )

    @property
    def allowed_topics(self) -> TopicPrefixes:
        """The topics that each namespace may use, by both settings of prefixes."""
        return TopicPrefixes(self.topic_prefixes, self.extra_topic_prefixes)

    @property
    def upgrade_pace(self) -> Pace:
        """The pace of upgrades. If only the pause or the timeout is set, a wave has one store, as up to 0.4.0."""
        pause, timeout = self.upgrade_pause_seconds, self.upgrade_timeout_seconds
        return Pace(
            soak=timedelta(seconds=PAUSE_SECONDS if pause is None else pause),
            timeout=timedelta(seconds=TIMEOUT_SECONDS if timeout is None else timeout),
            max_wave_size=self.upgrade_max_wave_size or (MAX_WAVE_SIZE if pause is None and timeout is None else 1),
        )


SETTINGS: Final = list_settings(Config, prefix=PREFIX)


def find_unknown_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the variables that have the operator's prefix but no meaning."""
    return list_unknown_variables(SETTINGS, environment, prefix=PREFIX)


def describe_default(setting: Setting) -> str:
    """Return the default as `--help` and the reference show it."""
    return "(required)" if setting.default is None else setting.default_meaning or setting.default


def parse_config(arguments: Sequence[str], environment: Mapping[str, str]) -> Config:
    """Return the configuration. A flag overrides its variable.

    Raises:
        ConfigError: settings are invalid. The message has one line for each problem.
    """
    values, problems = parse_settings(SETTINGS, _parse_arguments(arguments), environment)
    if problems:
        raise ConfigError("\n".join(map(_describe_problem, problems)))
    return Config(**values)


def _describe_problem(problem: Problem) -> str:
    variable = problem.setting.variable
    if problem.error is None:
        return f"{variable} is not set: {problem.setting.help}"
    if isinstance(problem.error, _InvalidItems):
        return "\n".join(f"{variable} holds {item}" for item in problem.error.args)
    return f"{variable} is {problem.text!r}, {problem.error}"


class _Parser(argparse.ArgumentParser):
    """An argument parser that raises `ConfigError` instead of exiting."""

    def error(self, message: str) -> NoReturn:
        raise ConfigError(message)


def _parse_arguments(arguments: Sequence[str]) -> dict[str, str | None]:
    """Return the values of the flags, by field."""
    parser = _Parser(
        prog="sharedlogkv-operator",
        description="Turns each SharedLogKV resource into a compacted Kafka topic and a Deployment of replicas.",
        epilog=f"Each flag may be given as an environment variable: {PREFIX}REPLICA_IMAGE for --replica-image. "
        "Invalid settings end the operator with status 2. An unknown variable is a warning.",
        allow_abbrev=False,
    )
    add_version_option(parser, f"{parser.prog} {__version__}")
    for setting in SETTINGS:
        meaning = f"{setting.help} Default: {describe_default(setting)}"
        if setting.field == "namespaces":
            parser.add_argument("--namespace", dest=setting.field, action="append", metavar="NAMESPACE", help=meaning)
        else:
            parser.add_argument(setting.flag, dest=setting.field, metavar="VALUE", help=meaning)
    flags = vars(parser.parse_args(arguments))
    return flags | {"namespaces": ",".join(flags["namespaces"] or ())}

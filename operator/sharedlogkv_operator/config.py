"""The operator's configuration: from flags, else from environment variables `SLKV_OPERATOR_<NAME>`, else defaults."""

import argparse
import contextlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple, NoReturn, TypeVar

import msgspec

from sharedlogkv import __version__
from sharedlogkv.commit import add_version_option
from sharedlogkv.inputs.addresses import split_list
from sharedlogkv.inputs.typed import parse_integer, parse_seconds, parse_word
from sharedlogkv_operator.core.children.manifests import PodMonitorSettings
from sharedlogkv_operator.core.errors import ConfigError
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.topic.topic_prefixes import PLACEHOLDER, TOPIC_PREFIX, TopicPrefixes

T = TypeVar("T")

PREFIX: Final = "SLKV_OPERATOR_"
LOG_LEVELS: Final = ("debug", "info", "warning", "error")
CLUSTER_NAME: Final = re.compile(r"[A-Za-z0-9]([-.A-Za-z0-9]{0,61}[A-Za-z0-9])?")
NAMESPACE: Final = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


@dataclass(frozen=True, slots=True)
class Config:
    """The operator's settings.

    Attributes:
        replica_image: default image of the replicas.
        namespaces: the namespaces to serve; empty for the whole cluster.
        http_host: the address to listen on; empty for all interfaces.
        http_port: the port of /healthz, /readyz and /metrics.
        log_level: lowest level that is logged.
        workers: maximum number of concurrent passes.
        resync_seconds: average interval between the passes of an unchanged store.
        cluster_name: name of this Kubernetes cluster; empty for the uid of the namespace kube-system.
        lease: namespace and name of the Lease that elects the active operator; None for no election.
        upgrade_pause_seconds: pause between the rollouts of two stores after an operator upgrade.
        upgrade_timeout_seconds: longest time for which such a rollout delays the next store.
        network_policies: False if no store gets a NetworkPolicy.
        admin_clients: the NetworkPolicy peers that may reach the replicas' admin port; None for all sources.
        pod_monitor: the settings of each store's PodMonitor; None for no PodMonitors.
        topic_prefixes: the topics that each namespace may use.
    """

    replica_image: str
    namespaces: tuple[str, ...] = ()
    http_host: str = ""
    http_port: int = 8081
    log_level: str = "info"
    workers: int = 8
    resync_seconds: float = 15.0
    lease: tuple[str, str] | None = None
    cluster_name: str = ""
    network_policies: bool = True
    admin_clients: Sequence[JsonObject] | None = None
    pod_monitor: PodMonitorSettings | None = None
    upgrade_pause_seconds: float = 30
    upgrade_timeout_seconds: float = 900
    topic_prefixes: TopicPrefixes = field(default_factory=TopicPrefixes)


class Variable(NamedTuple):
    """The description of a setting, for `--help` and for the reference."""

    default: str
    help: str


VARIABLES: Final[Mapping[str, Variable]] = {
    "REPLICA_IMAGE": Variable("(required)", "Image of the replicas, if the resource names none."),
    "NAMESPACES": Variable("all", "Namespaces to serve, separated by commas. Flag: --namespace, repeatable."),
    "TOPIC_PREFIXES": Variable('["{namespace}."]', "JSON list of the topic prefixes that every namespace may use."),
    "EXTRA_TOPIC_PREFIXES": Variable(
        "none", 'JSON object with further topic prefixes by namespace: {"reports": ["shop.catalogue"]}.'
    ),
    "CLUSTER_NAME": Variable(
        "uid of the namespace kube-system",
        "Name of this Kubernetes cluster. Topics name their owner as <cluster>/<namespace>/<name>.",
    ),
    "HTTP_HOST": Variable("all interfaces", "Address to listen on."),
    "HTTP_PORT": Variable("8081", "Port of /healthz, /readyz and /metrics."),
    "LOG_LEVEL": Variable("info", "One of debug, info, warning and error."),
    "WORKERS": Variable("8", "Number of resources that are reconciled at the same time."),
    "RESYNC_SECONDS": Variable(
        "15", "Interval at which a resource without changes is checked, with a random deviation of up to a fifth."
    ),
    "POD_MONITOR": Variable("none", "JSON object with interval and labels. If set, each store gets a PodMonitor."),
    "UPGRADE_PAUSE_SECONDS": Variable("30", "Pause between the rollouts of two stores after an operator upgrade."),
    "UPGRADE_TIMEOUT_SECONDS": Variable("900", "Longest time for which one store's rollout delays the next store."),
    "NETWORK_POLICIES": Variable("true", "false removes the NetworkPolicies of all stores."),
    "ADMIN_CLIENTS": Variable(
        "all sources",
        "JSON list of the NetworkPolicy peers that may reach the replicas' admin port. It must include the operator. "
        "The chart sets it.",
    ),
    "LEASE": Variable("none", "NAMESPACE/NAME of a Lease. If several operators run, the holder of this Lease works."),
}
"""The settings, by the name of their variable without the prefix."""


def find_unknown_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the variables that have the operator's prefix but no meaning."""
    return sorted(
        name for name in environment if name.startswith(PREFIX) and name.removeprefix(PREFIX) not in VARIABLES
    )


def parse_config(arguments: Sequence[str], environment: Mapping[str, str]) -> Config:
    """Return the configuration. A flag overrides its variable.

    Raises:
        ConfigError: settings are invalid. The message has one line for each problem.
    """
    given = _parse_arguments(arguments)
    values = {name: given.get(name) or environment.get(PREFIX + name) or "" for name in VARIABLES}
    problems: list[str] = []
    reader = _Reader(values, problems)
    config = Config(
        replica_image=reader.read_required("REPLICA_IMAGE"),
        namespaces=reader.read_namespaces("NAMESPACES"),
        http_host=values["HTTP_HOST"],
        http_port=int(reader.read_number("HTTP_PORT", default=8081, least=0, most=65535)),
        log_level=reader.read_choice("LOG_LEVEL", LOG_LEVELS, default="info"),
        workers=int(reader.read_number("WORKERS", default=8, least=1, most=256)),
        resync_seconds=reader.read_number("RESYNC_SECONDS", default=15, least=1, most=3600),
        cluster_name=reader.read_cluster_name("CLUSTER_NAME"),
        network_policies=reader.read_choice("NETWORK_POLICIES", ("true", "false"), default="true") == "true",
        admin_clients=reader.read_json("ADMIN_CLIENTS", list[JsonObject], shape="list of objects"),
        pod_monitor=reader.read_json("POD_MONITOR", PodMonitorSettings, shape="object with interval and labels"),
        topic_prefixes=reader.read_topic_prefixes("TOPIC_PREFIXES", "EXTRA_TOPIC_PREFIXES"),
        upgrade_pause_seconds=reader.read_number("UPGRADE_PAUSE_SECONDS", default=30, least=0, most=86400),
        upgrade_timeout_seconds=reader.read_number("UPGRADE_TIMEOUT_SECONDS", default=900, least=0, most=86400),
        lease=reader.read_lease("LEASE"),
    )
    if problems:
        raise ConfigError("\n".join(problems))
    return config


@dataclass(frozen=True, slots=True)
class _Reader:
    """Parses values and collects all problems."""

    values: Mapping[str, str]
    problems: list[str]

    def read_required(self, name: str) -> str:
        if not self.values[name]:
            self.problems.append(f"{PREFIX}{name} is not set: {VARIABLES[name].help}")
        return self.values[name]

    def read_choice(self, name: str, choices: Sequence[str], *, default: str) -> str:
        try:
            return parse_word(self.values[name] or default, choices)
        except ValueError as error:
            self.problems.append(f"{PREFIX}{name} is {self.values[name]!r}, {error}")
            return default

    def read_number(self, name: str, *, default: float, least: int, most: int) -> float:
        """Return a duration if the name ends in `_SECONDS`, and otherwise a whole number."""
        text, is_duration = self.values[name], name.endswith("_SECONDS")
        if not text:
            return default
        with contextlib.suppress(ValueError):
            number: float = parse_seconds(text) if is_duration else parse_integer(text)
            if least <= number <= most:
                return number
        expected = f"a duration from {least}s to {most}s" if is_duration else f"a whole number from {least} to {most}"
        self.problems.append(f"{PREFIX}{name} is {text!r}, must be {expected}")
        return default

    def read_cluster_name(self, name: str) -> str:
        text = self.values[name]
        if text and not CLUSTER_NAME.fullmatch(text):
            self.problems.append(f"{PREFIX}{name} is {text!r}, must be up to 63 letters, digits, dots and dashes")
        return text

    def read_json(self, name: str, type_: type[T], *, shape: str) -> T | None:
        text = self.values[name]
        try:
            return msgspec.json.decode(text, type=type_) if text else None
        except msgspec.DecodeError:
            self.problems.append(f"{PREFIX}{name} is {text!r}, must be a JSON {shape}")
            return None

    def read_topic_prefixes(self, common_name: str, extra_name: str) -> TopicPrefixes:
        common = self.read_json(common_name, tuple[str, ...], shape="list of strings")
        extra = self.read_json(extra_name, dict[str, tuple[str, ...]], shape="object with lists of strings") or {}
        self._check_prefixes(common_name, common or ())
        for namespace, prefixes in extra.items():
            self._check_namespace(extra_name, namespace)
            self._check_prefixes(extra_name, prefixes)
        return TopicPrefixes(extra=extra) if common is None else TopicPrefixes(common, extra)

    def read_lease(self, name: str) -> tuple[str, str] | None:
        text = self.values[name]
        namespace, _, lease = text.partition("/")
        if text and not (NAMESPACE.fullmatch(namespace) and NAMESPACE.fullmatch(lease)):
            self.problems.append(f"{PREFIX}{name} is {text!r}, must be NAMESPACE/NAME")
        return (namespace, lease) if text else None

    def read_namespaces(self, name: str) -> tuple[str, ...]:
        namespaces = tuple(dict.fromkeys(split_list(self.values[name])))
        for namespace in namespaces:
            self._check_namespace(name, namespace)
        return namespaces

    def _check_namespace(self, name: str, namespace: str) -> None:
        if not NAMESPACE.fullmatch(namespace):
            self.problems.append(f"{PREFIX}{name} holds {namespace!r}, which is not a valid namespace name")

    def _check_prefixes(self, name: str, prefixes: Sequence[str]) -> None:
        for prefix in prefixes:
            if not TOPIC_PREFIX.fullmatch(prefix):
                self.problems.append(
                    f"{PREFIX}{name} holds {prefix!r}; a prefix has only letters, digits, '.', '_' and '-', "
                    f"and {PLACEHOLDER} before '.' or '_'"
                )


class _Parser(argparse.ArgumentParser):
    """An argument parser that raises `ConfigError` instead of exiting."""

    def error(self, message: str) -> NoReturn:
        raise ConfigError(message)


def _parse_arguments(arguments: Sequence[str]) -> dict[str, str]:
    """Return the values of the flags, by variable name."""
    parser = _Parser(
        prog="sharedlogkv-operator",
        description="Turns each SharedLogKV resource into a compacted Kafka topic and a Deployment of replicas.",
        epilog=f"Each flag may be given as an environment variable: {PREFIX}REPLICA_IMAGE for --replica-image.",
        allow_abbrev=False,
    )
    add_version_option(parser, f"{parser.prog} {__version__}")
    for name, variable in VARIABLES.items():
        meaning = f"{variable.help} Default: {variable.default}"
        if name == "NAMESPACES":
            parser.add_argument("--namespace", dest=name, action="append", metavar="NAMESPACE", help=meaning)
        else:
            parser.add_argument("--" + name.lower().replace("_", "-"), dest=name, metavar="VALUE", help=meaning)
    given: dict[str, str | list[str] | None] = vars(parser.parse_args(arguments))
    return {
        name: ",".join(value) if isinstance(value, list) else value
        for name, value in given.items()
        if value is not None
    }

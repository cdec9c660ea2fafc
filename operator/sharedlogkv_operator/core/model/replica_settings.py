"""The optional fields of a spec that configure the replicas, with the variable and the feature of each.

A variable is set only if its field differs from the default, because a change of the default pod template restarts
every store. Replicas of an earlier release ignore an unknown variable, so each lists its features in /status.
"""

from collections.abc import Callable, Collection, Container
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from sharedlogkv.api.names import Feature
from sharedlogkv.kafka.topic_settings import format_settings
from sharedlogkv_operator.core.model.resource import Spec

IDEMPOTENCY_SECONDS: Final = "600"
"""Set with `spec.history`. By default, replicas would remember each `Idempotency-Key` for the whole history."""


class Scope(Enum):
    """The replicas that get a variable."""

    ALL = auto()
    LEADER_MODE = auto()
    ETCD_API = auto()


_format_topic_settings: Final = partial(format_settings, separator=",")


def _format_value(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


@dataclass(frozen=True, slots=True)
class Setting:
    """One row of `SETTINGS`.

    Attributes:
        field: the path in the spec. `[]` stands for each item of a list.
        variable: None if the replicas read the field in their access file.
        feature: None if the setting is older than the features, or if every release reads its variable.
        scope: the replicas that get the variable.
        format: returns the variable's text for the field's canonical value.
        neutral: a value that needs no feature, because every release behaves so.
    """

    field: str
    variable: str | None
    feature: Feature | None
    scope: Scope = Scope.ALL
    format: Callable[[Any], str] = _format_value
    neutral: object = None


SETTINGS: Final = (
    Setting("topic.declaredConfig", "SLKV_REPLICA_KAFKA_DECLARED_CONFIG", None, format=_format_topic_settings),
    Setting("maxBytes", "SLKV_REPLICA_MAX_BYTES", None),
    Setting("history.retentionSeconds", "SLKV_REPLICA_IDEMPOTENCY_SECONDS", None, format=lambda _: IDEMPOTENCY_SECONDS),
    Setting("history.recordUsers", "SLKV_REPLICA_RECORD_USERS", None),
    Setting("console.enabled", "SLKV_REPLICA_CONSOLE", None),
    Setting("startFrom", "SLKV_REPLICA_START_FROM", Feature.START_FROM, Scope.LEADER_MODE, str.lower, neutral="Log"),
    Setting("etcd.userManagement", "SLKV_REPLICA_ETCD_USER_MANAGEMENT", Feature.USER_MANAGEMENT, Scope.ETCD_API),
    Setting("etcd.maxTxnOps", "SLKV_REPLICA_MAX_TXN_OPS", Feature.MAX_TXN_OPS, Scope.ETCD_API),
    Setting("access.historyStarts", None, Feature.HISTORY_STARTS),
    Setting("access.quotas", None, Feature.QUOTAS),
    Setting("access.defaultQuotaBytes", None, Feature.QUOTAS),
    Setting("access.limits.writeBytesPerSecond", None, Feature.WRITE_LIMIT, neutral=0),
    Setting("access.users[].limits.writeBytesPerSecond", None, Feature.WRITE_LIMIT, neutral=0),
    Setting("access.limits.readBytesPerSecond", None, Feature.READ_LIMIT, neutral=0),
    Setting("access.users[].limits.readBytesPerSecond", None, Feature.READ_LIMIT, neutral=0),
    Setting("logSnapshots", "SLKV_REPLICA_LOG_SNAPSHOTS", None, Scope.LEADER_MODE),
)
"""Add new rows at the end, because another order of the variables restarts the stores that have them."""


def list_values(raw: Any, path: str) -> list[object]:
    """Return the values at the path of a `Setting` in a raw spec. An empty list or object counts as missing."""
    name, _, rest = path.partition(".")
    if (found := raw.get(name.removesuffix("[]"))) in (None, [], (), {}):
        return []
    items = found if name.endswith("[]") else [found]
    return [value for item in items for value in list_values(item, rest)] if rest else items


def build_variables(spec: Spec, scope: Scope) -> dict[str, str]:
    """Return the variables of one scope for the fields that are in use."""
    given = spec.to_json()
    return {
        setting.variable: setting.format(value)
        for setting in SETTINGS
        if setting.variable is not None and setting.scope is scope
        for value in list_values(given, setting.field)
    }


def list_unsupported_fields(spec: Spec, features_by_replica: Collection[Container[str]]) -> tuple[str, ...]:
    """Return the paths of the fields that are in use, and that one of the replicas ignores."""
    given = spec.to_json()
    return tuple(
        f"spec.{setting.field}"
        for setting in SETTINGS
        if setting.feature is not None and any(setting.feature not in features for features in features_by_replica)
        if any(value != setting.neutral for value in list_values(given, setting.field))
    )

"""Converts the text in a spec to its one canonical form: `1m` to 60, `1Gi` to bytes, `leader` to `Leader`.

So the rest of the operator knows only canonical values, and another spelling of a value restarts no replica.
The CRD accepts only text that these parsers can read.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from sharedlogkv.inputs.addresses import add_scheme, parse_brokers, parse_origin
from sharedlogkv.inputs.typed import parse_seconds, parse_size, parse_word
from sharedlogkv_operator.core.errors import SpecInvalid

Parse = Callable[[str], object]


def _one_of(*words: str) -> Parse:
    return lambda text: parse_word(text, words)


def _parse_age(text: str) -> float | str:
    """Return seconds, but keep text such as `7m`. It may mean months, so the command deletes nothing and warns."""
    return text if re.fullmatch(r"[0-9.]+m", text) else parse_seconds(text)


_STORAGE_FORMS: Final[Mapping[str, Parse]] = {
    "endpoint": lambda text: add_scheme(text, "https"),
    "addressingStyle": _one_of("Auto", "Path", "VirtualHosted"),
    "serverSideEncryption.algorithm": _one_of("AES256", "aws:kms", "aws:kms:dsse"),
}

FORMS: Final[Mapping[str, Parse]] = {
    "kafka.bootstrapServers": lambda text: ",".join(map(str, parse_brokers(text))),
    "kafka.sasl.mechanism": _one_of("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"),
    "kafka.sasl.oauth.tokenUrl": lambda text: add_scheme(text, "https"),
    "topic.adoptionPolicy": _one_of("Never", "IfCompatible", "Always"),
    "topic.driftPolicy": _one_of("Enforce", "Warn"),
    "topic.reclaimPolicy": _one_of("Retain", "Delete"),
    "writeMode": _one_of("Leader", "Leaderless", "ReadOnly"),
    "leader.leaseSeconds": parse_seconds,
    "reads.defaultConsistency": _one_of("Eventual", "Bounded", "Linearizable", "Session"),
    "reads.maxLagSeconds": parse_seconds,
    "reads.shedAtLagSeconds": parse_seconds,
    "autoscaling.mode": _one_of("None", "BuiltIn", "External"),
    "autoscaling.targetLagSeconds": parse_seconds,
    "autoscaling.catchUpSeconds": parse_seconds,
    "autoscaling.maxBrokerEgressBytesPerSecond": parse_size,
    "autoscaling.maxMemory": parse_size,
    "autoscaling.behavior.scaleUp.stabilizationWindowSeconds": parse_seconds,
    "autoscaling.behavior.scaleDown.stabilizationWindowSeconds": parse_seconds,
    "autoscaling.behavior.scaleDown.periodSeconds": parse_seconds,
    "startFrom": _one_of("Peer", "Log"),
    "maxBytes": parse_size,
    "rollout.progressDeadlineSeconds": parse_seconds,
    "service.type": _one_of("ClusterIP", "NodePort", "LoadBalancer"),
    "service.trafficDistribution": _one_of("PreferClose", "None"),
    "service.externalTrafficPolicy": _one_of("Cluster", "Local"),
    "service.ipFamilyPolicy": _one_of("SingleStack", "PreferDualStack", "RequireDualStack"),
    "service.ipFamilies": _one_of("IPv4", "IPv6"),
    "access.mode": _one_of("Authenticated", "Open"),
    "access.limits.readBytesPerSecond": parse_size,
    "access.limits.writeBytesPerSecond": parse_size,
    "access.quotas.maxBytes": parse_size,
    "access.defaultQuotaBytes": parse_size,
    "access.users.limits.readBytesPerSecond": parse_size,
    "access.users.limits.writeBytesPerSecond": parse_size,
    "access.corsOrigins": parse_origin,
    "access.users.rules.actions": _one_of("read", "write", "admin", "monitor"),
    "tls.mode": _one_of("Enabled", "Disabled"),
    "tls.caOverlapSeconds": parse_seconds,
    "history.retentionSeconds": parse_seconds,
    "backup.timeoutSeconds": parse_seconds,
    "backup.retention.maxAgeSeconds": _parse_age,
    "backup.destination.url": lambda text: text.removesuffix("/") + "/",
    **{f"backup.destination.{path}": parse for path, parse in _STORAGE_FORMS.items()},
    **{f"bootstrap.backup.{path}": parse for path, parse in _STORAGE_FORMS.items()},
}
"""The parser of each field, by its path in the spec. A path through a list applies to each item."""


def normalize_spec(spec: object) -> object:
    """Return a copy of a raw spec with canonical values. Numbers and missing fields stay as they are.

    Raises:
        SpecInvalid: a text can't be read, so the installed CRD is of another version.
    """
    for path, parse in FORMS.items():
        try:
            spec = _convert(spec, path.split("."), parse)
        except ValueError as error:
            remedy = "change the value, or install the operator and the CRD of the release that knows it"
            raise SpecInvalid(f"spec.{path} {error}: {remedy}") from error
    return spec


def _convert(value: object, path: Sequence[str], parse: Parse) -> object:
    if isinstance(value, list):
        return [_convert(item, path, parse) for item in value]
    if not path:
        return parse(value) if isinstance(value, str) else value
    if isinstance(value, Mapping) and path[0] in value:
        return {**value, path[0]: _convert(value[path[0]], path[1:], parse)}
    return value

"""The fields of a spec that replicas of earlier releases ignore. Replicas list their `features` in /status."""

from collections.abc import Collection, Container

from sharedlogkv_operator.core.model.resource import Spec, StartSource


def list_unsupported_fields(spec: Spec, features_by_replica: Collection[Container[str]]) -> tuple[str, ...]:
    """Return the paths of the fields that are in use, and that one of the replicas ignores."""
    access = spec.access
    user_limits = {name for user in access.users for name, limit in (user.limits or {}).items() if limit}
    fields = (
        ("spec.startFrom", "startFrom", spec.start_from is StartSource.PEER),  # every release can start from the log
        ("spec.etcd.userManagement", "userManagement", spec.etcd.user_management),
        ("spec.etcd.maxTxnOps", "maxTxnOps", spec.etcd.max_txn_ops),
        ("spec.access.historyStarts", "historyStarts", access.history_starts),
        ("spec.access.quotas", "quotas", access.quotas),
        ("spec.access.defaultQuotaBytes", "quotas", access.default_quota_bytes),
        ("spec.access.limits.writeBytesPerSecond", "writeLimit", access.limits.get("writeBytesPerSecond")),
        ("spec.access.users[].limits.writeBytesPerSecond", "writeLimit", "writeBytesPerSecond" in user_limits),
        ("spec.access.limits.readBytesPerSecond", "readLimit", access.limits.get("readBytesPerSecond")),
        ("spec.access.users[].limits.readBytesPerSecond", "readLimit", "readBytesPerSecond" in user_limits),
    )
    return tuple(
        path
        for path, feature, is_used in fields
        if is_used and any(feature not in features for features in features_by_replica)
    )

"""The quotas as `/status` and the metrics show them."""

import heapq
from typing import Final

import msgspec

from sharedlogkv.api.status import QuotaStatus
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.tenants.quotas import Quota, Quotas

SHOWN_QUOTAS: Final = 100
SHOWN_BYTES: Final = 32 << 10
"""Limits of the list in `/status`. Operators refuse a document above 64 KiB."""


def describe_quotas(quotas: Quotas) -> tuple[QuotaStatus, ...]:
    """Return the `quotas` of `/status`, the fullest first."""
    shown = []
    size_bytes = 0
    for quota in heapq.nlargest(SHOWN_QUOTAS, quotas.all, key=lambda quota: quota.used_ratio):
        item = QuotaStatus(
            prefix=_to_text(quota.start),
            range_end=msgspec.UNSET if quota.end == prefix_end(quota.start) else _to_text(quota.end or b""),
            used_bytes=quota.used_bytes,
            max_bytes=quota.max_bytes,
            counting=quotas.is_counting(quota) or msgspec.UNSET,
        )
        size_bytes += len(msgspec.json.encode(item))
        if size_bytes > SHOWN_BYTES:
            break
        shown.append(item)
    return tuple(shown)


def label_of(quota: Quota) -> str:
    """Return the label `prefix` of a quota. A range that is no prefix has the form `start..end`."""
    if quota.end == prefix_end(quota.start):
        return _to_text(quota.start)
    return f"{_to_text(quota.start)}..{_to_text(quota.end or b'')}"


def _to_text(key: bytes) -> str:
    return key.decode("utf-8", "backslashreplace").replace("\x00", r"\x00")

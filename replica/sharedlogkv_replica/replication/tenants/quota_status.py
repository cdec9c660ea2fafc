"""The quotas as `/status` and the metrics show them."""

import heapq
from typing import Final

import orjson

from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.tenants.quotas import Quota, Quotas

SHOWN_QUOTAS: Final = 100
SHOWN_BYTES: Final = 32 << 10
"""Limits of the list in `/status`. Operators refuse a document above 64 KiB."""


def describe_quotas(quotas: Quotas) -> dict[str, object]:
    """Return the members of `/status` about quotas, the fullest first; nothing if there is no quota."""
    shown: list[dict[str, object]] = []
    size_bytes = 0
    for quota in heapq.nlargest(SHOWN_QUOTAS, quotas.all, key=lambda quota: quota.used_ratio):
        item = _describe(quota)
        if quotas.is_counting(quota):
            item["counting"] = True
        size_bytes += len(orjson.dumps(item))
        if size_bytes > SHOWN_BYTES:
            break
        shown.append(item)
    return {"quotas": shown, "quotaCount": len(quotas.all)} if quotas.all else {}


def label_of(quota: Quota) -> str:
    """Return the label `prefix` of a quota. A range that is no prefix has the form `start..end`."""
    if quota.end == prefix_end(quota.start):
        return _to_text(quota.start)
    return f"{_to_text(quota.start)}..{_to_text(quota.end or b'')}"


def _describe(quota: Quota) -> dict[str, object]:
    item: dict[str, object] = {"prefix": _to_text(quota.start)}
    if quota.end != prefix_end(quota.start):
        item["rangeEnd"] = _to_text(quota.end or b"")
    return item | {"usedBytes": quota.used_bytes, "maxBytes": quota.max_bytes}


def _to_text(key: bytes) -> str:
    return key.decode("utf-8", "backslashreplace").replace("\x00", r"\x00")

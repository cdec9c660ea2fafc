"""Checks that a full store fits into the memory limit of its replicas. Source: the replica's `plan_memory`."""

import re
from collections.abc import Sequence
from decimal import Decimal
from typing import Final, Literal

from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.pods import PodView
from sharedlogkv_operator.core.model.resource import Spec

MEBIBYTE: Final = 1 << 20
OVERHEAD_BYTES: Final = 120 * MEBIBYTE
"""The memory that a replica needs in addition to the size of the store."""

MIN_ADVISED_BYTES: Final = 256 * MEBIBYTE

_QUANTITY: Final = re.compile(r"(\+?[0-9.]+(?:[eE][-+]?[0-9]{1,2})?)([KMGTPE]i|[numkMGTPE]|)")
_FACTORS: Final = {
    **{suffix: Decimal(1000) ** power for power, suffix in enumerate(("n", "u", "m", "", *"kMGTPE"), start=-3)},
    **{f"{letter}i": Decimal(1024) ** power for power, letter in enumerate("KMGTPE", start=1)},
}


def describe_oversize(spec: Spec, pods: Sequence[PodView]) -> str | None:
    """Return a warning if the replicas would run out of memory before the store is full.

    Without a limit in the spec, the limit of the pods counts, because a LimitRange may have set it. Memory that
    can grow counts with its maximum if `maxBytes` is set, and otherwise with the limit that it has reached.
    """
    limit = get_object(spec.resources, "limits").get("memory") or next((pod.memory_limit for pod in pods), None)
    limit_bytes = parse_quantity(str(limit))
    if not limit_bytes:
        return None
    if spec.max_bytes and (most_bytes := spec.autoscaling.max_memory or 0) > limit_bytes:
        limit, limit_bytes = f"at most {format_quantity(most_bytes)}", most_bytes
    elif spec.autoscaling.max_memory:
        limit_bytes = max([limit_bytes, *(parse_quantity(pod.memory_limit or "") or 0 for pod in pods)])
        limit = format_quantity(limit_bytes)
    max_bytes = spec.max_bytes or limit_bytes // 2
    if max_bytes + OVERHEAD_BYTES <= limit_bytes:
        return None
    size = f"spec.maxBytes is {max_bytes}" if spec.max_bytes else "spec.maxBytes defaults to half of the memory"
    advised_mebibytes = -(-max(2 * max_bytes, MIN_ADVISED_BYTES) // MEBIBYTE)
    return (
        f"{size}, and a replica needs {OVERHEAD_BYTES // MEBIBYTE}Mi more, but the memory limit is {limit}. So the "
        f"replicas run out of memory before the store is full; give them {advised_mebibytes}Mi, or lower maxBytes"
    )


def read_memory(spec: Spec, section: Literal["requests", "limits"]) -> int | None:
    """Return the memory in `spec.resources` in bytes, or None if it is not set."""
    return parse_quantity(str(get_object(spec.resources, section).get("memory")))


def format_quantity(amount_bytes: int) -> str:
    """Return an exact quantity of Kubernetes, such as `512Mi`."""
    suffix = next(suffix for suffix in ("Gi", "G", "Mi", "M", "") if amount_bytes % int(_FACTORS[suffix]) == 0)
    return f"{amount_bytes // int(_FACTORS[suffix])}{suffix}"


def parse_quantity(text: str) -> int | None:
    """Return the whole number that a quantity of Kubernetes stands for, or None if the text is no quantity."""
    found = _QUANTITY.fullmatch(text)
    return None if found is None else int(Decimal(found[1]) * _FACTORS[found[2]])

"""The paths of the etcd port that tell its version and its health. They need no credentials."""

from collections.abc import Callable
from typing import Final
from urllib.parse import parse_qs

import orjson

from sharedlogkv_replica.etcd_api.cluster import ETCD_VERSION
from sharedlogkv_replica.etcd_api.gateway.errors import JSON_HEADERS
from sharedlogkv_replica.http_server.messages import NO_STORE, Response

_TEXT_HEADERS: Final = b"Content-Type: text/plain; charset=utf-8\r\n" + NO_STORE
_CHECKS: Final = {
    "livez": ("serializable_read",),
    "readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
"""etcd's names of the checks. Only `_FAILING_CHECK` can fail: a replica that answers is alive, and is no learner."""
_FAILING_CHECK: Final = "linearizable_read"

PROBE_PATHS: Final = frozenset(
    [b"/version", b"/health"]
    + [f"/{group}".encode() for group in _CHECKS]
    + [f"/{group}/{check}".encode() for group, checks in _CHECKS.items() for check in checks]
)


def answer_probe(path: bytes, query: bytes, find_health_problem: Callable[[], str]) -> Response:
    """Return the response for one of `PROBE_PATHS`."""
    if path == b"/version":
        versions = dict.fromkeys(("etcdserver", "etcdcluster", "storage"), ETCD_VERSION)
        return Response(200, JSON_HEADERS, orjson.dumps(versions))
    problem = find_health_problem()
    if path == b"/health":
        health = {"health": "false" if problem else "true", "reason": problem}
        return Response(503 if problem else 200, JSON_HEADERS, orjson.dumps(health))
    group, _, only = path[1:].decode().partition("/")
    options = parse_qs(query.decode("latin-1"), keep_blank_values=True)
    checks = [check for check in _CHECKS[group] if only in ("", check) and check not in options.get("exclude", ())]
    has_failed = bool(problem) and _FAILING_CHECK in checks
    lines = [
        f"[-]{check} failed: {problem}" if has_failed and check == _FAILING_CHECK else f"[+]{check} ok"
        for check in checks
    ]
    if not has_failed:
        lines = [*lines, "ok"] if "verbose" in options else ["ok"]
    return Response(503 if has_failed else 200, _TEXT_HEADERS, "\n".join([*lines, ""]).encode())

"""The requests with which `slkv` checks and writes a plan. The public client lacks them."""

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Self

from sharedlogkv.client.errors import LeaseNotFound, Refused, Unsupported
from sharedlogkv.client.keepalives import lease_path
from sharedlogkv.client.messages import Query, Request, percent_encode
from sharedlogkv.client.model import Item, Json
from sharedlogkv.client.store import Store
from sharedlogkv.client.transactions import Compare, Operation, build_transaction


async def ask_rights(store: Store) -> Json | None:
    """Return the answer of `GET /v1/whoami`; None if the replica is too old to tell."""
    try:
        return (await store.transport.call(Request("GET", "/v1/whoami", answer_has_token=False))).json()
    except Refused as error:
        if error.code != "no-such-path":
            raise
        return None


async def ask_lease(store: Store, lease: str) -> Json | None:
    """Return the answer of `GET /v1/leases/ID` without its keys; None if the user can't use this lease."""
    try:
        return {**(await store.transport.call(Request("GET", lease_path(lease)))).json(), "keys": []}
    except (LeaseNotFound, Unsupported):
        return None


async def call_lock(
    store: Store, method: str, lock_id: str, query: Query | None = None, *, timeout_seconds: float | None = None
) -> Json:
    """Return the answer to a request about the lock of a plan."""
    request = Request(method, f"/v1/plan-locks/{lock_id}", query or {})
    return (await store.transport.call(request, timeout_seconds)).json()


class PreparedWrite:
    """A write that the store carries out once, however often it is sent. So a repetition tells its outcome."""

    def __init__(self, request: Request) -> None:
        self._request = request.with_idempotency_key()

    @classmethod
    def of_transaction(cls, conditions: Sequence[Compare], operations: Sequence[Operation]) -> Self:
        """Return a transaction."""
        body = json.dumps(build_transaction(conditions, operations, None), ensure_ascii=False, separators=(",", ":"))
        return cls(Request("POST", "/v1/txn", {}, {"Content-Type": "application/json"}, body.encode()))

    @classmethod
    def of_item(cls, before: Item | None, after: Item, ttl_seconds: int | None) -> Self:
        """Return a plain put. The JSON of a transaction has no room for the largest values of etcd's API."""
        condition = {"If-None-Match": "*"} if before is None else {"If-Match": f'"{before.version}"'}
        query, headers = {"lease": after.lease, "ttl": ttl_seconds}, {**condition, "SLKV-Value-Limit": "etcd"}
        return cls(Request("PUT", f"/v1/kv/{percent_encode(after.key)}", query, headers, after.value))

    def require_lock(self, lock_id: str) -> None:
        """Let the write fail with `ConditionFailed` unless a plan's lock is still held."""
        self._request = replace(self._request, headers={**self._request.headers, "SLKV-Plan-Lock": lock_id})

    async def send(self, store: Store) -> int:
        """Return the write's revision. Raises the errors of the client."""
        answer = await store.transport.call(self._request)
        return answer.version if self._request.method == "PUT" else int(answer.json()["revision"])

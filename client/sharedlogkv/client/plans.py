"""The requests with which `slkv` checks and writes a plan, beyond those of the public client."""

from sharedlogkv.client.errors import LeaseNotFound, Refused, Unsupported
from sharedlogkv.client.keepalives import lease_path
from sharedlogkv.client.messages import Request, percent_encode
from sharedlogkv.client.model import Item, Json
from sharedlogkv.client.store import Store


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


async def replace_item(store: Store, before: Item | None, after: Item, ttl_seconds: int | None) -> int:
    """Write without a transaction, whose JSON has no room for the largest values of etcd's API. Return the version."""
    condition = {"If-None-Match": "*"} if before is None else {"If-Match": f'"{before.version}"'}
    query, headers = {"lease": after.lease, "ttl": ttl_seconds}, {**condition, "SLKV-Value-Limit": "etcd"}
    request = Request("PUT", f"/v1/kv/{percent_encode(after.key)}", query, headers, after.value)
    return (await store.transport.call(request.with_idempotency_key())).version

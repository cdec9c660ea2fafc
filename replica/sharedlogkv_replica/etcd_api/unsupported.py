"""The methods of etcd that make no sense for this store. Each one answers `UNIMPLEMENTED`, and names the remedy."""

import functools
from typing import Final

from sharedlogkv_replica.grpc_server.call import Method, RpcCall, unary
from sharedlogkv_replica.grpc_server.status import UNIMPLEMENTED

_REMEDIES: Final = (
    ("Cluster", "MemberAdd MemberRemove MemberUpdate MemberPromote", "it is one member; scale it with spec.replicas"),
    ("Maintenance", "MoveLeader", "it is one member; POST /leader/transfer moves the leadership between its replicas"),
    ("Maintenance", "Snapshot", "it has no database file; use `slkv backup`"),
    ("Maintenance", "Downgrade", "roll its replicas back to the earlier image"),
)


def list_unsupported_methods() -> list[Method]:
    """Return the rows for the method table."""
    return [
        unary(f"/etcdserverpb.{service}/{name}", functools.partial(_refuse, f"this store has no {name}: {remedy}"))
        for service, names, remedy in _REMEDIES
        for name in names.split()
    ]


def _refuse(text: str, call: RpcCall, _: bytes) -> None:
    call.finish(UNIMPLEMENTED, text)

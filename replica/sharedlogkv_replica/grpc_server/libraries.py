"""Tells from a request what its client's library is known to survive. tests/etcd/clients/test_moves.py shows it."""

from typing import Final

USER_AGENT_FIELD: Final = b"user-agent"
GO_CLIENT_FIELD: Final = b"client-api-version"
"""Only etcd's Go client sends this field. If a replica stops, it resumes its watches and keepalives at another one."""

_GRPC_LIBRARIES: Final = (b"grpc-go/", b"grpc-c/", b"grpc-java-", b"grpc-node-js/")


def survives_goaway(user_agent: bytes) -> bool:
    """Return True for gRPC's own libraries. Others may fail their open calls, as those on Python's h2 do."""
    return any(name in user_agent for name in _GRPC_LIBRARIES)

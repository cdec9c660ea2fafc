"""The `/status` of a replica in the test's own process."""

from typing import Any

import msgspec

from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.status import build_status


def describe_replica(replica: Replica) -> dict[str, Any]:
    """Return the document as a client gets it."""
    return msgspec.json.decode(msgspec.json.encode(build_status(replica)))

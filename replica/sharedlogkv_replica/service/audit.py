"""Audit log: one line for each refused request and each admin command, without values and credentials.

The lines about refusals have a rate limit for each reason. So clients without credentials can neither fill a disk nor
suppress the lines about users.

Fields:
    user, client, method, endpoint: In each line. `client` is the IP address. For etcd's API, `endpoint` is the gRPC
        method.
    query: In an `admin command`, which is logged before it runs. Backups, `Compact`, `RaiseRevision` and changes of
        users count as admin commands.
    reason, detail, key: In a `request refused`. `key` is empty unless the user is known.
    dropped_lines: The refusals that have no line since the last one. Each reason gets at most 10 lines a second.
"""

import logging
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket
from sharedlogkv_replica.errors import AccessDenied, DenialReason, printable
from sharedlogkv_replica.service.call import Call

logger = logging.getLogger("audit")
logger.setLevel(logging.INFO)  # `--log-level` does not turn it off

LINES_PER_SECOND: Final = 10


class AuditLog:
    """Audit log of all ports.

    Attributes:
        refusals: number of refused requests, by reason.
        dropped_lines: number of refusals that have no line.
    """

    def __init__(self) -> None:
        self.refusals = dict.fromkeys(DenialReason, 0)
        self.dropped_lines = 0
        self._buckets = {reason: LeakyBucket(LINES_PER_SECOND) for reason in DenialReason}
        self._dropped_since_line = dict.fromkeys(DenialReason, 0)

    def record_refusal(self, call: Call, denial: AccessDenied, *, key: bytes) -> None:
        """Count a refusal, and log it unless there are too many. The key is logged only for a known user."""
        reason = denial.reason
        self.refusals[reason] += 1
        if not self._buckets[reason].take(clock.monotonic()):
            self.dropped_lines += 1
            self._dropped_since_line[reason] += 1
            return
        fields = _describe(call, user=denial.user) | {
            "key": printable(key, 256) if denial.user else "",
            "reason": reason.value,
            "detail": str(denial),
            "dropped_lines": self._dropped_since_line[reason],
        }
        self._dropped_since_line[reason] = 0
        logger.info("request refused", extra=fields)

    def record_command(self, call: Call, *, query: bytes) -> None:
        """Log an admin command before it runs. `query` must have only parameters that the command knows."""
        fields = _describe(call, user=call.require_caller().name)
        logger.info("admin command", extra=fields | {"query": printable(query, 256)})


def _describe(call: Call, *, user: str) -> dict[str, str | int]:
    return {"user": user, "client": call.client_address, "method": printable(call.method), "endpoint": call.endpoint}

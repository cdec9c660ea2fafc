"""Slows down a stream whose requests exceed the rate limit of its caller.

A refusal would not help. After a new connection, clients send all their watches and keepalives at once. They never
repeat a refused watch, and they repeat all keepalives if the stream ends.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.errors import AccessDenied, DenialReason
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.service.guard import Guard

_PAUSE_SECONDS: Final = 0.25


def admit_or_postpone(guard: Guard, call: RpcCall, retry: Callable[[], None]) -> bool:
    """Return True if the stream's next request may run now. Otherwise pause the input, and call `retry` later.

    Raises:
        AccessDenied: the request is refused for another reason than the rate.
    """

    def resume() -> None:
        call.resume_input()
        retry()

    try:
        guard.admit_message(call)
    except AccessDenied as denial:
        if denial.reason is not DenialReason.REQUEST_LIMIT:
            raise
        call.pause_input()
        asyncio.get_running_loop().call_later(_PAUSE_SECONDS, call.run, resume)
        return False
    return True

"""A call: one request of any protocol, as access control sees it."""

import math
from collections.abc import Callable

from sharedlogkv_replica.core.access.authorization import Caller
from sharedlogkv_replica.service.session import Session


class Call:
    """Base class of each protocol's request. It is compiled, so its subclasses must be compiled too (setup.py).

    Attributes:
        method: the protocol's name of the operation, for the audit log.
        endpoint: the path or service that was called, without keys, for the audit log; empty until it is known.
        authorization: the client's token, in the form of HTTP's `Authorization`; None if there is none.
        session: the client's connection; None until the header of the request is complete.
        caller: the sender; None until it is admitted.
        deadline: time at which the client gives up, in monotonic seconds; infinite if it has named none.
        is_counted: whether the call was counted towards its caller's rate.
        may_wait: set by the protocol during a step that it can repeat. Then the guard may raise `Undecided`.
        has_waited_in_vain: True if the map has not caught up for this call, so that no refusal is final.
        check: the protocol's checks of the call's head, for `Guard.admit_again`. It sets `caller`, or logs and raises
            `AccessDenied`. None if the protocol checks only the credentials.
    """

    __slots__ = (
        "authorization",
        "caller",
        "check",
        "deadline",
        "endpoint",
        "has_waited_in_vain",
        "is_counted",
        "may_wait",
        "method",
        "session",
    )

    def __init__(self, method: bytes = b"") -> None:
        self.method = method
        self.endpoint = ""
        self.authorization: bytes | None = None
        self.session: Session | None = None
        self.caller: Caller | None = None
        self.deadline = math.inf
        self.is_counted = self.may_wait = self.has_waited_in_vain = False
        self.check: Callable[[Call], None] | None = None

    @property
    def client_address(self) -> str:
        """The IP address of the client; empty if it is not known."""
        address = None if self.session is None else self.session.transport.get_extra_info("peername")
        return str(address[0]) if address else ""

    def require_caller(self) -> Caller:
        """Return the caller of a call that needs credentials."""
        assert self.caller is not None, "the call was admitted"
        return self.caller

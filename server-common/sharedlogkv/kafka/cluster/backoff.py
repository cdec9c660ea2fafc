"""One growing, random pause for each address that fails (KIP-144). All links of a client share it.

A pause is as long as the address has failed so far, so it doubles. Its limit keeps all failing addresses together at
`ATTEMPTS_PER_SECOND`. A request does not wait for a pause: it gets the last error at once, and can try another broker.
"""

import asyncio
import random
from dataclasses import dataclass
from typing import Final

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.handshake import is_rejection
from sharedlogkv.network.steps import StepFailed

ATTEMPTS_PER_SECOND: Final = 4.5
RESTART_SECONDS: Final = 9.0
RESTART_ATTEMPTS_PER_SECOND: Final = 12.0
"""The rate is higher for the time of a broker's restart, so that its return is noticed at once."""

FREE_FAILURES: Final = 2
"""These get no pause, because the next attempt begins with another IP address of the name."""

REFUSAL_SECONDS: Final = 1.0
"""The shortest time between two logins at a broker that keeps refusing the login, or the requests after it."""

MEMORY_SECONDS: Final = 5.0
"""An outage is forgotten this long after its last pause."""


@dataclass(slots=True)
class _Outage:
    began: float
    failures: int = 0
    paused_until: float = 0.0
    error: ConnectionError | None = None  # None if the address may work again


class Backoff:
    """The pauses of one client. Times are by the event loop's clock."""

    def __init__(self) -> None:
        self._outages: dict[Address, _Outage] = {}

    def admit(self, address: Address) -> None:
        """Note an attempt to connect. During a pause, raise the address's last error instead."""
        if (outage := self._outages.get(address)) and outage.error:
            if asyncio.get_running_loop().time() < outage.paused_until:
                raise outage.error.with_traceback(None)
            self._pause(outage)  # Other links get the last error for one more pause.

    def note_failure(self, address: Address, error: ConnectionError) -> None:
        """Begin the next pause."""
        now = asyncio.get_running_loop().time()
        self._outages = {key: each for key, each in self._outages.items() if now < each.paused_until + MEMORY_SECONDS}
        outage = self._outages.setdefault(address, _Outage(now))
        outage.failures += 1
        outage.error = error
        self._pause(outage)

    def resume(self, address: Address) -> None:
        """End the pause. If the address was unreachable, end all pauses, because brokers often return together."""
        if outage := self._outages.get(address):
            for each in self._outages.values() if isinstance(outage.error, StepFailed) else [outage]:
                each.error = None

    def _pause(self, outage: _Outage) -> None:
        now = asyncio.get_running_loop().time()
        rate = RESTART_ATTEMPTS_PER_SECOND if now < outage.began + RESTART_SECONDS else ATTEMPTS_PER_SECOND
        seconds = min(now - outage.began, len(self._outages) / rate) if outage.failures > FREE_FAILURES else 0.0
        if is_rejection(outage.error):
            seconds = max(seconds, REFUSAL_SECONDS)
        outage.paused_until = now + seconds * random.uniform(1.0, 1.25)

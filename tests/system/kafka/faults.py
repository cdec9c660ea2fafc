"""Faults of the testbed's brokers."""

from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

Break: TypeAlias = Callable[..., Awaitable[None]]
"""Runs `testbed fault` with these arguments."""

BROKER_FAULTS: Final = [
    ("broker-kill {0}", "broker-start {0}"),
    ("broker-pause {0}", "broker-resume {0}"),
    ("broker-partition {0}", "heal kafka{0}"),
]
"""Pairs of a fault and its repair. `{0}` is the broker's number."""

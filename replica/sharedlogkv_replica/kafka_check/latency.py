"""Measures how long an append takes, and names the settings that a store needs at this latency.

| setting | what it must outlast | length in appends |
|---|---|---|
| timeout of a read | the batch in flight, and the next one | 4 |
| the leader's long lease | the batch that has renewed it, and the next one | 4 |
| timeout of a write | the batch in flight, a failover, and the write's own batch | 10 |
| TTL of a client's lease | a keepalive that misses a batch, and the next one | 6 |

The factors leave room for jitter. `tests/simulation/scenarios/test_slow_broker.py` runs stores with these settings.
"""

import asyncio
import math
import statistics
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.config import SETTINGS, parse_config
from sharedlogkv_replica.core.lease.leases import MIN_TTL_SECONDS
from sharedlogkv_replica.core.records import BARRIER
from sharedlogkv_replica.kafka_check.results import Outcome, Result
from sharedlogkv_replica.log.base import SharedLog

NAME: Final = "latency"

APPENDS: Final = 10
MIN_APPENDS: Final = 3
STALL_FACTOR: Final = 3
"""An append counts as at most this many times the median. A longer one was a stall, which no setting should cover."""

DEFAULTS_FIT_SECONDS: Final = 0.4
"""Longest append with which a store needs no other settings."""

_APPENDS_BY_SETTING: Final = {"read_timeout_seconds": 4, "write_timeout_seconds": 10, "lease_seconds": 4}
_APPENDS_IN_TTL: Final = 6
_SETTINGS: Final = {setting.field: setting for setting in SETTINGS}


def choose_settings(append_seconds: float) -> dict[str, int]:
    """Return the fields of `Config` that a store must change if appends take up to this long."""
    if append_seconds <= DEFAULTS_FIT_SECONDS:
        return {}
    defaults = parse_config(["--log=memory:"], {})
    return {
        name: math.ceil(appends * append_seconds)
        for name, appends in _APPENDS_BY_SETTING.items()
        if appends * append_seconds > getattr(defaults, name)
    }


def choose_ttl_seconds(append_seconds: float) -> int:
    """Return the shortest TTL of a lease that a client can keep alive if appends take up to this long."""
    return max(MIN_TTL_SECONDS, math.ceil(_APPENDS_IN_TTL * append_seconds))


async def check_latency(log: SharedLog, *, timeout_seconds: float) -> Result:
    """Time several appends, and judge them. An earlier append must have opened the connection.

    Raises:
        ReplicaError: an append has failed.
    """
    loop, durations = asyncio.get_running_loop(), list[float]()
    while len(durations) < MIN_APPENDS or (len(durations) < APPENDS and sum(durations) < timeout_seconds / 2):
        began = loop.time()
        await log.append([BARRIER], timeout_seconds=timeout_seconds)
        durations.append(loop.time() - began)
    return judge_latency(durations)


def judge_latency(durations_seconds: Sequence[float]) -> Result:
    """Return the latency of these appends, with the settings and the TTL that it needs."""
    median, longest = statistics.median(durations_seconds), max(durations_seconds)
    append_seconds = min(longest, STALL_FACTOR * median)
    text = (
        f"an append takes {format_ms(median)} (the longest of {len(durations_seconds)}: {format_ms(longest)}); "
        "a write or a linearizable read waits for one or two"
    )
    if (ttl_seconds := choose_ttl_seconds(append_seconds)) > MIN_TTL_SECONDS:
        text += f"; give leases a TTL of at least {ttl_seconds} s"
    if settings := choose_settings(append_seconds):
        variables = " ".join(f"{_SETTINGS[name].variable}={seconds}" for name, seconds in settings.items())
        text += f"; requests would time out without these settings: {variables}"
        return Result(NAME, Outcome.WARNING, text, fields=_build_spec(settings))
    return Result(NAME, Outcome.OK, f"{text}; the default timeouts fit")


def _build_spec(settings: dict[str, int]) -> dict[str, object]:
    timeouts = {name: seconds for name, seconds in settings.items() if name != "lease_seconds"}
    variables = [{"name": _SETTINGS[name].variable, "value": str(seconds)} for name, seconds in timeouts.items()]
    spec: dict[str, object] = {"podTemplate": {"env": variables}}
    if "lease_seconds" in settings:
        spec["leader"] = {"leaseSeconds": settings["lease_seconds"]}
    return spec


def format_ms(seconds: float) -> str:
    """Return a duration in milliseconds, with its unit."""
    return f"{seconds * 1000:.{1 if seconds < 0.01 else 0}f} ms"

"""Builds replicas as the program does, on the log and the meter of a test."""

import dataclasses
from typing import Any

from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.core.health.memory_budget import plan_memory
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.resources.meter import Meter
from tests.support.replica.accounts import build_quick_hasher
from tests.support.replica.meter import FixedMeter

_FLAGS = "--log=memory: --name=test-0 --host=127.0.0.1 --http-port=0 --admin-port=0 --drain-seconds=0"
_CONFIG = parse_config(_FLAGS.split(), {})


def build_app(
    log: SharedLog,
    *,
    meter: Meter | None = None,
    limits: Limits | None = None,
    transfer_bytes: int | None = None,
    jitter: float = 0.0,
    **settings: Any,
) -> App:
    """Return a replica that would listen on free ports of loopback. `settings` are fields of `Config`."""
    config = dataclasses.replace(_CONFIG, **settings)
    meter, plan = meter or FixedMeter(), None
    if transfer_bytes is not None:
        plan = plan_memory(meter.read_limit_bytes(), store_bytes=config.max_bytes, history_bytes=config.history_bytes)
        plan = dataclasses.replace(plan, transfer_bytes=transfer_bytes)
    return App(config, log=log, meter=meter, plan=plan, limits=limits, jitter=jitter, hasher=build_quick_hasher())


def build_replica(log: SharedLog, **settings: Any) -> Replica:
    """Return the replica of `build_app`, for a test that runs it without its servers."""
    return build_app(log, **settings).replica


def build_follower(log: SharedLog, **settings: Any) -> Follower:
    """Return the follower of `build_app`, for a test that runs it alone."""
    return build_replica(log, **settings).follower

"""Creates a topic with as many of our settings as Kafka accepts. The operator and `check-kafka` both do it this way.

Managed services refuse settings with various errors, and often do not name the setting. So there are two steps:

1. `create_topic` leaves out one more setting after each refusal, the least important first.
2. `complete_topic` sets each missing setting alone, and tries its other choices. This also restores the settings that
   the first step has left out without need.

Neither step judges the result. The caller does that by the settings that Kafka reports afterwards.

An operator that dies between the steps later judges the topic as any existing one. It refuses the topic if a needed
setting is missing, and does not add the helpful ones.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Final

from sharedlogkv.kafka.topic_settings import (
    CLEANUP_POLICY,
    MIN_ISR,
    SETTINGS,
    UNCLEAN_ELECTION,
    ReportedConfig,
    SettingsRefused,
    is_equal,
    merge_declared,
)

REFUSAL_CODES: Final = frozenset({38, 40, 42, 44})
"""INVALID_REPLICATION_FACTOR, INVALID_CONFIG, INVALID_REQUEST and POLICY_VIOLATION (the Kafka protocol guide)."""

USUAL_REPLICATION_FACTOR: Final = 3
"""Some services accept no other value."""

SPREAD_SECONDS: Final = 5.0
"""Time in which all brokers learn of a changed setting."""

POLL_SECONDS: Final = 0.1

_REPLICATION_FACTOR: Final = re.compile(r"replication[ ._]?factor", re.IGNORECASE)

Create = Callable[[int, Mapping[str, str]], Awaitable[object]]
"""Creates the topic with a replication factor and settings."""

Alter = Callable[[Mapping[str, str]], Awaitable[object]]
Describe = Callable[[], Awaitable[ReportedConfig]]


@dataclass(frozen=True, slots=True)
class Creation:
    """The request that Kafka has accepted, and its answers to the requests before."""

    replication_factor: int
    config: Mapping[str, str]
    refusals: tuple[str, ...]


def select_topic_defaults(broker_config: ReportedConfig) -> dict[str, str]:
    """Return the defaults of topic settings that the settings of a broker reveal."""
    defaults = {name: broker_config.get(each.broker_setting or "") for name, each in SETTINGS.items()}
    return {name: value for name, value in defaults.items() if value}


async def create_topic(
    create: Create,
    replication_factor: int,
    config: Mapping[str, str],
    *,
    defaults: Mapping[str, str],
    chosen: Collection[str] = (),
) -> Creation:
    """Create a topic. It never gets fewer copies than asked for, and never lacks `cleanup.policy`.

    Args:
        create: sends one request.
        replication_factor: the least number of copies.
        config: the wanted settings.
        defaults: the result of `select_topic_defaults`. A setting that equals its default is not sent, because services
            refuse some settings even then. Unclean elections count as off, which `complete_topic` checks.
        chosen: the names of the settings that the user has asked for. A refusal never removes them.

    Raises:
        SettingsRefused: Kafka refuses even the least request. Other errors of `create` pass through.
    """
    defaults = {UNCLEAN_ELECTION: "false", **defaults, CLEANUP_POLICY: ""}
    config = {name: value for name, value in config.items() if not is_equal(defaults.get(name), value)}
    refusals: list[SettingsRefused] = []
    causes: list[SettingsRefused] = []
    for factor in sorted({replication_factor, max(replication_factor, USUAL_REPLICATION_FACTOR)}):
        sent: dict[str, str] | None = config
        while sent is not None:
            try:
                await create(factor, sent)
            except SettingsRefused as refusal:
                refusals.append(refusal)
                sent = _leave_out_one(sent, str(refusal), chosen)
            else:
                return Creation(factor, sent, tuple(dict.fromkeys(map(str, refusals))))
        causes.append(refusals[-1])
    # If the usual factor has cured the first cause, the second one is the obstacle.
    raise next((cause for cause in causes if not _REPLICATION_FACTOR.search(str(cause))), causes[0])


def _leave_out_one(sent: Mapping[str, str], refusal: str, chosen: Collection[str]) -> dict[str, str] | None:
    """Return the settings for the next request; None if leaving out a setting can't help."""
    optional = [name for name in SETTINGS if name in sent and name != CLEANUP_POLICY and name not in chosen]
    named = [name for name in sent if re.search(rf"(?<![\w.]){re.escape(name)}(?!\.?\w)", refusal)]
    suspects = [name for name in optional if name in named]
    has_other_cause = any(name in chosen for name in named) or _REPLICATION_FACTOR.search(refusal)
    if not optional or (has_other_cause and not suspects):
        return None
    # A message with several names may list the allowed settings, or repeat the request.
    left_out = suspects[0] if len(suspects) == 1 else optional[-1]
    return {name: value for name, value in sent.items() if name != left_out}


async def complete_topic(
    alter: Alter,
    describe: Describe,
    config: Mapping[str, str],
    *,
    reported: ReportedConfig,
    replication_factor: int,
    sent: Collection[str],
    chosen: Collection[str] = (),
    refusals: tuple[type[Exception], ...],
) -> dict[str, str]:
    """Give a new topic the settings that it lacks, as far as Kafka allows. Return Kafka's refusals by setting.

    Args:
        alter: sends one change.
        describe: returns the topic's settings.
        config: the wanted settings.
        reported: the topic's settings now.
        replication_factor: the copies that the topic has got. Older brokers take no write if more must be in sync.
        sent: the names of the settings in the accepted creation. If Kafka hides one of them, a change would not show.
        chosen: the names of the settings that the user has asked for. They are left to the caller.
        refusals: the errors of `alter` that mean a refusal. Other errors pass through.
    """
    actual = merge_declared(reported, {}).values
    accepted: dict[str, str] = {}
    refused: dict[str, str] = {}
    for name, setting in SETTINGS.items():
        if name in chosen or (name in sent and name not in actual):
            continue
        for value in (str(min(int(config[name]), replication_factor)),) if name == MIN_ISR else setting.choices:
            if setting.meets(actual.get(name), value):
                break
            try:
                await alter({name: value})
            except refusals as refusal:
                refused.setdefault(name, str(refusal))
            else:
                accepted[name] = value
                break
    await find_ignored(describe, accepted)
    return refused


async def find_ignored(describe: Describe, changes: Mapping[str, str]) -> dict[str, str]:
    """Wait until Kafka reports the changes that it has accepted. Return those that it does not report in time."""
    loop = asyncio.get_running_loop()
    deadline, pending = loop.time() + SPREAD_SECONDS, dict(changes)
    while pending:
        is_last_look = loop.time() >= deadline
        actual = await describe()
        pending = {name: value for name, value in pending.items() if not is_equal(actual.get(name), value)}
        if is_last_look or not pending:
            break
        await asyncio.sleep(POLL_SECONDS)
    return pending

"""Plans the requests of the clients. The same seed gives the same requests.

Their timing, and so their outcomes, may differ between two runs. This module has no IO and reads no clock.
"""

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.history import ConditionKind, Kind, Level

KEYS_AT_A_TIME: Final = 4
"""Number of keys that all clients use at the same time. It is small, so that their requests conflict."""

_CONDITIONAL: Final = 0.45  # of the writes
_IDEMPOTENT: Final = 0.4
_LEVELS: Final[Mapping[Level, float]] = {"linearizable": 5, "eventual": 4, "bounded": 1}
_WITH_TOKEN: Final = 0.75  # of the eventual reads
_MAX_LAG_MS: Final = (20, 200, 2000)


TokenSource: TypeAlias = Literal["own", "shared"]
"""The newest token that the client itself got, or the newest one that any client got."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Abilities:
    """Requests that replicas support in a write mode.

    Attributes:
        conditions: conditional writes, and writes with an `Idempotency-Key`.
        linearizable: linearizable reads.
    """

    conditions: bool
    linearizable: bool


ABILITIES: Final[Mapping[WriteMode, Abilities]] = {
    WriteMode.LEADER: Abilities(conditions=True, linearizable=True),
    WriteMode.LEADERLESS: Abilities(conditions=False, linearizable=True),
    WriteMode.READ_ONLY: Abilities(conditions=False, linearizable=False),
}


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedRequest:
    """A request that a client will send.

    Attributes:
        kind: kind of the request.
        key: number of one of the present keys, from 0 on.
        replica: random number that selects the replica.
        condition: condition of a write; `version` means the last version that this client has seen.
        idempotent: True if the write has an `Idempotency-Key`, and is repeated after an unknown outcome.
        level: consistency level of a read.
        token: source of the read's token; None if the read has no token.
        max_lag_ms: maximum lag of a bounded read.
        pause_seconds: pause before the request.
    """

    kind: Kind
    key: int
    replica: int
    condition: ConditionKind | None = None
    idempotent: bool = False
    level: Level | None = None
    token: TokenSource | None = None
    max_lag_ms: int | None = None
    pause_seconds: float = 0.0


def plan_requests(seed: int, process: int, abilities: Abilities) -> Iterator[PlannedRequest]:
    """Yield the requests of one client, without end."""
    chance = random.Random(f"{seed}/{process}")
    levels = {level: weight for level, weight in _LEVELS.items() if abilities.linearizable or level != "linearizable"}
    kinds: dict[Kind, float] = {"put": 5, "delete": 1, "get": 6}
    while True:
        kind = chance.choices(list(kinds), weights=list(kinds.values()))[0]
        key, replica = chance.randrange(KEYS_AT_A_TIME), chance.randrange(1 << 16)
        pause_seconds = chance.expovariate(1 / 0.03)
        if kind == "get":
            level = chance.choices(list(levels), weights=list(levels.values()))[0]
            lag = chance.choice(_MAX_LAG_MS) if level == "bounded" else None
            token: TokenSource | None = None
            if level == "eventual" and chance.random() < _WITH_TOKEN:
                token = "shared" if replica % 4 == 0 else "own"
            yield PlannedRequest(
                kind=kind,
                key=key,
                replica=replica,
                level=level,
                token=token,
                max_lag_ms=lag,
                pause_seconds=pause_seconds,
            )
            continue
        condition: ConditionKind | None = None
        if abilities.conditions and chance.random() < _CONDITIONAL:
            condition = "version" if kind == "delete" or chance.random() < 0.6 else "absent"
        yield PlannedRequest(
            kind=kind,
            key=key,
            replica=replica,
            condition=condition,
            idempotent=abilities.conditions and chance.random() < _IDEMPOTENT,
            pause_seconds=pause_seconds,
        )

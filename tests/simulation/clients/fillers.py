"""Clients that keep quotas full, and the checks of the quotas against the log.

The log never has more than a quota below its prefix. A write is refused only if it would exceed a quota, and a deletion
never.
"""

import asyncio
import itertools
import random
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any, Final, NamedTuple

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.history import now_ns
from tests.chaos.lost_writes.apis import Unavailable
from tests.chaos.robustness.topic import TopicHistory
from tests.simulation.clients.grpc import GrpcConnections
from tests.simulation.clients.tenants import TenantContext
from tests.support.replica.access import token_of

_KEY_OVERHEAD_BYTES: Final = 300  # docs/limits.md
_KEYS: Final = 12
_MAX_VALUE_BYTES: Final = 800
_FULL: Final = "etcdserver: mvcc: database space exceeded"


class Refusal(NamedTuple):
    """A transaction that was refused as above a quota. `values` has None for a deletion, and the times are in ns."""

    values: Mapping[str, str | None]
    sent_at: int
    answered_at: int


class Filler:
    """Sends small transactions of puts and deletions below `prefixes`, as the user `filler`.

    Attributes:
        refusals: its refused transactions.
    """

    def __init__(self, context: TenantContext, chance: random.Random, prefixes: list[str]) -> None:
        self.refusals: list[Refusal] = []
        self._context = context
        self._chance = chance
        self._keys = [f"{prefix}{number}" for prefix in prefixes for number in range(_KEYS)]

    async def run(self) -> None:
        """Write until the run stops."""
        with closing(GrpcConnections(token_of("filler"))) as connections:
            while not self._context.stop.is_set():
                # All fillers wake at the same moments, so that their writes meet in one batch.
                await asyncio.sleep(0.25 - asyncio.get_running_loop().time() % 0.25 + 1e-4)
                await self._write(connections)

    async def _write(self, connections: GrpcConnections) -> None:
        chance, sent_at = self._chance, now_ns()
        values = {
            key: None if chance.random() < 0.25 else "v" * chance.randrange(_MAX_VALUE_BYTES)
            for key in chance.sample(self._keys, chance.randint(1, 3))
        }
        request = pb.TxnRequest(success=itertools.starmap(_encode_step, values.items()))
        try:
            await connections.call(chance.choice(self._context.hosts), request, "Txn")
        except Unavailable as error:
            if isinstance(error.__cause__, StatusError) and error.__cause__.message == _FULL:
                self.refusals.append(Refusal(values, sent_at, now_ns()))


def _encode_step(key: str, value: str | None) -> dict[str, Any]:
    if value is None:
        return {"request_delete_range": {"key": key.encode()}}
    return {"request_put": {"key": key.encode(), "value": value.encode()}}


def list_states(topic: TopicHistory) -> list[tuple[int, dict[str, str]]]:
    """Return the store's keys at the start and after each transaction, with the time of its append in ns."""
    states = [(0, {})]
    for commit in topic.commits:
        values = {change.key: change.item and change.item.value for change in commit.changes}
        states.append((commit.read_at, _apply(states[-1][1], values)))
    return states


def count_use(keys: Mapping[str, str], prefix: str) -> int:
    """Return the bytes that count towards the quota of `prefix`."""
    return sum(len(key) + len(value) + _KEY_OVERHEAD_BYTES for key, value in keys.items() if key.startswith(prefix))


def check_quotas(topic: TopicHistory, quotas: Mapping[str, int], refusals: list[Refusal]) -> Iterator[str]:
    """Yield a message for each exceeded quota, and for each refusal that no state during the request justifies."""
    states = list_states(topic)

    def find_exceeded(keys: Mapping[str, str]) -> list[str]:
        return [prefix for prefix, max_bytes in quotas.items() if count_use(keys, prefix) > max_bytes]

    for appended_at, keys in states:
        yield from (f"at {appended_at / 1e9} s, the log exceeds the quota of {each}" for each in find_exceeded(keys))
    for refusal in refusals:
        earlier = [keys for appended_at, keys in states if appended_at <= refusal.sent_at]
        during = [keys for appended_at, keys in states if refusal.sent_at < appended_at <= refusal.answered_at]
        if not any(find_exceeded(_apply(keys, refusal.values)) for keys in (earlier[-1], *during)):
            yield f"the write of {list(refusal.values)} at {refusal.sent_at / 1e9} s was refused within its quotas"


def _apply(keys: Mapping[str, str], values: Mapping[str, str | None]) -> dict[str, str]:
    return {key: value for key, value in {**keys, **values}.items() if value is not None}

"""Clients that send transactions, hold leases, and read present and past revisions."""

import asyncio
import itertools
import json
import random
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, Literal

from tests.chaos.history import now_ns
from tests.chaos.http_client import Answer, key_target
from tests.chaos.robustness.api import Exchange, RequestSender, parse_item, parse_oldest_revision, parse_token
from tests.chaos.robustness.observations import (
    NEW_LEASE,
    DeleteStep,
    HistoryRefusal,
    Keys,
    LeaseOutcome,
    LeaseRequest,
    Observations,
    PutStep,
    Snapshot,
    Step,
    StepResult,
    Txn,
    TxnAnswer,
)
from tests.chaos.workload import SharedState

TRANSACTIONS_PER_GROUP: Final = 300
"""Number of transactions after which the clients use new keys. The validator copies all keys in each step."""

LONGEST_TTL_SECONDS: Final = 3
_SHORTEST_TTL_SECONDS: Final = 2
_SHARED_KEYS: Final = 5
_PAUSE_SECONDS: Final = 0.06
_PAGE_SIZES: Final = (3, 1000)
_REVISIONS_BACK: Final = (10, 300, 5000)


@dataclass(slots=True)
class Context:
    """Common state of the clients and watchers.

    Attributes:
        shared: the replicas, the newest token and the keys of the single-key clients.
        seen: receives the requests and answers.
        seed: determines the choices of the clients.
        has_leader: True if the store has transactions and leases.
        is_linearizable: True if the store has linearizable reads.
        stop: tells the clients to finish.
    """

    shared: SharedState
    seen: Observations
    seed: int
    has_leader: bool
    is_linearizable: bool
    stop: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def group(self) -> str:
        """The group of keys that transactions use at the moment."""
        return f"{self.shared.transaction_prefix}{len(self.seen.transactions) // TRANSACTIONS_PER_GROUP}."

    def choose_busy_group(self, chance: random.Random) -> str:
        """Return the group that the transactions or the single-key clients use at the moment."""
        return self.group if self.has_leader and chance.random() < 0.8 else self.shared.present_prefix

    def choose_past_revision(self, chance: random.Random) -> int:
        """Return a revision that the store has reached. Some are older than the replicas' history."""
        newest = max(self.shared.token or 0, self.seen.first_list.revision)
        return max(1, newest - chance.randrange(chance.choice(_REVISIONS_BACK)))


class Requester:
    """One client, which sends one request after the other."""

    def __init__(self, context: Context, number: int) -> None:
        self._context = context
        self._number = number
        self._chance = random.Random(f"{context.seed}/robustness/{number}")
        self._sender = RequestSender(context.shared, self._chance)
        self._unique_names = (f"c{number}.{count}" for count in itertools.count())

    def close(self) -> None:
        """Close the connections."""
        self._sender.close()

    async def _pause(self) -> None:
        await asyncio.sleep(self._chance.expovariate(1 / _PAUSE_SECONDS) * self._context.shared.slowdown)

    def _put(self, key: str, lease: str | None = None) -> PutStep:
        return PutStep(key, next(self._unique_names), lease)

    def _request_id(self) -> str | None:
        return self._context.group + next(self._unique_names) if self._chance.random() < 0.5 else None

    async def _transact(
        self, conditions: Mapping[str, int], then: Sequence[Step], otherwise: Sequence[Step] | None = None
    ) -> TxnAnswer | None:
        """Send and record a transaction. Return its answer; None if there is none, or if its lease has ended (404)."""
        txn = Txn(client=self._number, sent_at=0, conditions=conditions, then=then, otherwise=otherwise)
        sent_at = now_ns()
        answer, is_in_doubt = await self._send_transaction(txn)
        if answer or is_in_doubt:
            self._context.seen.transactions.append(replace(txn, sent_at=sent_at, answer=answer))
        return answer

    async def _send_transaction(self, txn: Txn) -> tuple[TxnAnswer | None, bool]:
        """Return the answer, and whether an attempt has an unknown outcome."""
        expected = (200, 412, 404) if any(put.lease for put in txn.puts) else (200, 412)
        exchange = await self._sender.send(
            "POST", "/v1/txn", expected=expected, body=_encode(txn), request_id=self._request_id()
        )
        return _parse_answer(exchange), exchange.is_in_doubt


class Transactor(Requester):
    """Sends transactions on several keys. Their conditions expect the versions that this client saw last."""

    async def run(self) -> None:
        """Send transactions until the run stops."""
        versions: dict[str, int] = {}
        while not self._context.stop.is_set():
            await self._pause()
            group, chance = self._context.group, self._chance
            keys = [f"{group}{number}" for number in range(_SHARED_KEYS)]
            conditions = {key: versions.get(key, 0) for key in chance.sample(keys, chance.choice((0, 1, 1, 2)))}
            whole_group = Keys(group, is_prefix=True)
            otherwise = chance.choice([None, [], [whole_group], [whole_group], self._plan_steps(keys, whole_group)])
            then = self._plan_steps(keys, whole_group)
            answer = await self._transact(conditions, then, otherwise)
            if answer and answer.results:
                for step, result in zip(then if answer.succeeded else otherwise or (), answer.results, strict=False):
                    if isinstance(step, PutStep):
                        versions[step.key] = answer.revision
                    elif step == whole_group and isinstance(result, Sequence):
                        versions = {item.key: item.version for item in result}

    def _plan_steps(self, keys: Sequence[str], whole_group: Keys) -> list[Step]:
        """Return a random branch with one get. A branch that writes always has a put, which identifies it."""
        chance = self._chance
        steps: list[Step] = [chance.choice([whole_group, Keys(chance.choice(keys))])]
        if chance.random() < 0.85:
            first, *others = chance.sample(keys, chance.randint(2, 3))
            steps += [self._put(key) if chance.random() < 0.6 else DeleteStep(key) for key in others]
            steps.append(self._put(first))
        chance.shuffle(steps)
        return steps


class LeaseHolder(Requester):
    """Takes one lease after the other, attaches keys, sends keepalives, and then abandons or revokes the lease."""

    async def run(self) -> None:
        """Hold leases until the run stops.

        The checks need a lease with keys that expires after a confirmed keepalive. Until this client has abandoned such
        a lease, it sends no late keepalives, revokes nothing, and continues even if the run has stopped.
        """
        has_abandoned = False
        while not (has_abandoned and self._context.stop.is_set()):
            group = self._context.group
            ttl = self._chance.randint(_SHORTEST_TTL_SECONDS, LONGEST_TTL_SECONDS)
            name = group + next(self._unique_names)
            lease = await (self._put_with_ttl(name, ttl) if self._chance.random() < 0.5 else self._grant(ttl))
            if lease is None:
                continue
            # The last key is shared. Other clients soon overwrite or delete it, which detaches it from the lease.
            keys = [f"{name}.a", f"{name}.b", f"{name}.c", f"{group}{self._chance.randrange(_SHARED_KEYS)}"]
            has_keys = await self._transact({}, [self._put(key, lease) for key in keys]) is not None
            was_kept_alive = await self._keep_alive(lease, ttl, may_be_late=has_abandoned)
            if self._chance.random() < 0.3:
                await self._transact({}, [self._put(keys[0])])  # Detach the key, so that it outlasts the lease.
            if has_abandoned and self._chance.random() < 0.25:
                await self._send("revoke", lease, ttl)
            else:
                has_abandoned |= has_keys and was_kept_alive

    async def _grant(self, ttl: int) -> str | None:
        target = f"/v1/leases?ttl={ttl}"
        exchange = await self._sender.send("POST", target, expected=(201,), request_id=self._request_id())
        return self._record_grant(exchange, ttl)

    async def _put_with_ttl(self, key: str, ttl: int) -> str | None:
        put, target = self._put(key), f"{key_target(key)}?ttl={ttl}"
        exchange = await self._sender.send(
            "PUT", target, expected=(204,), body=put.value.encode(), request_id=self._request_id()
        )
        lease, answer = self._record_grant(exchange, ttl), None
        if exchange.answer:
            revision = int(exchange.answer.headers["etag"].strip('"'))
            answer = TxnAnswer(answered_at=exchange.ended_at, succeeded=True, revision=revision, results=[None])
        if answer or exchange.is_in_doubt:
            then = [replace(put, lease=lease or NEW_LEASE)]
            txn = Txn(client=self._number, sent_at=exchange.sent_at, then=then, answer=answer)
            self._context.seen.transactions.append(txn)
        return lease

    def _record_grant(self, exchange: Exchange, ttl: int) -> str | None:
        if exchange.answer is None:
            return None
        lease = exchange.answer.headers["slkv-lease"]
        self._record("grant", lease, ttl, exchange.sent_at, "confirmed")
        return lease

    async def _keep_alive(self, lease: str, ttl: int, *, may_be_late: bool) -> bool:
        """Send a few keepalives, some of them close to the expiry. Return whether one was confirmed."""
        is_confirmed = False
        for _ in range(self._chance.randint(1, 4)):
            is_late = may_be_late and self._chance.random() < 0.15
            await asyncio.sleep(ttl * (self._chance.uniform(0.97, 1.03) if is_late else self._chance.uniform(0.1, 0.4)))
            outcome = await self._send("keepalive", lease, ttl)
            is_confirmed |= outcome == "confirmed"
            if self._context.stop.is_set() or outcome == "not-found":
                break
        return is_confirmed

    async def _send(self, kind: Literal["keepalive", "revoke"], lease: str, ttl: int) -> LeaseOutcome:
        if kind == "keepalive":
            exchange = await self._sender.send("POST", f"/v1/leases/{lease}/keepalive", expected=(200, 404))
        else:
            exchange = await self._sender.send("DELETE", f"/v1/leases/{lease}", expected=(204, 404))
        answer = exchange.answer
        outcome: LeaseOutcome = "unknown" if answer is None else "not-found" if answer.status == 404 else "confirmed"
        if answer or exchange.is_in_doubt:
            self._record(kind, lease, ttl, exchange.sent_at, outcome)
        return outcome

    def _record(
        self, kind: Literal["grant", "keepalive", "revoke"], lease: str, ttl: int, sent_at: int, outcome: LeaseOutcome
    ) -> None:
        """Record a request that has just ended."""
        self._context.seen.lease_requests.append(
            LeaseRequest(
                kind=kind, lease=lease, ttl_seconds=ttl, sent_at=sent_at, answered_at=now_ns(), outcome=outcome
            )
        )


class SnapshotReader(Requester):
    """Lists groups of keys, with each page from any replica, and reads lists and keys at past revisions."""

    async def run(self) -> None:
        """Read until the run stops."""
        context, chance = self._context, self._chance
        while not context.stop.is_set():
            await self._pause()
            keys = Keys(context.choose_busy_group(chance), is_prefix=True)
            revision = context.choose_past_revision(chance) if chance.random() < 0.5 else None
            if revision and chance.random() < 0.3:
                keys = Keys(f"{keys.key}{chance.randrange(_SHARED_KEYS)}")
            await self.read(keys, revision, is_linearizable=context.is_linearizable and chance.random() < 0.6)

    async def read(self, keys: Keys, revision: int | None, *, is_linearizable: bool) -> bool:
        """Read and record the present keys, or those at `revision`. Return whether all pages were answered."""
        limit = self._chance.choice(_PAGE_SIZES)
        snapshot = await read_snapshot(
            self._sender,
            keys,
            revision,
            client=self._number,
            is_linearizable=is_linearizable,
            limit=limit,
            refusals=self._context.seen.refusals,
        )
        if snapshot:
            self._context.seen.snapshots.append(snapshot)
        return snapshot is not None


async def read_snapshot(
    sender: RequestSender,
    keys: Keys,
    revision: int | None,
    *,
    client: int,
    is_linearizable: bool,
    limit: int,
    refusals: list[HistoryRefusal],
) -> Snapshot | None:
    """Read all pages of a list, or one key, at `revision`. The revision None stands for the present.

    Return None if a page gets no answer or a 410. A 410 is also added to `refusals`.
    """
    target = f"/v1/kv?prefix={keys.key}&limit={limit}&" if keys.is_prefix else f"{key_target(keys.key)}?"
    target += f"consistency={'linearizable' if is_linearizable else 'eventual'}"
    target += "" if revision is None else f"&revision={revision}"
    expected = (200, 410) if keys.is_prefix else (200, 404, 410)
    snapshot, cursor = None, ""
    while True:
        exchange = await sender.send("GET", target + (cursor and f"&cursor={cursor}"), expected=expected)
        answer = exchange.answer
        if answer is None:
            return None
        if answer.status == 410:
            asked = snapshot.revision if snapshot else revision
            refusals.append(HistoryRefusal(exchange.replica, asked or 0, parse_oldest_revision(answer)))
            return None
        page = json.loads(answer.body) if keys.is_prefix else _as_page(keys.key, answer)
        snapshot = snapshot or Snapshot(
            client=client,
            sent_at=exchange.sent_at,
            answered_at=exchange.ended_at,
            keys=keys,
            is_linearizable=is_linearizable,
            is_past=revision is not None,
            revision=page["revision"] if revision is None else revision,
            token=parse_token(answer),
            items=[],
        )
        snapshot = replace(snapshot, items=[*snapshot.items, *map(parse_item, page["items"])])
        if not (cursor := page.get("cursor", "")):
            return snapshot


def _as_page(key: str, answer: Answer) -> dict[str, Any]:
    if answer.status == 404:
        return {"items": []}
    version, lease = int(answer.headers["etag"].strip('"')), answer.headers.get("slkv-lease")
    return {"items": [{"key": key, "value": answer.body.decode(), "version": version, "lease": lease}]}


def _encode(txn: Txn) -> bytes:
    conditions = [
        {"key": key, "version": version} if version else {"key": key, "exists": False}
        for key, version in txn.conditions.items()
    ]
    body = {"if": conditions, "then": [_encode_step(step) for step in txn.then]}
    if txn.otherwise is not None:
        body["else"] = [_encode_step(step) for step in txn.otherwise]
    return json.dumps(body).encode()


def _encode_step(step: Step) -> dict[str, Any]:
    match step:
        case PutStep(key, value, lease):
            return {"put": key, "value": value, **({"lease": lease} if lease else {})}
        case DeleteStep(key):
            return {"delete": key}
        case Keys(key, is_prefix):
            return {"get": key, **({"prefix": True} if is_prefix else {})}


def _parse_answer(exchange: Exchange) -> TxnAnswer | None:
    answer, at = exchange.answer, exchange.ended_at
    if answer is None or answer.status == 404:
        return None
    if answer.status == 412:
        return TxnAnswer(answered_at=at, succeeded=False, revision=parse_token(answer), results=[])
    body = json.loads(answer.body)
    results = None if answer.is_replayed else [_parse_result(result) for result in body["results"]]
    return TxnAnswer(answered_at=at, succeeded=body["succeeded"], revision=body["revision"], results=results)


def _parse_result(result: Mapping[str, Any]) -> StepResult:
    return [parse_item(item) for item in result["items"]] if "items" in result else result.get("deleted")

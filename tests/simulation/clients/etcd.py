"""The transaction client, the lease holder and the watcher of the chaos run, in etcd's API.

They record the same observations as their HTTP versions, so the same checks judge both protocols on the same keys.
"""

import asyncio
import itertools
from collections.abc import Iterator
from contextlib import aclosing
from typing import Any, Final, Literal

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.history import now_ns
from tests.chaos.http_client import NoAnswer
from tests.chaos.lost_writes.apis import Unavailable
from tests.chaos.robustness.clients import Context, LeaseHolder, Requester, Transactor
from tests.chaos.robustness.etcd_reports import encode_lease
from tests.chaos.robustness.observations import (
    DeleteStep,
    Item,
    KeyEvent,
    Keys,
    LeaseOutcome,
    PutStep,
    RecordedWatch,
    Step,
    StepResult,
    Txn,
    TxnAnswer,
    WatchLine,
)
from tests.chaos.robustness.watchers import Watcher
from tests.chaos.workload import BACK_OFF_SECONDS
from tests.simulation.clients.grpc import GrpcConnections, watch

PROGRESS_SECONDS: Final = 1.0
"""The replicas' `--etcd-progress-seconds`."""


class EtcdRequester(Requester):
    """A client that sends each call to a random replica."""

    def __init__(self, context: Context, number: int) -> None:
        super().__init__(context, number)
        self._connections = GrpcConnections(context.shared.access_token)

    def close(self) -> None:
        """Close the connections."""
        self._connections.close()

    async def _call(self, method: str, request: Any) -> Any | None:
        """Return the response; None if the outcome is unknown. Raises `StatusError` if the request is refused."""
        host = self._chance.choice(list(self._context.shared.hosts.values()))
        try:
            return await self._connections.call(host, request, method)
        except Unavailable:
            await asyncio.sleep(BACK_OFF_SECONDS)
            return None

    async def _send_transaction(self, txn: Txn) -> tuple[TxnAnswer | None, bool]:
        compares = [
            pb.Compare(key=key.encode(), target=pb.Compare.MOD, mod_revision=version)
            for key, version in txn.conditions.items()
        ]
        request = pb.TxnRequest(
            compare=compares, success=map(_encode_step, txn.then), failure=map(_encode_step, txn.otherwise or ())
        )
        try:
            response = await self._call("Txn", request)
        except StatusError as error:
            if error.code == status.NOT_FOUND and any(put.lease for put in txn.puts):
                return None, False
            raise
        if response is None:
            return None, True
        results = [_parse_result(each) for each in response.responses]
        revision = response.header.revision
        return TxnAnswer(answered_at=now_ns(), succeeded=response.succeeded, revision=revision, results=results), False


class EtcdTransactor(EtcdRequester, Transactor):
    """See `Transactor`."""


class EtcdLeaseHolder(EtcdRequester, LeaseHolder):
    """See `LeaseHolder`."""

    async def _grant(self, ttl: int) -> str | None:
        sent_at = now_ns()
        response = await self._call("LeaseGrant", pb.LeaseGrantRequest(TTL=ttl))
        if response is None:
            return None
        lease = decode_lease(response.ID)
        self._record("grant", lease, ttl, sent_at, "confirmed")
        return lease

    async def _put_with_ttl(self, key: str, ttl: int) -> str | None:
        """Grant a lease without a key, because etcd's API has no put with a time to live."""
        return await self._grant(ttl)

    async def _send(self, kind: Literal["keepalive", "revoke"], lease: str, ttl: int) -> LeaseOutcome:
        sent_at, number = now_ns(), encode_lease(lease)
        outcome: LeaseOutcome
        try:
            if kind == "keepalive":
                response = await self._call("LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=number))
                outcome = "unknown" if response is None else "confirmed" if response.TTL > 0 else "not-found"
            else:
                response = await self._call("LeaseRevoke", pb.LeaseRevokeRequest(ID=number))
                outcome = "unknown" if response is None else "confirmed"
        except StatusError as error:
            if error.code != status.NOT_FOUND:
                raise
            outcome = "not-found"
        self._record(kind, lease, ttl, sent_at, outcome)
        return outcome


class EtcdWatcher(Watcher):
    """See `Watcher`."""

    def _choose_start(self) -> int:
        """Return the revision after which the next watch begins. etcd's API has no `oldest`."""
        start = super()._choose_start()
        return start if isinstance(start, int) else self._context.shared.token or self.revision

    async def _watch(self, replica: str, host: str, start: int, *, seconds: float) -> None:
        keys, until = self._choose_keys(self._chance), clock.monotonic() + seconds
        options = {"start_revision": start + 1, "prev_kv": self._has_previous, "progress_notify": True}
        request = pb.WatchRequest(create_request=_encode_keys(keys) | options)
        recorded = RecordedWatch(
            client=self._number,
            replica=replica,
            keys=keys,
            has_previous=self._has_previous,
            after=start,
            is_moved=self._last_replica not in (None, replica),
        )
        self._context.seen.watches.append(recorded)
        token = self._context.shared.access_token
        try:
            async with aclosing(watch(host, request, silence_seconds=3 * PROGRESS_SECONDS, token=token)) as responses:
                async for response in responses:
                    if response.compact_revision:
                        after = recorded.lines[-1].revision if recorded.lines else start
                        self._skip_gone_history(replica, after, response.compact_revision - 1)
                        return
                    assert not response.canceled, f"a watch at {replica} ends with {response}"
                    for line in _parse_lines(response):
                        recorded.lines.append(line)
                        self.revision, self._last_replica = line.revision, replica
                    if clock.monotonic() >= until:
                        return
        except Unavailable as error:
            raise NoAnswer from error


def decode_lease(number: int) -> str | None:
    """Return the id of a lease, as HTTP and the topic have it; None for 0."""
    return number.to_bytes(8, signed=True).hex() if number else None


def _encode_keys(keys: Keys) -> dict[str, bytes]:
    key = keys.key.encode()
    if not keys.is_prefix:
        return {"key": key}
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])} if key else {"key": b"\0", "range_end": b"\0"}


def _encode_step(step: Step) -> pb.RequestOp:
    match step:
        case PutStep(key, value, lease):
            put = pb.PutRequest(key=key.encode(), value=value.encode(), lease=encode_lease(lease))
            return pb.RequestOp(request_put=put)
        case DeleteStep(key):
            return pb.RequestOp(request_delete_range={"key": key.encode()})
        case Keys():
            return pb.RequestOp(request_range=_encode_keys(step))


def _parse_item(pair: Any, *, with_lease: bool = True) -> Item:
    lease = decode_lease(pair.lease) if with_lease else None
    return Item(pair.key.decode(), pair.value.decode(), pair.mod_revision, lease)


def _parse_result(result: Any) -> StepResult:
    match result.WhichOneof("response"):
        case "response_range":
            return [_parse_item(pair) for pair in result.response_range.kvs]
        case "response_delete_range":
            return result.response_delete_range.deleted
    return None


def _parse_lines(response: Any) -> Iterator[WatchLine]:
    """Yield a line for each revision in a response, or one without events for a progress notification."""
    if not response.events and not response.created:
        yield WatchLine(now_ns(), response.header.revision)
    for revision, events in itertools.groupby(response.events, key=lambda event: event.kv.mod_revision):
        yield WatchLine(now_ns(), revision, [_parse_event(event) for event in events])


def _parse_event(event: Any) -> KeyEvent:
    item = None if event.type == pb.Event.DELETE else _parse_item(event.kv)
    previous = _parse_item(event.prev_kv, with_lease=False) if event.HasField("prev_kv") else None
    return KeyEvent(event.kv.key.decode(), item, previous)

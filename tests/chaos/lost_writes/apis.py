"""The same three requests in HTTP and in etcd's API, each to one replica."""

import json
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from typing import Any, Final, Protocol

import grpc

from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.chaos.http_client import Answer, Connections, NoAnswer, NotSent, Refused, stream_lines
from tests.chaos.lost_writes.observations import Change, Line, Listing
from tests.chaos.replicas import ETCD_PORT, Replica

_TIMEOUT_SECONDS: Final = 8.0
_PASSING_CODES: Final = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.RESOURCE_EXHAUSTED,
)
"""A replica that is far behind, as after a freeze, refuses reads with the last code."""


class Unavailable(Exception):
    """A request got no answer, or one that asks for another attempt. A write may have had an effect."""


class HistoryGone(Exception):
    """A watch can't continue, so its client must list again."""


class Api(Protocol):
    """A connection to one replica. Any other exception than `Unavailable` and `HistoryGone` is a wrong answer."""

    name: str

    async def write(self, key: str, value: str | None, *, if_version: int | None = None) -> int | None:
        """Put a value, or delete the key for None. Return the revision; None if nothing has changed."""

    async def list(self, *, is_linearizable: bool, prefix: str = "") -> Listing:
        """Return all keys with the prefix."""

    def watch(self, after: int, *, prefix: str = "", is_key: bool = False) -> AsyncGenerator[Line, None]:
        """Yield the changes of a prefix, or of this one key, after a revision, until `Unavailable` or `HistoryGone`."""

    async def aclose(self) -> None:
        """Close the connection."""


class HttpApi:
    """An `Api` on the data port."""

    def __init__(self, replica: Replica, access_token: str = "") -> None:
        self.name = f"HTTP at {replica.name}"
        self._host = replica.address
        self._access_token = access_token
        self._connections = Connections(access_token)

    async def write(self, key: str, value: str | None, *, if_version: int | None = None) -> int | None:
        conditions = [] if if_version is None else [{"key": key, "version": if_version}]
        operation = {"delete": key} if value is None else {"put": key, "value": value}
        result = await self._request("POST", "/v1/txn", {"if": conditions, "then": [operation], "else": [{"get": key}]})
        return result["revision"] if result["succeeded"] and result["results"] != [{"deleted": 0}] else None

    async def list(self, *, is_linearizable: bool, prefix: str = "") -> Listing:
        consistency = "linearizable" if is_linearizable else "eventual"
        page = await self._request("GET", f"/v1/kv?limit=1000&consistency={consistency}&prefix={prefix}")
        assert not page.get("cursor"), "the keys of a run fit one page"
        state = {item["key"]: Change(item["version"], item["key"], item["value"]) for item in page["items"]}
        return Listing(self.name, page["revision"], state)

    async def watch(self, after: int, *, prefix: str = "", is_key: bool = False) -> AsyncGenerator[Line, None]:
        target = f"/v1/watch?from={after}&progress=1s&consistency=eventual&{'key' if is_key else 'prefix'}={prefix}"
        with self._translating_errors():
            async with stream_lines(
                self._host, target, silence_seconds=_TIMEOUT_SECONDS, access_token=self._access_token
            ) as lines:
                async for text in lines:
                    line = json.loads(text)
                    if problem := line.get("error"):
                        raise Refused(Answer(problem["status"], {}, text))
                    revision, events = line["revision"], line.get("events", ())
                    yield Line(revision, tuple(Change(revision, each["key"], each.get("value")) for each in events))

    async def aclose(self) -> None:
        self._connections.close()

    async def _request(self, method: str, target: str, document: object = None) -> Any:
        body = b"" if document is None else json.dumps(document).encode()
        with self._translating_errors():
            answer = await self._connections.request(
                self._host, method, target, body=body, timeout_seconds=_TIMEOUT_SECONDS
            )
            if answer.status != 200:
                raise Refused(answer)
        return json.loads(answer.body)

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except (NotSent, NoAnswer) as error:
            raise Unavailable from error
        except Refused as error:
            if error.answer.status == 410 and b"history-gone" in error.answer.body:
                raise HistoryGone from error
            if error.answer.status not in (503, 504):
                raise
            raise Unavailable from error


class EtcdApi:
    """An `Api` on the etcd port, with gRPC's own client."""

    def __init__(self, replica: Replica) -> None:
        self.name = f"etcd's API at {replica.name}"
        options = {"grpc.enable_http_proxy": 0, "grpc.max_reconnect_backoff_ms": 500}
        self._channel = grpc.aio.insecure_channel(f"{replica.address}:{ETCD_PORT}", list(options.items()))

    async def write(self, key: str, value: str | None, *, if_version: int | None = None) -> int | None:
        request = pb.TxnRequest()
        if if_version is not None:
            request.compare.add(key=key.encode(), target=pb.Compare.MOD, mod_revision=if_version)
        if value is None:
            request.success.add(request_delete_range={"key": key.encode()})
        else:
            request.success.add(request_put={"key": key.encode(), "value": value.encode()})
        response = await self._call("Txn", request, pb.TxnResponse)
        has_changed = response.succeeded and (value is not None or response.responses[0].response_delete_range.deleted)
        return response.header.revision if has_changed else None

    async def list(self, *, is_linearizable: bool, prefix: str = "") -> Listing:
        request = pb.RangeRequest(**build_range(prefix), serializable=not is_linearizable)
        response = await self._call("Range", request, pb.RangeResponse)
        return Listing(self.name, response.header.revision, {put.key: put for put in map(_parse_change, response.kvs)})

    async def watch(self, after: int, *, prefix: str = "", is_key: bool = False) -> AsyncGenerator[Line, None]:
        keys = {"key": prefix.encode()} if is_key else build_range(prefix)
        request = pb.WatchRequest(create_request={**keys, "start_revision": after + 1, "progress_notify": True})
        async with aclosing(self._watch(request)) as responses:
            async for response in responses:
                if response.compact_revision:
                    raise HistoryGone
                assert not response.canceled, f"{self.name}: {response}"
                for event in response.events:
                    yield Line(event.kv.mod_revision, (_parse_change(event.kv),))
                if not response.events and not response.created:
                    yield Line(response.header.revision)
        raise Unavailable

    async def aclose(self) -> None:
        await self._channel.close()

    async def _watch(self, request: pb.WatchRequest) -> AsyncGenerator[pb.WatchResponse, None]:
        call = self._channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request.SerializeToString()]))
        try:
            with self._translating_errors():
                while (message := await call.read()) is not grpc.aio.EOF:
                    yield pb.WatchResponse.FromString(message)
        finally:
            call.cancel()

    async def _call(self, method: str, request: Any, response_class: Any) -> Any:
        call = self._channel.unary_unary(f"/etcdserverpb.KV/{method}")
        with self._translating_errors():
            return response_class.FromString(await call(request.SerializeToString(), timeout=_TIMEOUT_SECONDS))

    @contextmanager
    def _translating_errors(self) -> Iterator[None]:
        try:
            yield
        except grpc.aio.AioRpcError as error:
            if error.code() not in _PASSING_CODES:
                raise
            raise Unavailable from error


def build_range(prefix: str) -> dict[str, bytes]:
    """Return the fields of a request of etcd's API for the keys with this prefix."""
    return {"key": prefix.encode() or b"\x00", "range_end": prefix_end(prefix.encode()) or b"\x00"}


def _parse_change(pair: Any) -> Change:
    """Parse a `KeyValue`. Only that of a deletion has no value, because the clients write no empty values."""
    return Change(pair.mod_revision, pair.key.decode(), pair.value.decode() or None)

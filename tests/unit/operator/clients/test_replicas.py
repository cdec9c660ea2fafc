"""The client of the replicas' admin port."""

import asyncio
import contextlib
import copy
import json
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.api.status import Leader, LogStatus, ReplicaStatus
from sharedlogkv_operator.clients.replicas import KEEP_ALIVE_SECONDS, HttpReplicaClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.errors import ReplicaUnreachable
from sharedlogkv_operator.core.model.backup_status import RestoreState, RestoreStatus, merge_reports
from sharedlogkv_operator.core.model.leader import Leadership, find_leadership
from sharedlogkv_operator.manager.workers import RESYNC_JITTER
from sharedlogkv_replica.app import ADMIN_LIMITS
from tests.support.certificates import create_authority, issue
from tests.support.operator.statuses import parse_replica_status

DOCUMENT: dict[str, Any] = {
    "name": "store-1",
    "version": "0.1.0",
    "writeMode": "Leaderless",
    "ready": True,
    "reason": "Serving",
    "message": "serving",
    "log": {"id": "t", "partition": 0, "position": 12, "end": 12, "lagRecords": 0, "lagSeconds": 1.5},
    "fieldOfALaterVersion": {},
}


async def read_status(document: object) -> ReplicaStatus:
    async with serving(response(200, json.dumps(document).encode())) as port:
        client = HttpReplicaClient(port=port, request_seconds=30)
        try:
            return await client.read_status("127.0.0.1", LOGIN)
        finally:
            await client.close()


@pytest.mark.asyncio
async def test_unknown_fields_are_ignored() -> None:
    log = LogStatus(id="t", position=12, end=12, lag_seconds=1.5)
    assert await read_status(DOCUMENT) == ReplicaStatus(
        name="store-1",
        version="0.1.0",
        write_mode="Leaderless",
        ready=True,
        reason="Serving",
        message="serving",
        log=log,
    )


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, Leadership(Leader("store-2", 7), True, "")),
        ({"zone": "a"}, Leadership(Leader("store-2", 7), True, "", follows_zone=True)),
        ({"role": "leader", "name": "store-1"}, Leadership(Leader("store-1", 7), True, "")),
        ({"role": "leader", "name": "store-1", "leaseHolds": False}, Leadership(None, True, "")),
        ({"name": None, "term": None, "refusal": "no"}, Leadership(None, True, "no")),
    ],
)
def test_the_leader_is_parsed(change: dict[str, object], expected: Leadership) -> None:
    leader = {"role": "follower", "term": 7, "name": "store-2", "address": "a:1", "leaseHolds": True, "refusal": None}
    status = parse_replica_status({**DOCUMENT, "leader": {**leader, **change}, "foreignRecords": 3})
    assert (find_leadership({"store-1": status}), status.foreign_records) == (expected, 3)


@pytest.mark.parametrize(
    ("store", "ratio"),
    [
        ({"keys": 3, "sizeBytes": 900, "maxBytes": 1000}, 0.9),
        ({"keys": 3, "sizeBytes": 900, "maxBytes": 0}, 0.0),
        ({"keys": 3}, 0.0),
    ],
)
def test_the_size_is_divided_by_its_limit(store: object, ratio: float) -> None:
    assert parse_replica_status({**DOCUMENT, "store": store}).store.size_ratio == ratio


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ("None", RestoreStatus(RestoreState.NONE)),
        ("Awaited", RestoreStatus(RestoreState.AWAITED)),
        ("Finished", RestoreStatus(RestoreState.FINISHED, 7)),
        ("OfALaterVersion", RestoreStatus(RestoreState.RUNNING, 7)),
    ],
)
def test_the_restore_is_parsed_and_an_unknown_state_is_not_complete(state: str, expected: RestoreStatus) -> None:
    restore = parse_replica_status({**DOCUMENT, "restore": {"state": state, "backupRevision": 7}}).restore
    assert (merge_reports([restore]), restore.is_pending) == (expected, expected.is_pending)


@pytest.mark.parametrize(
    "change",
    [{"ready": "yes"}, {"reason": None}, {"log": None}, {"log": {"lagSeconds": "1"}}, {"warnings": [None]}],
)
@pytest.mark.asyncio
async def test_a_field_of_the_wrong_type_is_an_error(change: dict[str, object]) -> None:
    document = {**copy.deepcopy(DOCUMENT), **change}
    with pytest.raises(ReplicaUnreachable, match="another version"):
        await read_status(document)


@pytest.mark.asyncio
async def test_a_document_that_is_no_object_is_an_error() -> None:
    with pytest.raises(ReplicaUnreachable):
        await read_status([])


AUTHORITY = create_authority()
LOGIN = ReplicaLogin("store.demo.svc", AUTHORITY.pem, "the-token")


def build_server_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(AUTHORITY, names=[LOGIN.server_name, "127.0.0.1"]).load_into(context)
    return context


@asynccontextmanager
async def serving(answer: bytes | None) -> AsyncIterator[int]:
    """Yield the port of a server that always sends `answer`. With None, it never answers."""
    connections: list[asyncio.Task[None]] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        connections.append(task)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            if answer is not None:
                writer.write(answer)
            else:
                await reader.read()  # until the client gives up
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=build_server_context())
    async with server:
        yield server.sockets[0].getsockname()[1]
    await asyncio.gather(*connections)


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "answer",
    [
        None,
        b"nonsense\r\n\r\n",
        b"HTTP/1.1 500 Oops\r\nContent-Length: 0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{{{",
        b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n" + b" " * 100000,
        b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n{",
    ],
)
async def test_an_invalid_or_missing_answer_is_an_error(answer: bytes | None) -> None:
    async with serving(answer) as port:
        client = HttpReplicaClient(port=port, request_seconds=30 if answer else 0.2)
        try:
            with pytest.raises(ReplicaUnreachable):
                await client.read_status("127.0.0.1", LOGIN)
        finally:
            await client.close()


@pytest.mark.asyncio
async def test_a_refused_connection_is_an_error() -> None:
    async with serving(None) as port:
        pass
    client = HttpReplicaClient(port=port, request_seconds=0.2)
    try:
        with pytest.raises(ReplicaUnreachable):
            await client.read_status("127.0.0.1", LOGIN)
    finally:
        await client.close()


def response(status: int, text: bytes = b"") -> bytes:
    return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(text), text)


@pytest.mark.asyncio
async def test_the_leader_is_asked_to_hand_over() -> None:
    async with recording() as (client, requests):
        await client.transfer_leadership("127.0.0.1", LOGIN, to="store-2")
    [(_, request)] = requests
    assert (request.method, request.path_qs) == ("POST", "/leader/transfer?to=store-2")
    assert request.headers["Authorization"] == "Bearer the-token"


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("answer", "text"),
    [(response(409, b"I do not lead"), "says 409: I do not lead"), (response(403), "says 403"), (None, "no answer")],
)
async def test_a_failed_transfer_reports_its_cause(answer: bytes | None, text: str) -> None:
    async with serving(answer) as port:
        client = HttpReplicaClient(port=port, request_seconds=30 if answer else 0.2)
        with pytest.raises(ReplicaUnreachable, match=text):
            await client.transfer_leadership("127.0.0.1", LOGIN, to="store-2")
        await client.close()


@asynccontextmanager
async def recording() -> AsyncIterator[tuple[HttpReplicaClient, list[tuple[object, web.BaseRequest]]]]:
    """Yield a client, and each request that its server gets, with its connection."""
    requests: list[tuple[object, web.BaseRequest]] = []

    async def answer(request: web.BaseRequest) -> web.Response:
        requests.append((request.transport, request))
        return web.Response(status=202)

    server = RawTestServer(answer)
    await server.start_server(ssl=build_server_context())
    assert server.port is not None
    client = HttpReplicaClient(port=server.port, request_seconds=30)
    try:
        yield client, requests
    finally:
        await client.close()
        await server.close()


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "other", [replace(LOGIN, server_name="other.demo.svc"), replace(LOGIN, ca_bundle=create_authority().pem)]
)
async def test_a_token_is_not_sent_to_the_replica_of_another_store(other: ReplicaLogin) -> None:
    async with recording() as (client, requests):
        await client.take_over("127.0.0.1", LOGIN, store_id="s")
        with pytest.raises(ReplicaUnreachable, match="CERTIFICATE_VERIFY_FAILED"):
            await client.take_over("127.0.0.1", other, store_id="s")
    assert [request.headers["Authorization"] for _, request in requests] == ["Bearer the-token"]
    assert LOGIN.token not in repr(LOGIN)


@pytest.mark.asyncio
async def test_a_connection_serves_later_requests_also_after_those_to_a_thousand_other_stores() -> None:
    async with recording() as (client, requests):
        await client.take_over("127.0.0.1", LOGIN, store_id="s")
        for number in range(1000):
            with pytest.raises(ReplicaUnreachable):
                await client.read_status("127.0.0.2", replace(LOGIN, ca_bundle=f"{LOGIN.ca_bundle}\n# {number}"))
        await client.take_over("127.0.0.1", LOGIN, store_id="s")
    assert len({connection for connection, _ in requests}) == 1


def test_a_connection_outlasts_checks_that_are_late_and_the_operator_ends_it_first() -> None:
    longest_interval = Config("image").resync_seconds * (1 + RESYNC_JITTER)
    assert 3 * longest_interval < KEEP_ALIVE_SECONDS < ADMIN_LIMITS.idle_timeout_seconds

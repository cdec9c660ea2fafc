"""Clients of etcd's API, by gRPC and by the JSON gateway. They share only the messages with the server."""

import asyncio
import contextlib
import functools
import json
import re
from urllib.parse import unquote

import h2.connection
import h2.events
from google.protobuf import json_format

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.support.certificates import client_context
from tests.support.replica.http import LOOPBACK, request, serving

_TABLE = """
etcdserverpb.KV/Range             Range            kv/range
etcdserverpb.KV/RangeStream       RangeStream      -
etcdserverpb.KV/Put               Put              kv/put
etcdserverpb.KV/DeleteRange       DeleteRange      kv/deleterange
etcdserverpb.KV/Txn               Txn              kv/txn
etcdserverpb.KV/Compact           Compaction       kv/compaction
etcdserverpb.Watch/Watch          Watch            watch
etcdserverpb.Lease/LeaseGrant     LeaseGrant       lease/grant
etcdserverpb.Lease/LeaseRevoke    LeaseRevoke      lease/revoke
etcdserverpb.Lease/LeaseKeepAlive LeaseKeepAlive   lease/keepalive
etcdserverpb.Lease/LeaseTimeToLive LeaseTimeToLive lease/timetolive
etcdserverpb.Lease/LeaseLeases    LeaseLeases      lease/leases
etcdserverpb.Cluster/MemberList   MemberList       cluster/member/list
etcdserverpb.Maintenance/Status   Status           maintenance/status
etcdserverpb.Maintenance/Alarm    Alarm            maintenance/alarm
etcdserverpb.Maintenance/Defragment Defragment     maintenance/defragment
etcdserverpb.Maintenance/Hash     Hash             maintenance/hash
etcdserverpb.Maintenance/HashKV   HashKV           maintenance/hashkv
etcdserverpb.Auth/AuthStatus      AuthStatus       auth/status
etcdserverpb.Auth/Authenticate    Authenticate     auth/authenticate
etcdserverpb.Auth/AuthEnable      AuthEnable       auth/enable
etcdserverpb.Auth/AuthDisable     AuthDisable      auth/disable
etcdserverpb.Auth/UserAdd         UserAdd          auth/user/add
etcdserverpb.Auth/UserGet         UserGet          auth/user/get
etcdserverpb.Auth/UserList        UserList         auth/user/list
etcdserverpb.Auth/UserDelete      UserDelete       auth/user/delete
etcdserverpb.Auth/UserChangePassword UserChangePassword auth/user/changepw
etcdserverpb.Auth/UserGrantRole   UserGrantRole    auth/user/grant
etcdserverpb.Auth/UserRevokeRole  UserRevokeRole   auth/user/revoke
etcdserverpb.Auth/RoleAdd         RoleAdd          auth/role/add
etcdserverpb.Auth/RoleGet         RoleGet          auth/role/get
etcdserverpb.Auth/RoleList        RoleList         auth/role/list
etcdserverpb.Auth/RoleDelete      RoleDelete       auth/role/delete
etcdserverpb.Auth/RoleGrantPermission RoleGrantPermission auth/role/grant
etcdserverpb.Auth/RoleRevokePermission RoleRevokePermission auth/role/revoke
v3lockpb.Lock/Lock                Lock             lock/lock
v3lockpb.Lock/Unlock              Unlock           lock/unlock
v3electionpb.Election/Campaign    Campaign         election/campaign
v3electionpb.Election/Proclaim    Proclaim         election/proclaim
v3electionpb.Election/Resign      Resign           election/resign
v3electionpb.Election/Leader      Leader           election/leader
v3electionpb.Election/Observe     Leader           election/observe
sharedlogkv.Migration/RaiseRevision RaiseRevision  sharedlogkv/raise-revision
grpc.health.v1.Health/Check       HealthCheck      -
grpc.health.v1.Health/Watch       HealthCheck      -
"""
_SECONDS = 30


class MethodInfo:
    """A method of etcd. `gateway_path` is None if the gateway lacks it."""

    def __init__(self, path, messages, gateway_path):
        self.name = path.rpartition(".")[2] if "Health" in path else path.rpartition("/")[2]
        self.path = f"/{path}"
        self.request = getattr(pb, f"{messages.removesuffix('Stream')}Request")
        self.response = getattr(pb, f"{messages}Response")
        self.gateway_path = None if gateway_path == "-" else f"/v3/{gateway_path}"


METHODS = {each.name: each for each in (MethodInfo(*line.split()) for line in _TABLE.strip().splitlines())}
ALL_KEYS = {"key": b"\x00", "range_end": b"\x00"}

serving_etcd = functools.partial(serving, write_mode=WriteMode.LEADER, has_etcd_port=True)


def get(key, **fields):
    return pb.RequestOp(request_range={"key": key, **fields})


def put(key, value=b"", **fields):
    return pb.RequestOp(request_put={"key": key, "value": value, **fields})


def delete(key, **fields):
    return pb.RequestOp(request_delete_range={"key": key, **fields})


def txn(**fields):
    return pb.RequestOp(request_txn=fields)


async def fill(client, count, *, value=b"v", prefix=b"k"):
    """Write keys in transactions, and return them in order."""
    keys = [b"%b%05d" % (prefix, number) for number in range(count)]
    for at in range(0, count, 128):
        await client.call("Txn", success=[put(key, value) for key in keys[at : at + 128]])
    return keys


async def refused(answer):
    """Return the code and the text with which a call ends in place of the awaitable `answer`."""
    try:
        response = await answer
    except StatusError as error:
        return error.code, error.message
    raise AssertionError(f"the call was answered: {response}")


class Responses:
    """The responses of one call. `queue` gets messages, and at last an exception."""

    def __init__(self):
        self.queue = asyncio.Queue()

    async def receive(self):
        """Return the next response. Raises `StatusError` at the end of the call, also if its code is 0."""
        async with asyncio.timeout(_SECONDS):
            item = await self.queue.get()
        if isinstance(item, Exception):
            raise item
        return item


class _Client:
    def __init__(self, port, context=None, metadata=None, host=LOOPBACK):
        self.metadata = metadata or {}
        self._host, self._port, self._context = host, port, context
        self._writers, self._tasks = [], []

    @property
    def has_ended(self):
        """True if a connection has ended."""
        return any(task.done() for task in self._tasks)

    async def call(self, method, **fields):
        """Send one request with these fields, and return the first response."""
        return await (await self.open(method, METHODS[method].request(**fields))).receive()

    async def _connect(self):
        reader, writer = await asyncio.open_connection(self._host, self._port, ssl=self._context, limit=1 << 26)
        self._writers.append(writer)
        return reader, writer

    def _start_reading(self, reading, list_queues):
        """Run the coroutine `reading`. When it ends, the calls that still wait get its error."""

        def end_calls(task):
            error = None if task.cancelled() else task.exception()
            for queue in list_queues():
                queue.put_nowait(error or ConnectionError("the connection has ended"))

        self._tasks.append(asyncio.create_task(reading))
        self._tasks[-1].add_done_callback(end_calls)

    def abort(self):
        """End all connections, without waiting for their end."""
        for task in self._tasks:
            task.cancel()
        for writer in self._writers:
            writer.transport.abort()

    async def close(self):
        self.abort()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for writer in self._writers:
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()

    aclose = close


class _Http2(h2.connection.H2Connection):
    def _receive_goaway_frame(self, frame):
        """Go on, as gRPC's clients do. h2 would refuse all further frames, also those of open calls."""
        return [], []


class GrpcClient(_Client):
    """One connection of HTTP/2, which the first call opens. `metadata` goes with each call."""

    async def open(self, method, *requests):
        """Send all requests of a call, and return its `Responses`."""
        if not self._writers:
            await self._start()
        info, stream = METHODS[method], self._h2.get_next_available_stream_id()
        headers = {":method": "POST", ":scheme": "http", ":path": info.path, ":authority": f"{self._host}:{self._port}"}
        headers |= {"content-type": "application/grpc", "te": "trailers", **self.metadata}
        self._h2.send_headers(stream, list(headers.items()))
        messages = [each.SerializeToString() for each in requests]
        self._unsent[stream] = b"".join(len(each).to_bytes(5, "big") + each for each in messages)
        responses = Responses()
        self._calls[stream] = info, bytearray(), responses.queue
        self._send()
        return responses

    @contextlib.contextmanager
    def paused(self):
        """Read nothing from the connection during the block."""
        self._writers[0].transport.pause_reading()
        yield
        self._writers[0].transport.resume_reading()

    async def _start(self):
        if self._context is not None:
            self._context.set_alpn_protocols(["h2"])
        reader, _ = await self._connect()
        self._calls, self._unsent = {}, {}
        self._h2 = _Http2()
        self._h2.initiate_connection()
        self._start_reading(self._read(reader), lambda: [queue for _, _, queue in self._calls.values()])

    def _send(self):
        for stream in list(self._unsent):
            data = self._unsent[stream]
            window = functools.partial(self._h2.local_flow_control_window, stream)  # new settings can make it negative
            while (size := min(len(data), window(), self._h2.max_outbound_frame_size)) > 0:
                self._h2.send_data(stream, data[:size], end_stream=size == len(data))
                data = self._unsent[stream] = data[size:]
            if not data:
                del self._unsent[stream]
        self._writers[0].write(self._h2.data_to_send())

    async def _read(self, reader):
        while data := await reader.read(1 << 16):
            for event in self._h2.receive_data(data):
                self._handle(event)
            self._send()

    def _handle(self, event):
        if isinstance(event, h2.events.DataReceived):
            info, buffer, queue = self._calls[event.stream_id]
            self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            buffer += event.data
            while len(buffer) >= (end := 5 + int.from_bytes(buffer[1:5], "big")):
                queue.put_nowait(info.response.FromString(bytes(buffer[5:end])))
                del buffer[:end]
        elif isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived) and event.stream_ended:
            fields = dict(event.headers)
            error = StatusError(int(fields[b"grpc-status"]), unquote(fields.get(b"grpc-message", b"")))
            self._calls.pop(event.stream_id)[2].put_nowait(error)
            self._unsent.pop(event.stream_id, None)


class GatewayClient(_Client):
    """Connections of HTTP/1.1. One is used again after a unary call. `metadata` are further header fields."""

    _idle = None

    async def open(self, method, *requests):
        """Send all requests of a call, and return its `Responses`."""
        info, responses = METHODS[method], Responses()
        connection, self._idle = self._idle or await self._connect(), None
        body = "\n".join(json_format.MessageToJson(each, indent=None) for each in requests).encode()
        connection[1].write(request("POST", info.gateway_path, body=body, **self.metadata))
        self._start_reading(self._read(info, connection, responses.queue), lambda: [responses.queue])
        return responses

    async def _read(self, info, connection, queue):
        reader, text = connection[0], b""
        head = (await reader.readuntil(b"\r\n\r\n")).lower()
        if length := re.search(rb"content-length: (\d+)", head):
            document = json.loads(await reader.readexactly(int(length[1])))
            self._idle = None if b"connection: close" in head else connection
            queue.put_nowait(_parse_document(info, document))
        while not length and (size := int(await reader.readline(), 16)):
            *lines, text = (text + (await reader.readexactly(size + 2))[:-2]).split(b"\n")
            for line in lines:
                document = json.loads(line)
                queue.put_nowait(_parse_document(info, document.get("result", document.get("error"))))
        queue.put_nowait(StatusError(0, ""))


def _parse_document(info, document):
    if isinstance(document.get("error"), dict):
        document = document["error"]
    if "code" in document:
        return StatusError(document["code"], document["message"])
    return json_format.ParseDict(document, info.response())


CLIENTS = {"grpc": GrpcClient, "gateway": GatewayClient}


async def connect(service, protocol="grpc", *, metadata=None, certificate=None):
    """Return a client of the etcd port of a `Service`, which closes it at its end."""
    context = client_context(service.tls.ca, certificate=certificate) if service.tls else None
    client = CLIENTS[protocol](service.etcd.port, context, metadata)
    service.clients.append(client)
    return client

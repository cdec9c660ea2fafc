"""Concurrent clients, which record all their requests and the answers.

After an unknown outcome, a client repeats a write only if it has an `Idempotency-Key`. All attempts are one operation
in the history, which may take effect once.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from sharedlogkv_replica.aio import clock
from tests.chaos.history import End, Invocation, Recorder, now_ns
from tests.chaos.http_client import Answer, Connections, NoAnswer, NotSent, key_target
from tests.chaos.log_producer import LogProducer
from tests.chaos.planned_requests import Abilities, PlannedRequest, plan_requests

OPERATIONS_PER_GENERATION: Final = 300
"""Number of operations after which the clients use new keys. A long history of a key makes the check slow."""

READ_SECONDS: Final = 3.0  # above the replica's own limit of 1 s
WRITE_SECONDS: Final = 7.0  # above the replica's own limit of 5 s
REPEAT_SECONDS: Final = 10.0  # well below the topic's min.compaction.lag.ms, within which requests are remembered
BACK_OFF_SECONDS: Final = 0.1


@dataclass(slots=True)
class SharedState:
    """Common state of all clients of a run.

    Attributes:
        hosts: address of each replica that the clients use, by name. It may change at any time.
        recorder: records the history.
        log_id: log id that every token must have.
        token: highest revision in a token that any client has received.
        prefix: prefix of the keys.
        producer: writes to the log without a replica; None if the replicas write.
        unexpected_answers: descriptions of answers that no client should ever get.
        keys: all keys that were used, in order.
        generation: number of the present set of keys.
        slowdown: factor for the pauses between the requests of all clients.
        transaction_prefix: prefix of the keys of transactions and leases.
        access_token: credentials of all clients; empty for an open store.
    """

    hosts: dict[str, str]
    recorder: Recorder
    log_id: str
    token: int | None = None
    prefix: str = "k"
    producer: LogProducer | None = None
    unexpected_answers: list[str] = field(default_factory=list)
    keys: dict[str, None] = field(default_factory=dict)
    generation: int = 0
    slowdown: float = 1.0
    transaction_prefix: str = "t"
    access_token: str = ""

    @property
    def present_prefix(self) -> str:
        """Prefix of the keys that the clients use at the moment, and of no other keys."""
        return f"{self.prefix}{self.generation}."

    def key(self, number: int, operation: int) -> str:
        """Return the present key with this number, for a new operation."""
        self.generation = operation // OPERATIONS_PER_GENERATION
        key = f"{self.present_prefix}{number}"
        self.keys[key] = None
        return key


class Client:
    """One client. It sends one request after the other, in one session."""

    def __init__(self, shared: SharedState, process: int) -> None:
        self._shared = shared
        self._process = process
        self._connections = Connections(shared.access_token)
        self._token: int | None = None
        self._versions: dict[str, int] = {}

    async def run(self, requests: Iterator[PlannedRequest], stop: asyncio.Event) -> None:
        """Send the planned requests until `stop` is set."""
        try:
            for planned in requests:
                if stop.is_set():
                    break
                await asyncio.sleep(planned.pause_seconds * self._shared.slowdown)
                if (await self.do(planned)).event == "fail":
                    await asyncio.sleep(BACK_OFF_SECONDS)
        finally:
            self.close()

    def close(self) -> None:
        """Close the connections."""
        self._connections.close()

    async def do(self, planned: PlannedRequest, *, key: str | None = None) -> End:
        """Send a planned request, and return its outcome. `key` overrides the planned key."""
        recorder = self._shared.recorder
        number = recorder.next_operation()
        key = key or self._shared.key(planned.key, number)
        names = list(self._shared.hosts)
        first = planned.replica % len(names)
        names = names[first:] + names[:first]
        invocation = self._invocation(planned, number, key, names[0])
        recorder.write(invocation)
        if invocation.kind == "get":
            end = await self._read(invocation, self._shared.hosts[names[0]])
        elif self._shared.producer is not None:
            end = await self._produce(invocation, self._shared.producer)
        else:
            end = await self._write(invocation, [self._shared.hosts[name] for name in names])
        end = replace(end, at=now_ns())
        recorder.write(end)
        self._learn(invocation, end)
        return end

    def _invocation(self, planned: PlannedRequest, number: int, key: str, replica: str) -> Invocation:
        seen = self._versions.get(key)
        condition = "absent" if planned.condition == "version" and seen is None else planned.condition
        if planned.kind == "delete" and condition == "absent":
            condition = None
        tokens = {None: None, "own": self._token, "shared": self._shared.token}
        return Invocation(
            operation=number,
            process=self._process,
            at=now_ns(),
            kind=planned.kind,
            key=key,
            replica=replica,
            value=f"{self._process}-{number}" if planned.kind == "put" else "",
            condition=condition,
            expected=seen if condition == "version" else None,
            level=planned.level,
            max_lag_ms=planned.max_lag_ms,
            token=tokens[planned.token],
            request_id=f"{self._shared.prefix}-request-{self._process}-{number}" if planned.idempotent else None,
        )

    async def _read(self, invocation: Invocation, host: str) -> End:
        target = f"{key_target(invocation.key)}?consistency={invocation.level}"
        if invocation.max_lag_ms is not None:
            target += f"&max_lag_ms={invocation.max_lag_ms}"
        headers = {} if invocation.token is None else {"SLKV-Token": f"{self._shared.log_id}:{invocation.token}"}
        try:
            answer = await self._connections.request(host, "GET", target, headers=headers, timeout_seconds=READ_SECONDS)
        except (NotSent, NoAnswer) as error:
            return _end(invocation, "fail", why=str(error))
        match answer.status:
            case 200 | 404:
                return self._answered(invocation, answer)
            case 410 | 503 | 504:
                return _end(invocation, "fail", answer)
            case _:
                return self._unexpected(invocation, answer)

    async def _produce(self, invocation: Invocation, producer: LogProducer) -> End:
        revision = await producer.append(invocation.key, invocation.value if invocation.kind == "put" else None)
        if revision is None:
            return _end(invocation, "info", why="the brokers did not acknowledge the record in time")
        return _end(invocation, "ok", version=revision, token=revision)

    async def _write(self, invocation: Invocation, hosts: Sequence[str]) -> End:
        deadline = clock.monotonic() + REPEAT_SECONDS
        attempt, doubtful = 0, False
        while True:
            end = await self._attempt(invocation, hosts[attempt % len(hosts)])
            doubtful = doubtful or end.event == "info"
            if end.event == "ok" or invocation.request_id is None or clock.monotonic() > deadline:
                break
            attempt += 1
            await asyncio.sleep(BACK_OFF_SECONDS)
        return replace(end, event="info") if doubtful and end.event == "fail" else end

    async def _attempt(self, invocation: Invocation, host: str) -> End:
        headers = {}
        if invocation.condition == "absent":
            headers["If-None-Match"] = "*"
        elif invocation.condition == "version":
            headers["If-Match"] = f'"{invocation.expected}"'
        if invocation.request_id is not None:
            headers["Idempotency-Key"] = invocation.request_id
        method, body = ("PUT", invocation.value.encode()) if invocation.kind == "put" else ("DELETE", b"")
        target = key_target(invocation.key)
        try:
            answer = await self._connections.request(
                host, method, target, headers=headers, body=body, timeout_seconds=WRITE_SECONDS
            )
        except NotSent as error:
            return _end(invocation, "fail", why=str(error))
        except NoAnswer as error:
            return _end(invocation, "info", why=str(error))
        match answer.status:
            case 204 | 412:
                return self._answered(invocation, answer)
            case 503:
                return _end(invocation, "fail", answer)
            case 504:
                return _end(invocation, "info", answer)
            case _:
                return self._unexpected(invocation, answer)

    def _answered(self, invocation: Invocation, answer: Answer) -> End:
        log_id, _, revision = answer.headers.get("slkv-token", "").rpartition(":")
        if revision and log_id != self._shared.log_id:
            self._shared.unexpected_answers.append(
                f"operation {invocation.operation} was answered from another log: {log_id}"
            )
        version = int(answer.headers.get("etag", "0").strip('"')) or None  # A missing key has the ETag "0".
        if (answer.status == 404) != (answer.headers.get("etag") == '"0"') and invocation.kind == "get":
            return self._unexpected(invocation, answer)
        return _end(
            invocation,
            "ok",
            answer,
            held=answer.status != 412,
            version=version,
            value=answer.body.decode() if answer.status == 200 else "",
            token=int(revision) if revision else None,
        )

    def _unexpected(self, invocation: Invocation, answer: Answer) -> End:
        self._shared.unexpected_answers.append(
            f"{invocation.kind} {invocation.key} (operation {invocation.operation}): {answer}"
        )
        return _end(invocation, "info", answer)

    def _learn(self, invocation: Invocation, end: End) -> None:
        if end.event != "ok":
            return
        if end.token is not None:
            self._token = max(self._token or 0, end.token)
            self._shared.token = max(self._shared.token or 0, end.token)
        if end.version is None or (invocation.kind == "delete" and end.held):
            self._versions.pop(invocation.key, None)
        else:
            self._versions[invocation.key] = end.version


def _end(
    invocation: Invocation,
    event: str,
    answer: Answer | None = None,
    *,
    held: bool = True,
    version: int | None = None,
    value: str = "",
    token: int | None = None,
    why: str = "",
) -> End:
    """Return an outcome without its time, which is set when the outcome is recorded."""
    if answer is not None and event != "ok":
        why = answer.body.decode(errors="replace")[:200]
    return End(
        operation=invocation.operation,
        at=0,
        event="ok" if event == "ok" else "fail" if event == "fail" else "info",
        held=held,
        version=version,
        value=value,
        token=token,
        replayed=answer is not None and answer.is_replayed,
        status=None if answer is None else answer.status,
        why=why,
    )


class Workload:
    """The clients of a run. They send requests until the end of the `async with` block."""

    def __init__(self, shared: SharedState, *, seed: int, clients: int, abilities: Abilities) -> None:
        self.shared = shared
        self._abilities = abilities
        self._stop = asyncio.Event()
        self._clients: Callable[[], list[asyncio.Task[None]]] = lambda: [
            asyncio.create_task(Client(shared, process).run(plan_requests(seed, process, abilities), self._stop))
            for process in range(clients)
        ]
        self._tasks: list[asyncio.Task[None]] = []
        self._auditor = Client(shared, clients)

    async def __aenter__(self) -> "Workload":
        self._tasks = self._clients()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._stop.set()
        await asyncio.gather(*self._tasks)

    async def is_served_by_all(self) -> bool:
        """Write and read at each replica, with the strongest consistency. Return whether all requests were answered."""
        try:
            for number in range(len(self.shared.hosts)):
                for planned in (PlannedRequest(kind="put", key=0, replica=number), self._plan_read(number)):
                    if (await self._auditor.do(planned)).event != "ok":
                        return False
        finally:
            self._auditor.close()
        return True

    def _plan_read(self, replica: int) -> PlannedRequest:
        if self._abilities.linearizable:
            return PlannedRequest(kind="get", key=0, replica=replica, level="linearizable")
        return PlannedRequest(kind="get", key=0, replica=replica, level="bounded", max_lag_ms=0)

    async def read_all(self) -> None:
        """Read every key that was used, so that the history must explain the final state of each key.

        Raises:
            AssertionError: a key can't be read.
        """
        try:
            for number, key in enumerate(self.shared.keys):
                end = await self._auditor.do(self._plan_read(number), key=key)
                assert end.event == "ok", f"{key} can't be read: {end}"
        finally:
            self._auditor.close()

"""The real reconciler in a modelled cluster, in virtual time: Kubernetes, two Kafkas, replicas and their clients.

Each call of the operator has two moments: before it takes effect, and after. A planned `Fault` may strike at any
moment. `ModelCluster.check` plays the clients and asserts the invariants around each of the `STEPS`, and every second.
"""

import asyncio
import base64
import copy
import functools
import itertools
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from enum import Enum, auto
from typing import Any, Final

from sharedlogkv.api.names import MOVE_LABEL
from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeUnavailable, OperatorError, ReplicaUnreachable
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from tests.support.operator.crd import fill_defaults
from tests.support.operator.deployments import (
    DeploymentController,
    is_ready,
    is_terminating,
    list_deployments,
    list_endpoints,
    report_pod,
)
from tests.support.operator.fakes import Manifest
from tests.support.operator.model_replicas import KEY, ModelKafka, ModelReplica
from tests.support.operator.objects import SERVERS, build_resource_body
from tests.support.operator.world import START, WRITES, World

OLD_SERVERS, NEW_SERVERS, TOPIC = SERVERS, "second:9092", "demo.store"
ENCRYPTION: Final = {"secretName": "keys", "key": "first"}

CALL_SECONDS: Final = 0.01
TIMEOUT_SECONDS: Final = 2
DRAIN_SECONDS: Final = 3
RESYNC_SECONDS: Final = 30
BACK_OFF_SECONDS: Final = 5
OUTAGES_SECONDS: Final = (3, 3, 15, 90)
"""After a minute, the operator takes a Kafka for gone."""

MOVE_CALLS: Final = frozenset({"set_writes", "read_content", "read_page", "load_page", "leave", "open_copy"})
STEPS: Final = (WRITES - {"post_event", "annotate_pod"}) | MOVE_CALLS
"""The calls that change the cluster or carry the data."""


class Fault(Enum):
    """An interruption. A fault of a pod hits the leader or, by chance, another pod of its topic."""

    OPERATOR_RESTARTS = auto()
    CALL_FAILS = auto()  # after the call, this is a lost answer
    REQUEST_IS_LATE = auto()  # the operator gives up, and the request arrives afterwards
    OLD_POD_RESTARTS = auto()
    NEW_POD_RESTARTS = auto()
    OLD_POD_IS_DELETED = auto()
    NEW_POD_IS_DELETED = auto()
    OLD_POD_IS_SILENT = auto()  # only to the operator: it still leads and serves
    NEW_POD_IS_SILENT = auto()
    OLD_KAFKA_FAILS = auto()
    NEW_KAFKA_FAILS = auto()
    API_SERVER_FAILS = auto()
    COMMIT_IS_REVERTED = auto()
    RESOURCE_IS_DELETED = auto()  # and applied again


class ModelCluster:
    """One store with two replicas. Use it inside `run`.

    Attributes:
        world: the API server and the operator's settings.
        kafkas: the Kafka clusters by their address.
        replicas: the running processes by their pod's address.
        moments: the names of the moments since `arm`.
        struck: the faults that have had an effect.
        acknowledged: the writes that must never be lost.
        served_topics: the ids of the topics that have answered linearizable reads, in order.
        takes_writes: a write through the Service has succeeded at the last check.
        were_pods_deleted: a deletion of the resource has taken the pods with it.
        transcript: the events so far, for the message of a failure.
    """

    def __init__(self, seed: int = 0) -> None:
        self.world = World()
        self.kafkas = {OLD_SERVERS: ModelKafka(first_id=0), NEW_SERVERS: ModelKafka(first_id=100)}
        self.replicas: dict[str, ModelReplica] = {}
        self.moments: list[str] = []
        self.struck: list[Fault] = []
        self.acknowledged = 0
        self.served_topics: list[str] = []
        self.takes_writes = False
        self.were_pods_deleted = False
        self.transcript: list[str] = []
        self._random = random.Random(seed)
        self._kube = self.world.kube
        self._controller = DeploymentController(self._kube, lambda: self.world.now)
        self._git: list[Manifest] = []
        self._faults: Mapping[int, Fault] = {}
        self._numbers = itertools.count(1)
        self._addresses: dict[str, str] = {}  # by pod name
        self._ends: dict[str, float] = {}  # of terminating pods, by address
        self._outages: dict[object, float] = {}  # the end, for a pod's address, a Kafka or the API server
        self._decided_topics: set[str] = set()
        self._next_bit = 1
        self._hit_addresses: set[str] = set()  # of the processes that a fault ends
        self._bound_id: str | None = None  # when `arm` was called
        self._is_outage_excused = True
        self._was_deleted_after_move = False
        self._tasks: set[asyncio.Task[Any]] = set()
        self._operator: asyncio.Task[None] | None = None
        self._wake = asyncio.Event()
        self.world.change_secret(ENCRYPTION["secretName"], {ENCRYPTION["key"]: base64.b64encode(KEY)})

    # What a test does.

    @asynccontextmanager
    async def run(self, **spec: Any) -> AsyncIterator[None]:
        """Create the store, and wait until it serves. A failure inside the context gets the transcript as a note."""
        self._operator = self._start_task(self._operate(delay_seconds=0))
        try:
            self.commit(kafka={"bootstrapServers": OLD_SERVERS}, replicas=2, **spec)
            await self.wait_until(lambda: self.is_settled, "the first start")
            yield
        except Exception as error:
            error.add_note("\n".join([*self.transcript, *self._describe_conditions()]))
            raise
        finally:
            for task in self._tasks:
                task.cancel()

    def commit(self, **sections: Any) -> None:
        """Replace these top-level fields of the spec in git, and apply it."""
        self._git.append(fill_defaults({**(self._git[-1] if self._git else {}), **sections}))
        self._apply()

    def arm(self, faults: Mapping[int, Fault]) -> None:
        """Count the moments from now on. Each fault strikes at the moment with its number."""
        self.moments, self._faults, self._bound_id = [], faults, self.topic_id

    def disarm(self) -> None:
        """Drop the faults that have not struck yet."""
        self._faults = {}

    def restart_operator(self, **settings: Any) -> None:
        """Replace the operator by one with these fields of its `Config`."""
        self.world.restart_operator(**settings)
        self._strike(Fault.OPERATOR_RESTARTS)

    def end_kafka(self, servers: str) -> None:
        """Stop a Kafka cluster for ever."""
        self._outages[self.kafkas[servers]] = float("inf")
        self.kafkas[servers].is_down = True

    async def wait_until(self, condition: Callable[[], object], what: str, *, seconds: int = 300) -> None:
        """Let the cluster work until the condition holds, and no fault lasts."""
        for _ in range(seconds):
            await self.wait(1)
            if self._is_calm and condition():
                return
        raise AssertionError(f"not within {seconds} s: {what}")

    async def wait(self, seconds: int) -> None:
        """Let the cluster work."""
        for _ in range(seconds):
            await asyncio.sleep(1)
            for task in [task for task in self._tasks if task.done()]:
                self._tasks.remove(task)
                if not task.cancelled():
                    task.result()
            self._tick()
            self.check()

    # What a test sees.

    @property
    def status(self) -> Manifest:
        """The store's status; empty if there is none."""
        return {} if self.world.is_gone() else self.world.body.get("status", {})

    @property
    def topic_id(self) -> str | None:
        """The id of the bound topic."""
        return self.status.get("topic", {}).get("id")

    @property
    def step(self) -> str | None:
        """The step of the latest move."""
        return self.status.get("move", {}).get("step")

    @property
    def problem(self) -> str:
        """The problem of the latest move; empty if it has none."""
        return self.status.get("move", {}).get("problem", "")

    def has_condition(self, type_: str) -> bool:
        """Return True if the condition is True."""
        return any((each["type"], each["status"]) == (type_, "True") for each in self.status.get("conditions", ()))

    @property
    def has_one_deployment(self) -> bool:
        """True if neither a second Deployment nor one of its pods is left."""
        is_pod_left = any(MOVE_LABEL in pod["metadata"]["labels"] for pod in self._kube.pods)
        return [each["metadata"]["name"] for each in list_deployments(self._kube)] == ["store"] and not is_pod_left

    @property
    def is_settled(self) -> bool:
        """True if the store is Ready and takes writes, and only the replicas of the bound topic run."""
        topics = [replica.topic_id for replica in self.replicas.values()]
        is_alone = self.has_one_deployment and topics == [self.topic_id] * self._git[-1]["replicas"]
        return (
            is_alone and self.takes_writes and self.has_condition("Ready") and self.step in (None, "Done", "Cancelled")
        )

    @property
    def has_copy(self) -> bool:
        """True if a replica or a topic still has the store's data."""
        return bool(self._list_copies())

    # The invariants.

    def check(self) -> None:
        """Let the clients use each replica, also outside the Service, and assert the invariants."""
        self._note_decisions()
        for address in self.replicas.keys() - {pod["status"].get("podIP") for pod in self._kube.pods}:
            self._end_process(address)  # `FakeKube` removes the pods of a deleted Deployment at once
        endpoints = [self.replicas[pod["status"]["podIP"]] for pod in list_endpoints(self._kube, "demo", "store")]
        self._is_outage_excused &= all(replica.read_eventually() is None for replica in endpoints)
        if self._was_deleted_after_move and self.world.deployment is None:  # The keeper has gone a moment later.
            self.were_pods_deleted = self._is_outage_excused = True
        assert endpoints or self._is_outage_excused, "the Service has no endpoint"
        self.takes_writes = False
        for replica in self.replicas.values():
            if replica.read_eventually() is None:
                is_harmless = replica not in endpoints or self._is_outage_excused
                assert is_harmless, f"the Service selects {replica.name}, which refuses reads"
                continue
            is_current = self._bound_id is None or replica.topic_id in (self._bound_id, *self._decided_topics)
            assert is_current, f"{replica.name} serves {replica.topic_id}, to which no switch has led"
            if (seen := replica.read_linearizably()) is not None:
                self._check_read(replica, seen)
            if replica.write(self._next_bit):
                self.acknowledged |= self._next_bit
                self._next_bit <<= 1
                self.takes_writes |= replica in endpoints
        assert self.world.is_gone() or self.world.body["spec"] == self._git[-1], "the operator has changed the spec"

    def _check_read(self, replica: ModelReplica, seen: int) -> None:
        if replica.topic_id not in self.served_topics:
            self.served_topics.append(replica.topic_id)
        assert replica.topic_id == self.served_topics[-1], f"{replica.name} serves a topic that the store has left"
        missing = (self.acknowledged & ~seen).bit_count()
        assert not missing, f"{replica.name} lacks {missing} of {self.acknowledged.bit_count()} acknowledged writes"

    def _note_decisions(self) -> None:
        if self.step in ("Switched", "Replacing", "Done"):
            self._decided_topics.add(self.status["move"]["topicId"])
        for kafka in self.kafkas.values():
            self._decided_topics.update(
                log.state.successor.topic_id for log in kafka.logs.values() if log.state.successor
            )

    def _list_copies(self) -> list[int]:
        """Return the writes in each map and each lasting topic, without a copy for which no switch is decided."""
        current = {self._bound_id, *self._decided_topics}
        states = [replica.state for replica in self.replicas.values() if replica.topic_id in current]
        for kafka in self.kafkas.values():
            if self._outages.get(kafka) != float("inf"):
                states += [log.state for topic_id, log in kafka.logs.items() if topic_id in current]
        return [state.writes for state in states if state is not None]

    # Kubernetes.

    def _apply(self) -> None:
        spec = copy.deepcopy(self._git[-1])
        if self.world.is_gone():
            if self.were_pods_deleted and not self.has_copy and "moveFrom" not in spec["topic"]:
                self.acknowledged, self._bound_id = 0, None  # nothing tells this store from a new one
            self._kube.put(build_resource_body(spec=spec, metadata={"uid": f"store-{next(self._numbers)}"}))
        elif self.world.body["spec"] != spec:
            self.world.body["spec"].clear()
            self._kube.change_spec("demo", "store", **spec)
        self._wake.set()

    def _tick(self) -> None:
        """Do one second's work of git, the controllers, the kubelet and the replicas."""
        self._update_clock()
        before = self._describe_pods()
        for kafka in self.kafkas.values():
            kafka.is_down = self._is_out(kafka)
        if not self._is_out(self._kube):
            self._controller.sync()
            if self.world.is_gone():
                self._apply()
        for replica in self._random.sample(list(self.replicas.values()), len(self.replicas)):
            replica.tick()
        for pod in list(self._kube.pods):
            self._run_pod(pod)
        if self._describe_pods() != before:
            self._note(f"pods: {self._describe_pods()}")
            self._wake.set()

    def _run_pod(self, pod: Manifest) -> None:
        address = self._addresses.setdefault(pod["metadata"]["name"], f"10.0.0.{len(self._addresses) + 1}")
        if is_terminating(pod) and self._ends.setdefault(address, self._seconds + DRAIN_SECONDS) <= self._seconds:
            self._end_process(address)
            self._kube.pods.remove(pod)
            return
        if address not in self.replicas:
            self.replicas[address] = ModelReplica(pod, self.kafkas)
        report_pod(pod, address, is_passing=self.replicas[address].passes_probe)

    def _end_process(self, address: str) -> None:
        if (replica := self.replicas.pop(address, None)) is not None:
            replica.resign()
        # A person may ask to rescue a follower's map after the leader's is gone. `onLoss` must wait then.
        if address in self._hit_addresses and self._git[-1]["topic"].get("onLoss") != "Rescue" and self.has_copy:
            self.acknowledged &= max(self._list_copies())
        self._hit_addresses.discard(address)

    # The operator, and its calls.

    async def _operate(self, *, delay_seconds: float) -> None:
        """Run passes as the work queue does: after a change of the spec or of a pod, or when the last pass asks."""
        await asyncio.sleep(delay_seconds)
        reconciler = Reconciler(
            _Proxy(self._call_kube),
            self,
            replica_client=_Proxy(self._call_replica),
            config=self.world.config,
            scaling_registry=self.world.scaling_registry,
            instance="operator-1",
            now=lambda: self.world.now,
        )
        while True:
            self._wake.clear()
            self._update_clock()
            seconds = BACK_OFF_SECONDS
            with suppress(OperatorError):
                result = await reconciler.reconcile("demo", "store")
                seconds = BACK_OFF_SECONDS if result.backs_off else result.after_seconds
            with suppress(TimeoutError):
                await asyncio.wait_for(self._wake.wait(), max(1, seconds or RESYNC_SECONDS))

    @asynccontextmanager
    async def borrow(self, bootstrap_servers: str, *_: object) -> AsyncIterator["_Proxy"]:
        """See `KafkaClusters`."""
        async with self.kafkas[bootstrap_servers].borrow(bootstrap_servers) as kafka:
            yield _Proxy(functools.partial(self._call_kafka, kafka))

    async def _call_kube(self, name: str, *arguments: Any, **options: Any) -> Any:
        send = functools.partial(getattr(self._kube, name), *arguments, **options)
        return await self._call(name, send, self._kube, KubeUnavailable)

    async def _call_kafka(self, kafka: ModelKafka, name: str, *arguments: Any, **options: Any) -> Any:
        assert name != "delete_topic", "the operator deletes a topic"
        send = functools.partial(getattr(kafka, name), *arguments, **options)
        return await self._call(name, send, kafka, KafkaUnavailable)

    async def _call_replica(self, name: str, address: str, _login: object, **options: Any) -> Any:
        async def send() -> Any:
            if address not in self.replicas:
                raise ReplicaUnreachable("the connection is refused")
            if name in MOVE_CALLS:
                self._note(f"  at {self.replicas[address].name}: {str(options)[:100]}")
            return getattr(self.replicas[address], name)(**options)

        return await self._call(name, send, address, ReplicaUnreachable)

    async def _call(self, name: str, send: Callable[[], Awaitable[Any]], server: object, error: type[Exception]) -> Any:
        fault = await self._reach_moment(f"before {name}")
        if fault is Fault.REQUEST_IS_LATE:
            self._start_task(self._deliver_late(name, send))
        if fault in (Fault.CALL_FAILS, Fault.REQUEST_IS_LATE) or self._is_out(server):
            await asyncio.sleep(TIMEOUT_SECONDS)
            self._update_clock()
            raise error(f"no answer to {name}")
        if name in STEPS:
            self._note(f"{len(self.moments) - 1}: {name}")
        move = self.status.get("move")
        answer = await send()
        if self.status.get("move") != move:
            self._note(f"  move: {self.status.get('move')}")
        if await self._reach_moment(f"after {name}") in (Fault.CALL_FAILS, Fault.REQUEST_IS_LATE):
            raise error(f"no answer to {name}")
        return answer

    async def _deliver_late(self, name: str, send: Callable[[], Awaitable[Any]]) -> None:
        await asyncio.sleep(TIMEOUT_SECONDS + self._random.uniform(0, 10))
        self._note(f"the late {name} arrives")
        with suppress(OperatorError):
            await send()
        self.check()

    async def _reach_moment(self, moment: str) -> Fault | None:
        fault = self._faults.get(len(self.moments))
        self.moments.append(moment)
        if moment.split()[1] in STEPS or fault is not None:
            self.check()
        if fault is not None:
            self._note(f"{len(self.moments) - 1}: {fault.name} {moment}")
            self._strike(fault)
        if fault is not None or moment.removeprefix("before ") in STEPS:
            await asyncio.sleep(CALL_SECONDS)
        return fault

    # Faults.

    def _strike(self, fault: Fault) -> None:
        self.struck.append(fault)
        match fault:
            case Fault.OPERATOR_RESTARTS:
                self._operator.cancel()
                self._operator = self._start_task(self._operate(delay_seconds=self._random.choice((1, 10))))
            case Fault.OLD_KAFKA_FAILS | Fault.NEW_KAFKA_FAILS:
                servers = OLD_SERVERS if fault is Fault.OLD_KAFKA_FAILS else self._git[-1]["kafka"]["bootstrapServers"]
                self._begin_outage(self.kafkas[servers])
                self.kafkas[servers].is_down = True
            case Fault.API_SERVER_FAILS:
                self._begin_outage(self._kube)
            case Fault.COMMIT_IS_REVERTED if "deletionTimestamp" not in self._get_metadata():
                self._git.append(self._git[0])
                self._apply()
            case Fault.RESOURCE_IS_DELETED if not self.world.is_gone():
                self._delete_resource()
            case _ if "_POD_" in fault.name:
                self._strike_pod(fault)

    def _delete_resource(self) -> None:
        is_guarded = self.has_condition("LastCopy") and self.struck == [Fault.RESOURCE_IS_DELETED]
        self._was_deleted_after_move = self.step in ("Done", "Cancelled") and not self.has_condition("LastCopy")
        self._kube.delete("demo", "store", now=self.world.now.isoformat())
        assert self.world.deployment is not None or not is_guarded, "the deletion has ended the last copy"
        self.were_pods_deleted |= self.world.deployment is None
        self._is_outage_excused |= not list_endpoints(self._kube, "demo", "store")
        self._wake.set()

    def _strike_pod(self, fault: Fault) -> None:
        is_old = fault.name.startswith("OLD")
        addresses = [key for key, each in self.replicas.items() if (each.topic_id == self._bound_id) == is_old]
        leaders = [
            key for key in addresses if (each := self.replicas[key]).state and each.state.last_leader == each.name
        ]
        if not addresses:
            self.struck.pop()
            return
        address = self._random.choice([*addresses, *leaders, *leaders])
        pod = next(pod for pod in self._kube.pods if pod["status"].get("podIP") == address)
        self._note(f"  it hits {pod['metadata']['name']}")
        if fault.name.endswith("SILENT"):
            self._begin_outage(address)
            return
        self._hit_addresses.add(address)
        if fault.name.endswith("DELETED"):
            self._controller.delete_pod(pod)
        else:
            self._end_process(address)
            report_pod(pod, address, is_passing=False)
        self._is_outage_excused |= not list_endpoints(self._kube, "demo", "store")
        self._wake.set()

    def _begin_outage(self, server: object) -> None:
        self._outages[server] = max(self._outages.get(server, 0), self._seconds + self._random.choice(OUTAGES_SECONDS))

    def _is_out(self, server: object) -> bool:
        return self._outages.get(server, 0) > self._seconds

    @property
    def _is_calm(self) -> bool:
        """True if only the operator has work left, and each passing outage has ended."""
        is_out = any(self._seconds < end < float("inf") for end in self._outages.values())
        return not is_out and self._tasks == {self._operator} and "deletionTimestamp" not in self._get_metadata()

    # Helpers.

    @property
    def _seconds(self) -> float:
        return asyncio.get_running_loop().time()

    def _update_clock(self) -> None:
        self.world.now = START + timedelta(seconds=self._seconds)

    def _get_metadata(self) -> Manifest:
        return {} if self.world.is_gone() else self.world.body["metadata"]

    def _start_task(self, work: Any) -> asyncio.Task[Any]:
        self._tasks.add(task := asyncio.create_task(work))
        return task

    def _note(self, text: str) -> None:
        self.transcript.append(f"{self._seconds:7.2f} {text}")

    def _describe_pods(self) -> str:
        marks = ["-" if is_terminating(pod) else "+" if is_ready(pod) else "?" for pod in self._kube.pods]
        return " ".join(mark + pod["metadata"]["name"] for mark, pod in zip(marks, self._kube.pods, strict=True))

    def _describe_conditions(self) -> list[str]:
        conditions = self.status.get("conditions", ())
        return [f"{each['type']}={each['status']} {each['reason']}: {each['message']}" for each in conditions]


class _Proxy:
    """A client that passes each call, with the method's name first, to one function."""

    def __init__(self, call: Callable[..., Awaitable[Any]]) -> None:
        self._call = call

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        return functools.partial(self._call, name)

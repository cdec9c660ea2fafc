"""A model of replicas and their topics, as far as a move concerns them (ADR 60, and the admin port's routes).

The store's data is a set of numbered writes, kept as the bits of an integer. Each request is atomic.
"""

import json
from dataclasses import dataclass, field, replace
from typing import Final

from msgspec import UNSET

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import (
    DigestStatus,
    KeyRef,
    KeysStatus,
    LogStatus,
    MapStatus,
    OwnershipStatus,
    ReplicaStatus,
    RestoreProgress,
    StoreStatus,
    Successor,
)
from sharedlogkv.inputs.topic_keys import KEY_BYTES, derive_key_id
from sharedlogkv_operator.clients.replicas import Content, Page
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.errors import ReplicaRefused, ReplicaUnreachable
from sharedlogkv_operator.core.model.pods import read_variables
from sharedlogkv_replica.core.leadership.ownership import LEFT_SUFFIX
from sharedlogkv_replica.replication.status import FEATURES
from tests.support.operator.fakes import FakeKafka, Manifest
from tests.support.operator.statuses import build_replica_status, view_election

KEY: Final = bytes(KEY_BYTES)
"""The only encryption key."""

PAGES: Final = 2


@dataclass(frozen=True, slots=True)
class State:
    """The result of applying a log, up to some record."""

    writes: int = 0
    restore: str = "None"
    opened_with: str | None = None  # the content with which a move has finished the restore
    is_stop_recorded: bool = False
    successor: Successor | None = None
    owner: str | None = None
    is_encrypted: bool = False
    last_leader: str | None = None
    term: int = 0
    position: int = 0

    @property
    def content(self) -> str:
        """The digest that a source and its complete copy share."""
        return f"{self.writes.bit_count()}-{hash(self.writes):x}"


@dataclass(slots=True)
class Log:
    """The records of one topic, and the replica that leads on it."""

    state: State = field(default_factory=State)
    leader: "ModelReplica | None" = None


class ModelKafka(FakeKafka):
    """A Kafka cluster with the records of its topics, by topic id."""

    def __init__(self, first_id: int) -> None:
        super().__init__()
        self.created = first_id
        self.is_down = False
        self.logs: dict[str, Log] = {}

    def add_topic(self, name: str, **settings) -> str:
        topic_id = super().add_topic(name, **settings)
        self.logs[topic_id] = Log()
        return topic_id

    def lose_topic(self, name: str) -> None:
        """Delete a topic without the operator."""
        del self.logs[self.topics.pop(name).id]


class ModelReplica:
    """The process in one pod. `state` is None until it has read its log."""

    def __init__(self, pod: Manifest, kafkas: dict[str, ModelKafka]) -> None:
        variables = read_variables(pod)
        arguments = pod["spec"]["containers"][0].get("args", ())
        self.name: str = pod["metadata"]["name"]
        self.topic_id = variables[names.ENV_TOPIC_ID]
        self.kafka = kafkas[variables[constants.ENV_LOG].split("/")[2]]
        self.key_name = variables.get(constants.ENV_ENCRYPTION_KEY)
        self.state: State | None = None
        self.unavailable_seconds = 0
        self._owner = variables[constants.ENV_OWNER]
        self._awaits_restore = constants.ENV_AWAIT_RESTORE in variables
        self._is_moving_in = "--moving-in=true" in arguments or variables.get("SLKV_REPLICA_MOVING_IN") == "true"
        self._has_served = False
        self._is_lost = False
        self._refusal: str | None = None
        self._stop_request: bool | None = None  # until the log has it
        self._decided: Successor | None = None

    # What the replica knows.

    @property
    def log(self) -> Log | None:
        """The log, while the replica can read it and append to it."""
        return None if self.kafka.is_down else self.kafka.logs.get(self.topic_id)

    @property
    def successor(self) -> Successor | None:
        """The topic to which the store has moved."""
        return self._decided or (self.state and self.state.successor)

    @property
    def is_restoring(self) -> bool:
        """True while the replica refuses its clients for a restore."""
        restore = self.state and self.state.restore
        return restore in ("Awaited", "Running") or (restore == "None" and self._awaits_restore)

    @property
    def passes_probe(self) -> bool:
        """The result of `/readyz`."""
        return self._has_served and not (self._is_moving_in and self.is_restoring)

    @property
    def _is_stopped(self) -> bool:
        return bool(self._stop_request or self.successor or (self.state and self.state.is_stop_recorded))

    @property
    def _leader(self) -> "ModelReplica | None":
        return self.log and self.log.leader

    # Its own work.

    def tick(self) -> None:
        """Do the work of one second: follow the log, append pending records, and claim a free leadership."""
        self.unavailable_seconds = self.unavailable_seconds + 1 if self.log is None else 0
        self._is_lost |= not self.kafka.is_down and self.log is None
        if (log := self.log) is None:
            return
        if log.state.owner is not None and log.state.is_encrypted != (self.key_name is not None):
            self._refusal = "TopicEncrypted" if log.state.is_encrypted else "TopicNotEncrypted"
            return
        self.state = log.state
        self._has_served |= log.state.successor is None
        self._append_requests()
        if self.successor is not None:
            self.resign()
        elif log.leader is None:
            log.leader = self
            restore = "Awaited" if self.is_restoring and log.state.restore == "None" else log.state.restore
            self._append(owner=self._owner, is_encrypted=self.key_name is not None)
            self._append(last_leader=self.name, term=log.state.position, restore=restore)

    def resign(self) -> None:
        """Give up the leadership, as at the end of the process."""
        if (log := self.kafka.logs.get(self.topic_id)) is not None and log.leader is self:
            log.leader = None

    def _append(self, **changes) -> None:
        log = self.log
        self.state = log.state = replace(log.state, position=log.state.position + 1, **changes)
        self.kafka.end_offsets[self.topic_id] = log.state.position

    def _append_requests(self) -> None:
        if self.log is None or self.state is None or self.log.state.successor is not None:
            return
        if self._decided is not None:
            self._append(successor=self._decided)
        elif self._stop_request is not None:
            self._append(is_stop_recorded=self._stop_request)
            self._stop_request = None

    # Clients.

    def read_eventually(self) -> int | None:
        """Return the writes in the map; None if the read is refused."""
        return self.state.writes if self._has_served and not self.is_restoring else None

    def read_linearizably(self) -> int | None:
        """Return the writes in the log; None if the read is refused."""
        leader = self._leader
        if leader is None or self.read_eventually() is None or self.successor or leader.successor:
            return None
        return None if self.log.state.successor else self.log.state.writes

    def write(self, bit: int) -> bool:
        """Return True if the write is acknowledged. Only the leader has applied it then."""
        leader = self._leader
        if self.read_linearizably() is None or self._is_stopped or leader._is_stopped:
            return False
        if self.log.state.is_stop_recorded:
            return False
        leader._append(writes=self.log.state.writes | bit)
        return True

    # The admin port. The methods are those of `ReplicaClient`, without the address and the login.

    def read_status(self) -> ReplicaStatus:
        log = LogStatus(
            id=self.state and self.topic_id,
            position=self.state.position if self.state else 0,
            lag_seconds=self.unavailable_seconds,
            unavailable_seconds=self.unavailable_seconds,
        )
        common = {"name": self.name, "features": FEATURES, "apis": ("http", "etcd"), "write_mode": "Leader", "log": log}
        common["writes"] = "Stopped" if self._is_stopped else "Accepted"
        common["successor"] = self.successor or UNSET
        if self.key_name is not None:
            key = KeyRef(self.key_name, derive_key_id(KEY))
            common["encryption"] = KeysStatus(key, (key,), (key,) if self.state and self.state.owner else ())
        if (state := self.state) is None:
            reason = "LogRefused" if self._is_lost else "LogUnavailable" if self.unavailable_seconds else "Starting"
            return build_replica_status(self._refusal or reason, **common)
        leader = self._leader if self.successor is None else None
        warnings = {Reason.TOPIC_LOST: self._is_lost, Reason.WRITES_STOPPED: self._is_stopped and not self.successor}
        owner = state.owner and state.owner + (LEFT_SUFFIX if state.successor else "")
        return build_replica_status(
            "Serving" if self._has_served else "LogOwnedElsewhere",
            warnings={reason: "see the model" for reason, applies in warnings.items() if applies},
            leader=view_election(self.name, leader and leader.name, state.term),
            last_leader=state.last_leader or UNSET,
            ownership=OwnershipStatus(owner, owner and self.topic_id, owner and "store-id"),
            restore=RestoreProgress("Awaited" if self.is_restoring and state.restore == "None" else state.restore, 0),
            digest=DigestStatus("matches"),
            map=MapStatus(last_copy=self._is_lost, detached=self._is_lost),
            store=StoreStatus(id="store-id", revision=state.writes.bit_length(), keys=state.writes.bit_count()),
            **common,
        )

    def set_writes(self, *, stops: bool) -> None:
        self._stop_request = stops
        self._append_requests()

    def read_content(self) -> Content:
        state = self._require_map()
        return Content(state.content, state.writes.bit_count())

    def read_page(self, *, cursor: str | None) -> Page:
        writes, number = self._require_map().writes, int(cursor or 0)
        if not self._is_stopped:
            raise ReplicaRefused("the writes are not stopped")
        size = writes.bit_length() // PAGES + 1
        part = writes & (((1 << size) - 1) << (number * size))
        following = str(number + 1) if number + 1 < PAGES else None
        return Page(json.dumps([number, f"{part:x}"]).encode(), following, part.bit_count())

    def load_page(self, *, data: bytes) -> None:
        leader = self._require_leader()
        if not self.is_restoring:
            raise ReplicaRefused("no restore is awaited")
        number, part = json.loads(data)
        leader._append(restore="Running", writes=int(part, 16) | (self.log.state.writes if number else 0))
        self.state = leader.state

    def leave(self, *, successor: Successor, content: str | None, is_decided: bool) -> None:
        if self.log is not None and self.state is not None:
            self.state = self.log.state
        if self.successor is not None and self.successor.topic_id != successor.topic_id:
            raise ReplicaRefused(f"the store has left for {self.successor}")
        if is_decided:
            self._decided = successor
            self._append_requests()
        elif self._require_map().successor is None:
            if self._require_leader() is not self:
                raise ReplicaUnreachable("the replica says 503: it does not lead")
            if not self._is_stopped or content not in (None, self.state.content):
                raise ReplicaRefused("the writes are not stopped, or the content differs")
            self._append(successor=successor)

    def open_copy(self, *, content: str) -> None:
        leader = self._require_leader()
        if self.state.opened_with != content:
            if self.state.restore != "Running" or self.state.content != content:
                raise ReplicaRefused("the copy has another content")
            leader._append(restore="Finished", opened_with=content)
            self.state = leader.state

    def _require_map(self) -> State:
        if self.state is None:
            raise ReplicaUnreachable("the replica says 503: it has no map")
        return self.state

    def _require_leader(self) -> "ModelReplica":
        """Return the leader, after catching up with it."""
        self._require_map()
        if (leader := self._leader) is None:
            raise ReplicaUnreachable("the replica says 503: nobody leads")
        self.state = self.log.state
        return leader

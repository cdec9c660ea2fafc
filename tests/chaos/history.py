"""The history of a run: all requests and answers, as JSON lines. All checks use it.

An operation has one line `invoke`, and then at most one line with its outcome:

- `ok`: it was answered.
- `fail`: it certainly had no effect.
- `info`: its outcome is unknown, and it may still take effect. An operation without an outcome counts as `info`.

Lines `note` contain the actions of the nemesis. Times are nanoseconds of one monotonic clock.
"""

import dataclasses
import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Literal, Self, TypeAlias

from sharedlogkv_replica.aio import clock

Kind: TypeAlias = Literal["put", "delete", "get"]
Level: TypeAlias = Literal["eventual", "bounded", "linearizable"]
ConditionKind: TypeAlias = Literal["absent", "version"]
EndKind: TypeAlias = Literal["ok", "fail", "info"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Invocation:
    """The request of a client, before it is sent.

    Attributes:
        operation: number of the operation.
        process: number of the client. A client sends one request after the other.
        at: time before the first byte is sent, in ns.
        kind: kind of the request.
        key: the key.
        value: value of a put. No other put of the run has the same value.
        condition: condition of a write: `absent` (If-None-Match: *), `version` (If-Match), or none.
        expected: version of the condition `version`.
        level: consistency level of a read.
        max_lag_ms: maximum lag of a bounded read.
        token: revision in the token of the request; None without a token.
        request_id: the `Idempotency-Key`, which is the same for all attempts; None without one.
        replica: name of the replica that gets the first attempt.
    """

    operation: int
    process: int
    at: int
    kind: Kind
    key: str
    replica: str = ""
    value: str = ""
    condition: ConditionKind | None = None
    expected: int | None = None
    level: Level | None = None
    max_lag_ms: int | None = None
    token: int | None = None
    request_id: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class End:
    """The outcome of an operation.

    Attributes:
        operation: number of the operation.
        at: time at which the answer had arrived, in ns.
        event: `ok`, `fail` or `info`.
        held: False if the condition of a write did not hold.
        version: version that was written or read, or for which the condition failed; None if the key did not exist.
            With a leader, the deletion of a missing key changes nothing, and names the store's revision.
        replayed: True for the answer to a repeated request. If the condition failed, it names no version.
        value: the value that was read.
        token: revision in the token of the answer.
        status: HTTP status of the last answer; None without an answer.
        why: description of an error, for people.
    """

    operation: int
    at: int
    event: EndKind
    held: bool = True
    version: int | None = None
    replayed: bool = False
    value: str = ""
    token: int | None = None
    status: int | None = None
    why: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Note:
    """An action of the nemesis at the time `at`, in ns."""

    at: int
    text: str


Event: TypeAlias = Invocation | End | Note


@dataclass(frozen=True, slots=True)
class Operation:
    """An invocation and its outcome. `end` is None if there is no outcome."""

    invocation: Invocation
    end: End | None

    @property
    def outcome(self) -> EndKind:
        """Kind of the outcome; `info` if there is none."""
        return "info" if self.end is None else self.end.event

    @property
    def written(self) -> int | None:
        """Version that the operation has certainly written; None for reads, failed writes and unknown outcomes."""
        if self.end is None or self.invocation.kind == "get" or self.end.event != "ok" or not self.end.held:
            return None
        return self.end.version


def now_ns() -> int:
    """Return the time for a history. In a simulation, it is virtual."""
    return int(clock.monotonic() * 1e9)


def encode(event: Event) -> str:
    """Return the line of an event, without the fields that are None."""
    kind = {Invocation: {"event": "invoke"}, Note: {"event": "note"}, End: {}}[type(event)]
    values = ((field.name, getattr(event, field.name)) for field in dataclasses.fields(event))
    return json.dumps(kind | {name: value for name, value in values if value is not None})


def decode(line: str) -> Event:
    """Return the event in a line.

    Raises:
        ValueError: the line is not part of a history.
    """
    fields = json.loads(line)
    try:
        match fields.get("event"):
            case "invoke":
                return Invocation(**{name: value for name, value in fields.items() if name != "event"})
            case "note":
                return Note(at=fields["at"], text=fields["text"])
            case _:
                return End(**fields)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a line of a history: {line}") from error


def read(path: Path) -> list[Event]:
    """Return all events of a file, in the order in which they were written."""
    with path.open() as lines:
        return [decode(line) for line in lines]


def operations(events: Iterable[Event]) -> list[Operation]:
    """Return the operations of a history, in the order of their invocations."""
    events = list(events)
    ends = {event.operation: event for event in events if isinstance(event, End)}
    invocations = (event for event in events if isinstance(event, Invocation))
    return sorted(
        (Operation(invocation, ends.get(invocation.operation)) for invocation in invocations),
        key=lambda op: op.invocation.at,
    )


def acknowledged(history: Iterable[Operation]) -> Iterator[tuple[int, Operation]]:
    """Yield each acknowledged write, with its version."""
    for operation in history:
        if (version := operation.written) is not None:
            yield version, operation


class Recorder:
    """Records a history during a run. Use it from one event loop only.

    Attributes:
        path: the file.
        events: the events so far.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self.events: list[Event] = []
        self._writes: set[int] = set()
        self._file = path.open("w")
        self._operations = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._file.close()

    def next_operation(self) -> int:
        """Return a new operation number."""
        self._operations += 1
        return self._operations

    def write(self, event: Event) -> None:
        """Add an event."""
        self.events.append(event)
        if isinstance(event, Invocation) and event.kind != "get":
            self._writes.add(event.operation)
        self._file.write(encode(event) + "\n")

    @property
    def mark(self) -> int:
        """The present position in the history. Other methods and checks use it to select later events."""
        return len(self.events)

    def writes_ended(self, *outcomes: EndKind, since: int = 0) -> list[End]:
        """Return the outcomes of writes after the mark `since`, if they are of one of these kinds."""
        return list(self._ends(self.events[since:], outcomes))

    def reads_ended(self, *outcomes: EndKind, since: int = 0) -> list[End]:
        """Return the outcomes of reads after the mark `since`, if they are of one of these kinds."""
        ends = (event for event in self.events[since:] if isinstance(event, End))
        return [end for end in ends if end.event in outcomes and end.operation not in self._writes]

    def last_acknowledged(self, *, before: int) -> End | None:
        """Return the outcome of the last acknowledged write before a mark; None if there is none."""
        return next(self._ends(reversed(self.events[:before]), ("ok",)), None)

    def _ends(self, events: Iterable[Event], outcomes: Sequence[EndKind]) -> Iterator[End]:
        for event in events:
            if isinstance(event, End) and event.event in outcomes and event.operation in self._writes:
                yield event

    def note(self, text: str) -> None:
        """Add an action of the nemesis."""
        self.write(Note(at=now_ns(), text=text))

    def flush(self) -> None:
        """Write all events to the file."""
        self._file.flush()

"""The requests of the transaction clients, lease holders and watchers, with their answers.

Times are nanoseconds of the monotonic clock. `sent_at` is before the first byte of the first attempt, and `answered_at`
is after the last byte of the answer. Requests that certainly had no effect are not recorded.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

NEW_LEASE: Final = "new"
"""Stands for the lease of a put with `?ttl=` whose answer was lost."""


def group_of(key: str) -> str:
    """Return the group of a key: its prefix up to the first dot. A transaction or a lease stays within one group."""
    return "".join(key.partition(".")[:2])


@dataclass(frozen=True, slots=True)
class Item:
    """A key in an answer or in the topic. `version` is the revision that wrote it."""

    key: str
    value: str
    version: int
    lease: str | None = None


@dataclass(frozen=True, slots=True)
class Keys:
    """One key, or all keys that begin with `key`."""

    key: str
    is_prefix: bool = False

    def __contains__(self, key: str) -> bool:
        return key.startswith(self.key) if self.is_prefix else key == self.key


@dataclass(frozen=True, slots=True)
class PutStep:
    """A put in a transaction. No other put of the run has the same value."""

    key: str
    value: str
    lease: str | None = None


@dataclass(frozen=True, slots=True)
class DeleteStep:
    """A deletion in a transaction."""

    key: str


Step: TypeAlias = PutStep | DeleteStep | Keys
"""An operation of a transaction. `Keys` stands for a get."""

StepResult: TypeAlias = Sequence[Item] | int | None
"""The items of a get, the number of deleted keys, or None for a put."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TxnAnswer:
    """The answer to a transaction. `results` is None if the request was a repetition."""

    answered_at: int
    succeeded: bool
    revision: int
    results: Sequence[StepResult] | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Txn:
    """A transaction.

    Each branch that writes has a put with a unique value. So the topic shows whether and when the branch took effect.

    Attributes:
        client: number of the client.
        sent_at: start of the first attempt.
        conditions: the expected version of each key; 0 if the key must not exist.
        then: the steps if all conditions hold.
        otherwise: the steps if a condition fails; None if the request has no `else`.
        answer: None if the outcome is unknown.
    """

    client: int
    sent_at: int
    conditions: Mapping[str, int] = field(default_factory=dict)
    then: Sequence[Step]
    otherwise: Sequence[Step] | None = None
    answer: TxnAnswer | None = None

    @property
    def group(self) -> str:
        """Group of all keys of the transaction."""
        return group_of(self.then[0].key)

    @property
    def puts(self) -> list[PutStep]:
        """The puts of both branches."""
        return [step for step in [*self.then, *(self.otherwise or ())] if isinstance(step, PutStep)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """An answered list with all its pages, or an answered read of one key.

    Attributes:
        client: number of the client.
        sent_at: start of the request for the first page.
        answered_at: arrival of the first page.
        keys: the requested keys.
        is_linearizable: False for an eventual read.
        is_past: True if the request named `revision`.
        revision: the revision that the items must show.
        token: revision in the token of the first page.
        items: the items of all pages.
    """

    client: int
    sent_at: int
    answered_at: int
    keys: Keys
    is_linearizable: bool
    is_past: bool = False
    revision: int
    token: int
    items: Sequence[Item]


LeaseOutcome: TypeAlias = Literal["confirmed", "not-found", "unknown"]


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaseRequest:
    """A grant, keepalive or revocation. A grant is recorded only if it was answered. A put with `?ttl=` is a grant."""

    kind: Literal["grant", "keepalive", "revoke"]
    lease: str
    ttl_seconds: int
    sent_at: int
    answered_at: int
    outcome: LeaseOutcome = "confirmed"


@dataclass(frozen=True, slots=True)
class KeyEvent:
    """An event of a watch. `item` is None for a deletion. `previous` never has a lease."""

    key: str
    item: Item | None
    previous: Item | None = None


@dataclass(frozen=True, slots=True)
class WatchLine:
    """A line of a watch after its first line, received at the time `at`. A progress line has no events."""

    at: int
    revision: int
    events: Sequence[KeyEvent] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedWatch:
    """One watch request at one replica.

    Attributes:
        client: number of the watcher.
        replica: name of the replica.
        keys: the watched keys.
        has_previous: True for `previous=true`.
        after: the watch must have every event after this revision.
        is_moved: True if the watcher has received the events up to `after` from another replica.
        lines: the lines so far.
    """

    client: int
    replica: str
    keys: Keys
    has_previous: bool
    after: int
    is_moved: bool = False
    lines: list[WatchLine] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class HistoryRefusal:
    """A 410 `history-gone` for a watch from `revision`, or for a read at `revision`."""

    replica: str
    revision: int
    oldest_revision: int


@dataclass(slots=True)
class Observations:
    """Everything that the clients have seen.

    Attributes:
        first_list: a list of all keys before the first write.
    """

    first_list: Snapshot
    transactions: list[Txn] = field(default_factory=list)
    snapshots: list[Snapshot] = field(default_factory=list)
    lease_requests: list[LeaseRequest] = field(default_factory=list)
    watches: list[RecordedWatch] = field(default_factory=list)
    refusals: list[HistoryRefusal] = field(default_factory=list)

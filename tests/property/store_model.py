"""A plain model of transactions and leases, and random transactions for it.

The model shares no logic with the planner. It copies its whole state for each transaction, and keeps no index.
"""

from dataclasses import dataclass, field, replace
from random import Random
from typing import Final, NamedTuple

from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, Revision
from sharedlogkv_replica.core.writes.transactions import (
    Compact,
    Condition,
    Delete,
    DescribeLease,
    ExpireLease,
    Get,
    GrantLease,
    KeepLeaseAlive,
    LeaseState,
    Operation,
    OperationResult,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    RevokeLease,
    Transaction,
    TransactionResult,
    check_transaction,
)
from sharedlogkv_replica.errors import (
    FutureRevision,
    InvalidTransaction,
    LeaseNotFound,
    QuotaExceeded,
    RevisionCompacted,
    StoreFull,
    TransactionTooLarge,
)

KEYS: Final = (b"a", b"a/1", b"a/2", b"a/3", b"a0", b"b", b"\xff")
PREFIXES: Final = (b"", b"a", b"a/", b"b", b"c", b"\xff")
VALUES: Final = (b"", b"1", b"2", b"v" * 200)
RANGES: Final = ((b"", None), (b"a", b"b"), (b"a/", b"a0"), (b"a/2", b"b\x00"), (b"a/2", b"a/3"), (b"\xff", None))
LEASES: Final = tuple(LeaseId(digit * 16) for digit in "0af")
UNLIMITED: Final = 1 << 40


class ModelValue(NamedTuple):
    """The value of a key, with etcd's `mod_revision`, `create_revision` and `version`."""

    value: bytes
    revision: int
    created: int
    writes: int
    lease: LeaseId = NO_LEASE

    @property
    def stored(self) -> tuple[bytes, bytes]:
        """The header `slkv-rev` and the value, as the map must have them."""
        is_short = self.writes == 1 and not self.lease
        rev = f"{self.revision}" if is_short else f"{self.revision} {self.created} {self.writes} {self.lease}"
        return rev.strip().encode(), self.value


class ModelLease(NamedTuple):
    """A lease. Its deadline is None until the leader has started its timer."""

    ttl_seconds: int
    user: str
    ends_when_empty: bool
    deadline: float | None = None


@dataclass
class StoreModel:
    """The content of a store at one revision, its limits, and in `states` its keys at the revisions that it knows."""

    revision: int = 1
    keys: dict[bytes, ModelValue] = field(default_factory=dict)
    leases: dict[LeaseId, ModelLease] = field(default_factory=dict)
    max_bytes: int = UNLIMITED
    quotas: dict[tuple[bytes, bytes | None], int] = field(default_factory=dict)
    max_keys_of_lease: int = UNLIMITED
    compact_revision: int = 0
    states: dict[int, dict[bytes, ModelValue]] = field(default_factory=lambda: {1: {}}, repr=False)

    @property
    def size_bytes(self) -> int:
        """The size that `max_bytes` limits, with a fixed overhead for each key and each lease."""
        return sum(len(key) + len(found.value) + 300 for key, found in self.keys.items()) + 600 * len(self.leases)

    @property
    def stored(self) -> dict[bytes, tuple[bytes, bytes]]:
        """Header and value of each key, in the order of the keys."""
        return {key: self.keys[key].stored for key in sorted(self.keys)}

    def used_bytes(self, start: bytes, end: bytes | None) -> int:
        """Return the size that a quota of this range limits."""
        keys = [key for key in self.keys if start <= key and (end is None or key < end)]
        return sum(len(key) + len(self.keys[key].value) + 300 for key in keys)

    def exceeds_quota(self, before: "StoreModel") -> bool:
        """Return whether a range has grown since `before`, and is above its quota."""
        return any(self.used_bytes(*keys) > max(before.used_bytes(*keys), most) for keys, most in self.quotas.items())

    def keys_of(self, lease: LeaseId) -> list[bytes]:
        """Return the keys of a lease in their order."""
        return sorted(key for key, found in self.keys.items() if found.lease == lease)

    def copy(self) -> "StoreModel":
        """Return an independent copy."""
        return replace(self, keys=dict(self.keys), leases=dict(self.leases))

    def run(self, transaction: Transaction, *, now: float) -> tuple["StoreModel", TransactionResult]:
        """Return the state after a transaction, and its result. Raises the errors of `BatchPlanner.add`."""
        after = self.copy()
        succeeded = all(self._holds(condition) for condition in transaction.conditions)
        branch = transaction.then if succeeded else transaction.otherwise
        results = tuple(after._run(operation, transaction, now) for operation in branch)
        has_new_lease = any(isinstance(each, GrantLease) or getattr(each, "ttl_seconds", 0) for each in branch)
        has_records = after.finish(self, has_new_lease=has_new_lease)
        return after, TransactionResult(Revision(after.revision), succeeded, results, has_records)

    def finish(self, before: "StoreModel", *, has_new_lease: bool) -> bool:
        """End the transaction that has changed a copy of `before`. Return whether it has records."""
        for lease_id, lease in list(self.leases.items()):
            if lease.ends_when_empty and not self.keys_of(lease_id):
                del self.leases[lease_id]
        if self.exceeds_quota(before):
            raise QuotaExceeded("a range is above its quota")
        creates = has_new_lease or bool(self.keys.keys() - before.keys.keys())
        if self.size_bytes > max(before.size_bytes, self.max_bytes if creates else self.max_bytes * 11 // 10):
            raise StoreFull
        if self.keys != before.keys:
            self.revision += 1
            self.states = self.states | {self.revision: self.keys}
            return True
        return self.leases.keys() != before.leases.keys() or self.compact_revision != before.compact_revision

    def _holds(self, condition: Condition) -> bool:
        found = self.keys.get(condition.key)

        def has_one_of(versions: frozenset[Revision]) -> bool:
            return found is not None and (not versions or found.revision in versions)

        return (
            (condition.match is None or has_one_of(condition.match))
            and (condition.none_match is None or not has_one_of(condition.none_match))
            and (condition.value is None or (found is not None and found.value == condition.value))
            and (condition.lease is None or (found is not None and found.lease == condition.lease))
        )

    def _run(self, operation: Operation, transaction: Transaction, now: float) -> OperationResult:
        match operation:
            case Put():
                self.put(operation, transaction)
            case Delete(key, is_prefix):
                return len([self.keys.pop(each) for each in self._select(key, is_prefix)])
            case Get(key, is_prefix, keys_only):
                found = [(each, *self.keys[each].stored) for each in self._select(key, is_prefix)]
                return [(each, rev, b"" if keys_only else value) for each, rev, value in found]
            case GrantLease(lease_id, ttl_seconds):
                self._grant(lease_id, ModelLease(ttl_seconds, transaction.user, ends_when_empty=False))
            case KeepLeaseAlive(lease_id):
                lease = self.find_lease(lease_id, transaction)
                if lease.deadline is not None:
                    self.leases[lease_id] = lease._replace(deadline=now + lease.ttl_seconds)
                return LeaseState(lease.ttl_seconds, lease.ttl_seconds)
            case DescribeLease(lease_id):
                lease = self.find_lease(lease_id, transaction)
                remaining = lease.ttl_seconds if lease.deadline is None else max(0.0, lease.deadline - now)
                return LeaseState(lease.ttl_seconds, remaining, tuple(self.keys_of(lease_id)))
            case ReadLeaseTtl(lease_id):
                state = self._run(DescribeLease(lease_id), Transaction((), is_admin=True), now)
                return LeaseState(state.ttl_seconds, state.remaining_seconds)
            case Compact(revision):
                self._compact(revision)
            case RaiseRevision(revision) if revision > self.revision:
                self.revision = self.compact_revision = revision
                self.states = self.states | {revision: self.keys}
            case RevokeLease(lease_id):
                self.find_lease(lease_id, transaction)
                self._end_lease(lease_id)
            case ExpireLease(lease_id):
                if lease_id in self.overdue_leases(now):
                    self._end_lease(lease_id)
        return None

    def _compact(self, revision: int) -> None:
        if revision > self.revision:
            raise FutureRevision
        if revision <= (self.compact_revision or -1):
            raise RevisionCompacted
        self.compact_revision = revision

    def overdue_leases(self, now: float) -> set[LeaseId]:
        """Return the leases whose deadline has passed."""
        return {name for name, lease in self.leases.items() if lease.deadline is not None and lease.deadline <= now}

    def _select(self, key: bytes, is_prefix: bool) -> list[bytes]:
        return sorted(each for each in self.keys if each == key or (is_prefix and each.startswith(key)))

    def put(self, put: Put, transaction: Transaction) -> None:
        """Write a key at the next revision."""
        if put.ttl_seconds:
            self._grant(put.lease, ModelLease(put.ttl_seconds, transaction.user, ends_when_empty=True))
        elif put.lease:
            self.find_lease(put.lease, transaction)
        revision, old = self.revision + 1, self.keys.get(put.key)
        created, writes = (revision, 1) if old is None else (old.created, old.writes + 1)
        self.keys[put.key] = ModelValue(put.value, revision, created, writes, put.lease)
        if put.lease and len(self.keys_of(put.lease)) > self.max_keys_of_lease:
            raise TransactionTooLarge

    def _grant(self, lease_id: LeaseId, lease: ModelLease) -> None:
        if lease_id in self.leases:
            raise InvalidTransaction
        self.leases[lease_id] = lease

    def find_lease(self, lease_id: LeaseId, transaction: Transaction) -> ModelLease:
        """Return a lease that the user of `transaction` may use."""
        lease = self.leases.get(lease_id)
        if lease is None or (lease.user != transaction.user and not transaction.is_admin):
            raise LeaseNotFound
        return lease

    def _end_lease(self, lease_id: LeaseId) -> None:
        self.keys = {key: found for key, found in self.keys.items() if found.lease != lease_id}
        del self.leases[lease_id]


def draw_transaction(random: Random, model: StoreModel) -> Transaction:
    """Return a valid transaction without a request id. Its conditions and leases often fit `model`."""
    user, is_admin = random.choices((("ada", False), ("bob", False), ("root", True)), (8, 1, 1))[0]
    if random.random() < 0.35:
        return Transaction((_draw_lease_operation(random, model),), user=user, is_admin=is_admin)
    while True:
        then, otherwise = (
            tuple(_draw_key_operation(random, model) for _ in range(random.choice((0, 1, 1, 2, 3, 6))))
            for _ in range(2)
        )
        conditions = tuple(_draw_condition(random, model) for _ in range(random.choice((0, 0, 1, 1, 2))))
        transaction = Transaction(then, conditions, otherwise, user=user, is_admin=is_admin)
        try:
            check_transaction(transaction)
        except InvalidTransaction:
            continue
        return transaction


def draw_quotas(random: Random) -> dict[tuple[bytes, bytes | None], int]:
    """Return some quotas, or none. Their ranges may be nested or overlap, and three small keys fit 909 exactly."""
    return {keys: random.choice((400, 909, 2000)) for keys in random.sample(RANGES, random.choice((0, 1, 2, 4)))}


def draw_lease(random: Random, model: StoreModel) -> LeaseId:
    """Return a lease, which mostly exists."""
    return random.choice(sorted(model.leases) if model.leases and random.random() < 0.9 else LEASES)


def _draw_lease_operation(random: Random, model: StoreModel) -> Operation:
    lease = draw_lease(random, model)
    grant = GrantLease(random.choice(LEASES), random.choice((2, 5)))
    return random.choices((grant, KeepLeaseAlive(lease), DescribeLease(lease), RevokeLease(lease)), (2, 3, 2, 1))[0]


def _draw_key_operation(random: Random, model: StoreModel) -> Operation:
    key, prefix, value = random.choice(KEYS), random.choice(PREFIXES), random.choice(VALUES)
    weights: dict[Operation, int] = {
        Put(key, value): 5,
        Put(key, value, draw_lease(random, model)): 6,
        Put(key, value, random.choice(LEASES), ttl_seconds=random.choice((2, 5))): 1,
        Delete(key): 2,
        Delete(prefix, is_prefix=True): 1,
        Get(key): 1,
        Get(prefix, is_prefix=True, keys_only=random.random() < 0.3): 2,
    }
    return random.choices(list(weights), list(weights.values()))[0]


def _draw_condition(random: Random, model: StoreModel) -> Condition:
    key = random.choice(KEYS)
    found = model.keys.get(key, ModelValue(b"", model.revision, model.revision, 1))
    current, other = Revision(found.revision), Revision(random.randint(1, model.revision))
    versions = (None, None, None, None, frozenset[Revision](), frozenset({current}), frozenset({other, Revision(1)}))
    return Condition(
        key,
        match=random.choice(versions),
        none_match=random.choice(versions),
        value=random.choice((None, None, None, found.value, random.choice(VALUES))),
        lease=random.choice((None, None, None, found.lease or None, random.choice(LEASES))),
    )

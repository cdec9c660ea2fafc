"""A plain model of the operations of etcd's API, and random operations for it. It shares no logic with the core."""

import operator
from random import Random

from sharedlogkv_replica.core.records import NO_LEASE
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    DeleteResult,
    NestedResult,
    Range,
    RangeResult,
    Relation,
    SortTarget,
    Update,
    UpdateResult,
)
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    Compact,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    Transaction,
    check_transaction,
)
from sharedlogkv_replica.errors import DuplicateKey, FutureRevision, KeyNotFound, RevisionCompacted
from tests.property.store_model import KEYS, VALUES, ModelValue, draw_lease

BOUNDS = (*KEYS, b"\x00", b"a/", b"c")
RELATIONS = {
    Relation.EQUAL: operator.eq,
    Relation.NOT_EQUAL: operator.ne,
    Relation.LESS: operator.lt,
    Relation.GREATER: operator.gt,
}


def run_transaction(model, transaction, *, now):
    """Do what `StoreModel.run` does, also for a `Branch`."""
    if not transaction.then or not isinstance(transaction.then[0], Branch):
        return model.run(transaction, now=now)
    _check(model, transaction.then[0], transaction)
    after = model.copy()
    result = _run(model, after, transaction.then[0], transaction)
    has_records = after.finish(model, has_new_lease=False)
    return after, BranchResult(after.revision, result.succeeded, (), has_records, steps=result.steps)


def read_range(keys, query, revision):
    """Return the result of a `Range` on a dict of `ModelValue`."""
    in_range = _select(keys, query)
    chosen = [
        key
        for key in in_range
        if _is_between(query.min_mod_revision, keys[key].revision, query.max_mod_revision)
        and _is_between(query.min_create_revision, keys[key].created, query.max_create_revision)
        and not query.count_only
    ]
    name = query.sort_target.name
    chosen.sort(key=lambda key: key if name == "KEY" else _properties(keys[key])[name], reverse=query.is_descending)
    shown = chosen[: query.limit] if query.limit > 0 else chosen
    items = [(key, keys[key].stored[0], b"" if query.keys_only else keys[key].value) for key in shown]
    return RangeResult(revision, items, len(in_range), shown != chosen)


def _is_between(lowest, number, highest):
    return (lowest == 0 or lowest <= number) and (highest == 0 or number <= highest)


def _select(keys, part):
    if part.end == ONE_KEY:
        return [part.key] if part.key in keys else []
    return sorted(key for key in keys if part.key <= key and (part.end is None or key < part.end))


def _properties(found):
    lease = int(found.lease or "0", 16)
    return {
        "VERSION": found.writes,
        "CREATE": found.created,
        "MOD": found.revision,
        "VALUE": found.value,
        "LEASE": lease - (1 << 64) if lease >= 1 << 63 else lease,
    }


def _holds(keys, compare):
    is_value = compare.target is CompareTarget.VALUE
    found = [keys[key] for key in _select(keys, compare)]
    if not found and is_value:
        return False
    relation, right = RELATIONS[compare.relation], compare.value if is_value else compare.number
    return all(relation(_properties(each)[compare.target.name], right) for each in found or [ModelValue(b"", 0, 0, 0)])


def _choose(model, branch):
    succeeded = all(_holds(model.keys, compare) for compare in branch.compares)
    return succeeded, branch.then if succeeded else branch.otherwise


def _check(model, branch, transaction):
    for step in _choose(model, branch)[1]:
        match step:
            case Branch():
                _check(model, step, transaction)
            case Update() if (step.keeps_value or step.keeps_lease) and step.key not in model.keys:
                raise KeyNotFound
            case Update() if step.lease:
                model.find_lease(step.lease, transaction)
            case Range() if step.revision > model.revision:
                raise FutureRevision
            case Range() if 0 < step.revision < model.compact_revision:
                raise RevisionCompacted


def _run(before, after, step, transaction):
    def revision():
        return before.revision + (after.keys != before.keys)

    match step:
        case Branch():
            succeeded, steps = _choose(before, step)
            return NestedResult(succeeded, tuple(_run(before, after, each, transaction) for each in steps))
        case Range():
            if step.revision and step.revision not in before.states:
                raise RevisionCompacted
            return read_range(before.states[step.revision] if step.revision else after.keys, step, revision())
        case DeleteRange():
            items = [(key, *after.keys.pop(key).stored) for key in _select(after.keys, step)]
            return DeleteResult(revision(), len(items), items if step.returns_previous else [])
        case Update():
            old = after.keys.get(step.key)
            value, lease = old.value if step.keeps_value else step.value, old.lease if step.keeps_lease else step.lease
            after.put(Put(step.key, value, lease), Transaction((), is_admin=True))
            return UpdateResult(revision(), (step.key, *old.stored) if old and step.returns_previous else None)
    raise AssertionError(step)


def draw_etcd_transaction(random: Random, model) -> Transaction:
    """Return a valid transaction with a `Branch`, a `Compact`, a `RaiseRevision` or a `ReadLeaseTtl`."""
    user = random.choices(("ada", "bob"), (9, 1))[0]
    while True:
        compact, read_ttl = Compact(model.revision + random.randint(-8, 1)), ReadLeaseTtl(draw_lease(random, model))
        raising = RaiseRevision(model.revision + random.choice((-1, 0, 1, 1000)))
        operation = random.choices((draw_branch(random, model), compact, read_ttl, raising), (36, 2, 2, 1))[0]
        transaction = Transaction((operation,), user=user)
        try:
            check_transaction(transaction)
        except DuplicateKey:
            continue
        return transaction


def draw_branch(random: Random, model, *, depth=2, writes=True) -> Branch:
    """Return a branch whose compares often hold in `model`. It may change a key twice."""

    def draw_step():
        kind = random.choices(("range", "nested", "update", "delete"), (4, depth, 5 * writes, writes))[0]
        if kind == "range":
            return draw_range(random, model)
        if kind == "nested":
            return draw_branch(random, model, depth=depth - 1, writes=writes)
        if kind == "delete":
            return DeleteRange(*_draw_bounds(random), returns_previous=random.random() < 0.5)
        returns_previous, keeps_value, keeps_lease, has_lease = (random.random() < p for p in (0.5, 0.1, 0.1, 0.3))
        lease = draw_lease(random, model) if has_lease and not keeps_lease else NO_LEASE
        return Update(random.choice(KEYS), random.choice(VALUES), lease, returns_previous, keeps_value, keeps_lease)

    compares = tuple(_draw_compare(random, model) for _ in range(random.choice((0, 1, 1, 2))))
    then, otherwise = (tuple(draw_step() for _ in range(random.choice((0, 1, 2, 4)))) for _ in range(2))
    return Branch(compares, then, otherwise)


def draw_range(random: Random, model) -> Range:
    """Return a range with any options."""

    def draw_revision(share):
        return max(1, model.revision + random.randint(-6, 1)) if random.random() < share else 0

    return Range(
        *_draw_bounds(random),
        draw_revision(0.25),
        random.choice((0, 0, -1, 1, 2, 3)),
        random.choice((SortTarget.KEY, SortTarget.KEY, *SortTarget)),
        *(random.random() < share for share in (0.3, 0.2, 0.1)),
        *(draw_revision(0.1) for _ in range(4)),
    )


def _draw_bounds(random):
    if random.random() < 0.3:
        return random.choice(KEYS), ONE_KEY
    key, end = sorted(random.sample(BOUNDS, 2), reverse=random.random() < 0.1)
    return key, random.choice((end, end, None))


def _draw_compare(random, model):
    target, relation = random.choice(list(CompareTarget)), random.choice(list(Relation))
    key, end = _draw_bounds(random)
    like = _properties(model.keys.get(random.choice((key, *KEYS)), ModelValue(b"", 0, 0, 0)))[target.name]
    if target is CompareTarget.VALUE:
        return Compare(key, end, target, relation, value=like)
    return Compare(key, end, target, relation, like + random.choice((-1, 0, 0, 1)))

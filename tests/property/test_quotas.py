"""The use of quotas that come and go while the map changes. test_transactions.py has the planner's rules."""

from random import Random

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.errors import QuotaExceeded
from tests.property.store_model import KEYS, VALUES, ModelValue, StoreModel, draw_quotas
from tests.support.replica.transactions import put_or_delete


def write(model: StoreModel, key: bytes, value: bytes | None) -> None:
    model.keys.pop(key, None)
    if value is not None:
        model.keys[key] = ModelValue(value, 1, 1, 1)


def count_use(model: StoreModel, start: bytes, end: bytes | None, defaults: set) -> int:
    top = b"\xff" * 9
    others = model.quotas.keys() - {(start, end)} if (start, end) in defaults else ()
    inner = [(low, high or top) for low, high in others if start <= low and (high or top) <= (end or top)]
    keys = {key: value for key, value in model.keys.items() if not any(low <= key < high for low, high in inner)}
    return StoreModel(keys=keys).used_bytes(start, end)


def is_refused(store: Store, key: bytes, value: bytes | None) -> bool:
    try:
        BatchPlanner(store, revision=Revision(1), room_bytes=100_000, now=0.0).add(put_or_delete(key, value))
    except QuotaExceeded:
        return True
    return False


@given(st.integers(min_value=0, max_value=1 << 32))
@settings(max_examples=60)
def test_the_use_is_never_too_high_and_exact_once_it_is_counted(seed: int) -> None:
    random, store, model, is_loading = Random(seed), Store(), StoreModel(), False
    defaults = set()
    for _ in range(80):
        key, value = random.choice(KEYS), random.choice((None, *VALUES))
        match random.choices(("write", "count", "set", "replay", "end of replay"), (10, 5, 2, 0.3, 2))[0]:
            case "write":
                store.apply([(Offset(0), key, value, None)])  # no quota stops a record of another program
                write(model, key, value)
            case "count":
                store.count_quotas_slice(keys=random.choice((1, 2, 13)))
            case "set":
                removed, model.quotas = dict.fromkeys(model.quotas, 0), draw_quotas(random)
                defaults = {keys for keys in model.quotas if random.random() < 0.3}
                store.quotas.set_limits(removed | model.quotas, defaults)
            case "replay":
                store.clear()
                store.begin_load()
                model.keys, is_loading = {}, True
            case _ if is_loading:
                while store.end_load_slice():
                    pass
                is_loading = False
                assert not store.quotas.uncounted
        assert {(quota.start, quota.end): quota.max_bytes for quota in store.quotas.all} == model.quotas
        for quota in store.quotas.all:
            assert 0 <= quota.used_bytes <= model.used_bytes(quota.start, quota.end)
            if not store.quotas.is_counting(quota):
                assert quota.used_bytes == count_use(model, quota.start, quota.end, defaults)
        if not is_loading and not defaults:
            after = model.copy()
            write(after, key, value)
            refused = is_refused(store, key, value)
            assert refused == after.exceeds_quota(model) or (store.quotas.uncounted and not refused)

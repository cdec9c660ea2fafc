"""The sorted map and its bulk loader against a plain dict. Tiny blocks, groups and runs split and merge often."""

import tracemalloc
from bisect import bisect_right
from collections.abc import Iterator
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, PackedOrigin
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.bounds import Bounds
from sharedlogkv_replica.core.storage.bulk_loader import RUN_WEIGHT, BulkLoader
from sharedlogkv_replica.core.storage.entries import INLINE_VALUE_BYTES, WithOrigin, key_at
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, hash_entry
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.core.storage.sorted_map import SortedMap
from tests.support.traced_memory import tracing_memory

SEEDS = st.integers(min_value=0, max_value=1 << 32)
BLOCK_ENTRIES = st.sampled_from([3, 4, 7, 24])
GROUP_BLOCKS = 6
LONGEST_REV = b" ".join([b"9" * 18] * 3 + [b"f" * 16])
VALUE_SIZES = (0, 1, 4, 100, 255, 256, INLINE_VALUE_BYTES, INLINE_VALUE_BYTES + 1, 70_000)

Model = dict[bytes, WithOrigin]


def draw_key(random: Random) -> bytes:
    stem = random.choice([b"", b"", b"", b"key/", b"\xff" * 254, b"k" * (KEY_LIMIT_BYTES - 4)])
    return stem + bytes(random.choices(b"\x00\x01a\x80\xff", k=random.randint(1, 4)))


def draw_writes(random: Random, model: Model) -> Iterator[tuple[bytes, bytes, bytes | None]]:
    """Yield a series of puts or deletions, in ascending, descending or random order."""
    present = random.sample(sorted(model), round(len(model) * random.choice([0, 0.3, 0.9, 1])))
    keys = present + [draw_key(random) for _ in range(random.choice([1, 20, 200]))]
    if random.random() < 0.5:
        keys.sort(reverse=random.random() < 0.5)
    deleted_share = random.choice([0, 0, 0.5, 1])
    for key in keys:
        rev = random.choice([b"%d" % random.randrange(1000), LONGEST_REV])
        value = random.randbytes(1) * random.choice(VALUE_SIZES)
        yield key, rev, None if random.random() < deleted_share else value


def write_series(random: Random, target: SortedMap | BulkLoader, model: Model) -> None:
    for key, rev, value in draw_writes(random, model):
        if value is None:
            assert target.pop(key) == model.pop(key, None)
        else:
            origin = PackedOrigin(random.randbytes(6) + random.choice([b"", b"ada", b"%d" % random.randrange(400)]))
            assert target.put(key, rev, value, origin) == model.get(key)
            model[key] = rev, value, origin
        assert len(target) == len(model)


def check_reads(random: Random, actual: SortedMap, model: Model) -> None:
    items = sorted(model.items())
    assert (len(actual), actual.last_key()) == (len(model), max(model, default=b""))
    assert list(actual.scan_with_origins(b"", None)) == items
    assert all(actual.get_with_origin(key) == found and actual.get(key) == found[:2] for key, found in items)
    for _ in range(10):
        start, end = random.choice([b"", draw_key(random), draw_key(random)]), random.choice([None, draw_key(random)])
        expected = [item for item in items if start <= item[0] and (end is None or item[0] < end)]
        assert list(actual.scan_with_origins(start, end)) == expected
        assert list(actual.scan(start, end)) == [(key, found[:2]) for key, found in expected]
        assert list(actual.scan_keys(start, end)) == [key for key, _ in expected]
        assert actual.count(start, end) == len(expected)
        assert actual.get_with_origin(start) == model.get(start)
        assert actual.first_key(start) == next((key for key, _ in items if key >= start), None)


def check_invariants(actual: SortedMap, model: Model, block_entries: int) -> None:
    groups = actual._groups
    bounds = [bound for group in groups for bound in group.bounds.keys]
    assert bounds[0] == b""
    assert bounds == sorted(set(bounds))
    assert actual._bounds.keys == [group.bounds.keys[0] for group in groups]
    all_blocks = [block for group in groups for block in group.blocks]
    for block, low, high in zip(all_blocks, bounds, [*bounds[1:], None], strict=True):
        keys = [key_at(entry, 0) for entry in blocks.unpack(block)]
        assert all(low <= key and (high is None or key < high) for key in keys)
        assert (block_entries // 3 if len(all_blocks) > 1 else 0) <= len(keys) <= block_entries
    for group in groups:
        assert (GROUP_BLOCKS // 3 if len(groups) > 1 else 1) <= len(group.blocks) <= GROUP_BLOCKS
        assert group.key_count == sum(len(blocks.unpack(block)) for block in group.blocks)
    assert actual.codec.count_large() == sum(len(value) > INLINE_VALUE_BYTES for _, value, _ in model.values())
    assert len(actual.codec.users) == len({origin[6:] for _, _, origin in model.values()} - {b""})


@given(SEEDS)
def test_bounds_find_the_range_that_a_binary_search_finds(seed: int) -> None:
    random = Random(seed)
    stem = random.choice([b"", b"a", b"a\x00a/"])

    def draw() -> bytes:
        prefix = stem[: random.choice([len(stem), len(stem), len(stem), 1, 0])]
        return prefix + bytes(random.choices(b"\x00a\xff", weights=[5, 1, 1], k=random.randint(0, 9)))

    bounds, model = Bounds([b""]), [b""]
    for _ in range(10):
        first = random.randint(1, len(model))
        end = random.randint(first, len(model))
        drawn = sorted({draw() for _ in range(random.choice([0, 1, 20]))})
        new = [key for key in drawn if model[first - 1] < key and (end == len(model) or key < model[end])]
        model[first:end] = new
        bounds.replace(first, end, new)
        assert bounds.keys == model
        for key in [*model, *(draw() for _ in range(20))]:
            assert bounds.find(key) == bisect_right(model, key) - 1


@given(SEEDS, BLOCK_ENTRIES)
@settings(max_examples=40)
def test_the_map_behaves_like_a_sorted_dict(seed: int, block_entries: int) -> None:
    random, actual, model = Random(seed), SortedMap(block_entries, GROUP_BLOCKS), Model()
    for _ in range(8):
        write_series(random, actual, model)
        check_reads(random, actual, model)
        check_invariants(actual, model, block_entries)
        if random.random() < 0.1:
            actual.clear(Garbage())
            model.clear()


@given(SEEDS, BLOCK_ENTRIES, st.sampled_from([96, 500, RUN_WEIGHT]))
@settings(max_examples=40)
def test_a_loaded_map_behaves_like_a_sorted_dict(seed: int, block_entries: int, run_weight: int) -> None:
    random, actual, model = Random(seed), SortedMap(block_entries, GROUP_BLOCKS), Model()
    loader = BulkLoader(actual, run_weight)
    for _ in range(random.randrange(8)):
        write_series(random, loader, model)
    while loader.move_slice():
        assert len(loader) == len(model)
    assert loader.hash_sum == sum(hash_entry(key, *found[:2]) for key, found in model.items()) & HASH_MASK
    for _ in range(2):
        check_reads(random, actual, model)
        check_invariants(actual, model, block_entries)
        write_series(random, actual, model)


@given(SEEDS, BLOCK_ENTRIES, st.sampled_from([0, 40]))
@settings(max_examples=15)
def test_a_load_of_ascending_keys_behaves_like_a_sorted_dict(seed: int, block_entries: int, delay: int) -> None:
    random, actual, model = Random(seed), SortedMap(block_entries, GROUP_BLOCKS), Model()
    loader = BulkLoader(actual, 200)
    for number in sorted(range(400), key=lambda number: number + delay * (random.random() < 0.03)):
        key, earlier = b"%04d" % number, b"%04d" % random.randint(0, number)
        model[key] = (b"1", key, NO_PACKED_ORIGIN)
        assert loader.put(key, *model[key]) is None
        if random.random() < 0.3:
            assert loader.pop(earlier) == model.pop(earlier, None)
    while loader.move_slice():
        assert len(loader) == len(model)
    check_reads(random, actual, model)
    check_invariants(actual, model, block_entries)


@given(st.lists(st.lists(st.integers(0, 30), max_size=5), max_size=4), BLOCK_ENTRIES)
@settings(max_examples=30)
def test_blocks_of_any_length_extend_a_map(calls: list[list[int]], block_entries: int) -> None:
    actual, model = SortedMap(block_entries, GROUP_BLOCKS), Model()

    def encode_next() -> bytes:
        key = b"%04d" % len(model)
        model[key] = (b"1", key, NO_PACKED_ORIGIN)
        return actual.codec.encode(key, *model[key])

    for lengths in calls:
        actual.extend([blocks.pack([encode_next() for _ in range(length)]) for length in lengths])
    assert list(actual.scan_with_origins(b"", None)) == list(model.items())
    check_invariants(actual, model, block_entries)


@pytest.mark.parametrize("is_queue", [False, True], ids=["overwrites", "queue"])
def test_a_load_needs_no_memory_for_replaced_and_deleted_entries(is_queue: bool) -> None:
    loader, live_keys, value = BulkLoader(SortedMap(), RUN_WEIGHT // 8), 300, bytes(100)
    with tracing_memory():
        for number in range(15 * live_keys):
            loader.put(b"%020d" % (number if is_queue else number % live_keys), b"1", value, NO_PACKED_ORIGIN)
            if is_queue:
                loader.pop(b"%020d" % (number - live_keys))
        used_bytes, _ = tracemalloc.get_traced_memory()
    assert len(loader) == live_keys
    assert used_bytes < 1000 * live_keys  # all entries together take 1,900 bytes for each live key


def test_a_large_value_is_shared_and_not_copied() -> None:
    actual, value = SortedMap(), bytes(INLINE_VALUE_BYTES + 1)
    actual.put(b"key", b"1", value, NO_PACKED_ORIGIN)
    reads = [actual.get(b"key"), next(actual.scan(b"", None))[1], actual.pop(b"key")]
    assert all(found is not None and found[1] is value for found in reads)


def test_a_cleared_map_is_freed_in_slices() -> None:
    actual, garbage = SortedMap(3, GROUP_BLOCKS), Garbage()
    for number in range(10_000):
        actual.put(b"%d" % number, b"1", b"", NO_PACKED_ORIGIN)
    actual.clear(garbage)
    garbage.free_slice()
    assert garbage

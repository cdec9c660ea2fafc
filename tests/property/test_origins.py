"""Replicas at the same revision show the same time and user for each key, however they have got their maps."""

import asyncio
from datetime import UTC, datetime, timedelta
from random import Random
from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.packed_origins import pack_origin, time_of, user_of
from sharedlogkv_replica.core.records import START, TIME_LIMIT_MS, Offset, Origin, Position, Revision
from sharedlogkv_replica.core.storage import user_table
from sharedlogkv_replica.core.storage.entries import EntryCodec
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.times import format_time
from tests.property.varied_log import VariedLog
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.replica.snapshots import SteppedState

Origins = dict[bytes, tuple[int, str]]


def list_origins(view) -> Origins:
    entries = view.scan_visible_with_origins(b"", None)
    return {key: (time_of(found[2]), user_of(found[2])) for key, found in entries if found is not None}


def read_topic(broker: MemoryBroker) -> Origins:
    """Return the origin of each key's last record, unless this is a deletion."""
    last, position = {}, START
    while (batch := broker.fetch(position)) is not None:
        for (_, key, value, _), origin in zip(batch.records, batch.origins, strict=True):
            last[key] = None if value is None else (origin.time_ms, origin.user)
        position = batch.position
    return {key: origin for key, origin in last.items() if origin is not None and is_user_key(key)}


def replay_in_bulk(broker: MemoryBroker) -> SteppedState:
    replica = SteppedState(broker)
    replica.state.store.begin_load()
    return replica.read()


@pytest.mark.parametrize("seed", range(6))
def test_a_follower_a_replay_of_any_compaction_and_a_snapshot_have_the_origins_of_the_topic(seed: int) -> None:
    async def main() -> None:
        random, broker = Random(seed), MemoryBroker(compaction_lag_seconds=0.0)
        log = VariedLog(broker, random, size=30, value_sizes=(0, 3, 513, 70_000))
        log.claim()
        follower = donor = SteppedState(broker)

        def write() -> None:
            log.step()
            follower.read()
            donor.read()

        for _ in range(3):
            for _ in range(25):
                write()
            log.settle()
            follower.read()
            writer, pieces = donor.read().open_snapshot(), []
            for piece in iter(writer.next_piece, None):  # names get other numbers while the snapshot is sent
                pieces.append(piece)
                write()
            writer.close()
            donor, expected = SteppedState(broker).load(pieces).read(), read_topic(broker)
            await asyncio.sleep(1)
            broker.compact_below(Position(random.choice((broker.end, random.randrange(broker.end)))))
            for replica in (follower, donor, replay_in_bulk(broker)):
                store = replica.state.store
                assert list_origins(store) == expected
                assert len(store.sorted_map.codec.users) == len({user for _, user in expected.values()} - {""})
            assert len({user for _, user in expected.values()}) > 2

    virtual_time.run(main())


@pytest.mark.parametrize("seed", range(3))
def test_a_past_revision_has_its_origins_also_after_a_snapshot_and_beside_foreign_records(seed: int) -> None:
    async def main() -> None:
        random, broker = Random(seed), MemoryBroker()
        log = VariedLog(broker, random, size=12, value_sizes=(3, 513))
        log.claim()
        follower, states = SteppedState(broker), dict[Revision, Origins]()
        for _ in range(150):  # more events than a chunk has
            random.choices((log.write_keys, log.write_foreign, log.settle), (8, 1, 1))[0]()
            states[Revision(log.revision)] = list_origins(follower.read().state.store)
        log.settle()
        for replica in (follower.read(), SteppedState(broker).load(follower.take_snapshot()).read()):
            for revision, expected in states.items():
                assert list_origins(replica.state.recorder.past_views.at(revision)) == expected

    virtual_time.run(main())


def write(store: Store, key: bytes, user: str, value: bytes | None = b"") -> None:
    store.apply([(Offset(0), key, value, b"1")], None, [Origin(user, 7, 7)])


def test_endless_names_take_no_room_from_later_users() -> None:
    store = Store()
    with patch.object(user_table, "MAX_USERS", 3):
        write(store, b"old", "ada")
        for number in range(100):
            write(store, b"busy", f"user-{number}")
    assert list_origins(store) == {b"old": (7, "ada"), b"busy": (7, "user-99")}


def fill_table(codec: EntryCodec, *, free: int) -> None:
    for number in range(user_table.MAX_USERS - free):
        codec.users.hold(b"%d" % number)


def test_a_key_has_only_its_time_while_the_other_keys_use_all_numbers() -> None:
    store = Store()
    fill_table(store.sorted_map.codec, free=1)
    write(store, b"a", "ada")
    write(store, b"b", "bob")
    assert list_origins(store) == {b"a": (7, "ada"), b"b": (7, "")}
    write(store, b"a", "bob", None)
    write(store, b"c", "cyd")
    assert list_origins(store) == {b"b": (7, ""), b"c": (7, "cyd")}


def test_the_entry_of_another_map_gets_a_number_of_this_map() -> None:
    origin, receiver = pack_origin(Origin("ada", 7, 0)), EntryCodec()
    fill_table(receiver, free=1)
    adopted = receiver.adopt(EntryCodec().encode(b"key", b"1", b"value", origin), 0, [], [b"ada"])
    assert receiver.decode_with_origin(adopted, 0) == (b"1", b"value", origin)


def test_origins_take_no_part_in_the_digest_and_in_the_size() -> None:
    plain, named = Store(), Store()
    for key, value in ((b"small", b"1"), (b"large", bytes(1000))):
        plain.apply([(Offset(0), key, value, b"1")])
        write(named, key, "ada", value)
    assert (named.digest, named.size_bytes) == (plain.digest, plain.size_bytes)


@given(st.integers(0, TIME_LIMIT_MS - 1))
@example(TIME_LIMIT_MS - 1)
def test_a_time_is_formatted_as_the_standard_library_does(time_ms: int) -> None:
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=time_ms)
    assert format_time(time_ms) == moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")

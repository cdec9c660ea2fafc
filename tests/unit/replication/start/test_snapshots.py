"""The donor's and the receiver's side of a snapshot. tests/property/test_snapshots.py compares it with a replay."""

import ast
import functools
import os
import pickle
import re
import subprocess
import sys
import tracemalloc
from pathlib import Path

import msgspec
import pytest
from xxhash import xxh3_64_digest

from sharedlogkv_replica.core import control_records as control
from sharedlogkv_replica.core.control_records import BatchHeader, Claim, ProducerIdentity, encode_control_record
from sharedlogkv_replica.core.digests import Digest
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.records import START, Entry, lease_id_of
from sharedlogkv_replica.core.snapshot import layout
from sharedlogkv_replica.core.snapshot.layout import Section
from sharedlogkv_replica.core.snapshot.superseded_records import MAX_TERMS
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.entries import EntryCodec
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.start.loader import SnapshotLoader
from sharedlogkv_replica.replication.start.writer import find_refusal
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.replica.snapshot_contents import DECISIONS
from tests.support.replica.snapshots import SteppedState, cut_parts, join_pieces
from tests.support.traced_memory import tracing_memory

REPOSITORY = Path(__file__).parents[4]


def in_loop(test):
    @functools.wraps(test)
    def run(*args, **kwargs):
        async def main():
            test(*args, **kwargs)

        virtual_time.run(main())

    return run


class LedLog:
    """A log with one leader at a time, and a replica that has read all of it."""

    def __init__(self):
        self.broker = MemoryBroker()
        self.donor = SteppedState(self.broker)
        self.revision = 1
        self.claim()

    def claim(self, read_lease_ms=300):
        claim = Claim(ProducerIdentity(1, self.broker.end), "leader", "", 3000, read_lease_ms=read_lease_ms)
        self.term = self.broker.append([encode_control_record(claim)])
        self.append([])

    def append(self, entries):
        """Append a batch whose header has the digest."""
        state = self.donor.read().state
        digest = Digest(self.broker.log_id, state.position, state.store.digest)
        header = BatchHeader(self.term, self.broker.end, len(entries), self.revision, digest=digest)
        self.broker.append([encode_control_record(header), *entries])
        self.donor.read()

    def put(self, numbers, value):
        self.revision += 1
        self.append([Entry(b"%05d" % number, value, b"%d" % self.revision) for number in numbers])

    def start_from_donor(self, change=lambda section, part: part):
        """Return a replica that has loaded the donor's snapshot, with each part as `change` returns it."""
        parts = [(section, change(section, part)) for section, part in join_pieces(self.donor.take_snapshot())]
        return SteppedState(self.broker).load(cut_parts(parts))


def list_attributes(kind):
    """Return the fields of a class, and the attributes that it assigns. It reads the source file."""
    module = ast.parse((REPOSITORY / "replica" / f"{kind.__module__.replace('.', '/')}.py").read_text())
    body = next(node for node in module.body if isinstance(node, ast.ClassDef) and node.name == kind.__name__)
    fields = {node.target.id for node in body.body if isinstance(node, ast.AnnAssign)}
    stores = [node for node in ast.walk(body) if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)]
    return fields | {node.attr for node in stores if ast.unparse(node.value) == "self"}


def test_each_attribute_of_the_state_is_brought_by_a_snapshot_or_has_a_reason_to_stay():
    undecided = {
        kind.__name__: list_attributes(kind) ^ set(" ".join([decision.brought, *decision.local.values()]).split())
        for kind, decision in DECISIONS.items()
    }
    assert {name: names for name, names in undecided.items() if names} == {}, (
        "decide in tests/support/replica/snapshot_contents.py how a replica that starts from a peer gets these"
    )


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (lambda log: log.donor.drop(), "not complete"),
        (lambda log: setattr(log.donor.state.evidence, "has_skipped_records", True), "may lack records"),
        (lambda log: setattr(log.donor.state.completeness, "may_lack_deletions", True), "may lack records"),
        (lambda log: log.broker.append([encode_control_record(BatchHeader(0, 0, 0, 0))]), "repeats records"),
        (lambda log: log.append([encode_control_record(control.LossReport(9))]), "has lost records"),
        (lambda log: log.broker.append([Entry(b"foreign", b"")]), "another program"),
        (lambda log: log.donor.state.digest_check.note_damage("keys"), "no digest"),
    ],
)
@in_loop
def test_a_replica_refuses_to_donate_a_doubtful_state(spoil, reason):
    log = LedLog()
    log.donor.state.lost.end_replay(log.revision)
    assert find_refusal(log.donor.state) == ""
    spoil(log)
    assert reason in find_refusal((log.donor.read() if log.donor.state.has_map else log.donor).state)


@in_loop
def test_a_donor_keeps_only_the_replaced_values_that_it_has_yet_to_send():
    log = LedLog()
    log.put(range(300), bytes(10_000))
    with tracing_memory():
        writer = log.donor.open_snapshot()
        assert tracemalloc.get_traced_memory()[1] < 50_000 + 8 * (1 << 17)  # the window's buckets
    assert (writer.pinned_bytes, writer.size_bytes // 3_000_000) == (0, 1)
    log.put(range(200, 300), b"")
    log.put(range(200, 300), b"again")
    assert 1_000_000 < writer.pinned_bytes < 1_100_000
    sent_bytes = 0
    while sent_bytes < 2_500_000:
        sent_bytes += len(writer.next_piece())
    log.put(range(200), b"")
    assert 300_000 < writer.pinned_bytes < 600_000
    writer.close()
    writer.close()
    assert (writer.pinned_bytes, log.donor.state.open_snapshots) == (0, [])


@in_loop
def test_a_snapshot_ends_although_a_client_appends_keys_faster_than_they_are_sent():
    log = LedLog()
    log.put([0, 99_999], b"")
    writer, pieces = log.donor.open_snapshot(), []
    while (piece := writer.next_piece()) is not None:
        pieces.append(piece)
        assert len(pieces) < 15
        log.put(range(300 * len(pieces), 300 * len(pieces) + 300), b"")
    assert list(SteppedState(log.broker).load(pieces).state.store.scan_keys(b"", None)) == [b"00000", b"99999"]


@in_loop
def test_a_donor_that_drops_its_map_sends_no_further_piece():
    log = LedLog()
    writer = log.donor.open_snapshot()
    writer.next_piece()
    log.donor.drop()
    with pytest.raises(BadSnapshot, match="dropped its map"):
        writer.next_piece()


@in_loop
def test_small_keys_and_leases_are_divided_into_many_parts_and_progress_rises():
    log = LedLog()
    log.put(range(5500), b"")
    log.append([encode_lease(lease_id_of(number + 1), Lease(9, "", False)) for number in range(600)])
    pieces, new, shares = log.donor.take_snapshot(), SteppedState(log.broker), []
    sections = [section for section, _ in join_pieces(pieces)]
    assert min(sections.count(Section.KEYS), sections.count(Section.LEASES)) >= 3
    loader = SnapshotLoader(new.state, new.window)
    for piece in pieces:
        shares.append(loader.progress)
        loader.add(piece)
    assert shares == sorted(shares)
    assert (shares[0], shares[-1] > 0.5, loader.progress) == (0, True, 1)
    assert loader.store_bytes == new.state.store.memory_bytes


@in_loop
def test_a_half_loaded_state_is_dropped_without_a_trace_and_is_no_sign_of_a_lost_log():
    log = LedLog()
    log.put(range(300), bytes(1000))
    for last in (3, None):
        new = SteppedState(log.broker)
        empty, loader = new.describe(), SnapshotLoader(new.state, new.window)
        for piece in log.donor.take_snapshot()[:last]:
            loader.add(piece)
        if loader.is_complete:
            loader.finish()
        assert new.state.store.memory_bytes > 100_000
        new.drop()
        new.state.lost.check_end(START)
        assert new.state.store.garbage, "it is freed in slices"
        assert new.describe() | {"leaders": None} == empty | {"leaders": None}
        assert new.state.lost.pending == 0


@in_loop
def test_a_new_replica_waits_for_the_leases_of_earlier_leaders_until_one_has_written():
    log = LedLog()
    log.claim(read_lease_ms=2000)
    for _ in range(MAX_TERMS - 1):
        log.claim()
    assert log.start_from_donor().leaders.earlier_leases_end == pytest.approx(2.1)
    log.put([1], b"")
    assert log.start_from_donor().leaders.earlier_leases_end < 0
    assert len(log.donor.state.parts.superseded_records.list_all()) < 6


def in_section(wanted, change):
    return lambda section, part: change(part) if section is wanted else part


def replace_keys(*keys, rev=b"2", users=None):
    entries = b"".join(EntryCodec().encode(key, rev, b"", NO_PACKED_ORIGIN) for key in keys)
    part = msgspec.msgpack.encode((entries, [], [b""] * len(keys) if users is None else users))
    return in_section(Section.KEYS, lambda _: part)


def flip_in_block(*places):
    def change(part):
        [block], *rest = msgspec.msgpack.decode(part)
        return msgspec.msgpack.encode(([bytes(byte ^ (at in places) for at, byte in enumerate(block))], *rest))

    return in_section(Section.KEYS, change)


def replace_blocks(*members, large_values=(), users=()):
    return in_section(Section.KEYS, lambda _: msgspec.msgpack.encode((members, large_values, users)))


def build_block(key, value=b""):
    return blocks.pack([EntryCodec().encode(key, b"2", value, NO_PACKED_ORIGIN)])


def replace_records(*entries):
    part = msgspec.msgpack.encode([(offset, entry.key, entry.value) for offset, entry in enumerate(entries)])
    return in_section(Section.RESERVED_RECORDS, lambda _: part)


def replace_in_head(**fields):
    def change(part):
        return layout.encode_head(msgspec.structs.replace(layout.decode_head(part), **fields))

    return in_section(Section.HEAD, change)


LOSS = encode_control_record(control.LossReport(1 << 50))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (in_section(Section.HEAD, lambda part: b"\xff" + part[1:]), "has the layout 255"),
        (replace_in_head(log_id="another"), "not of the log"),
        (replace_in_head(position=1), "out of order"),
        (replace_in_head(intact_from=1 << 40), "gap after its own position"),
        (replace_in_head(keys=1), "more keys"),
        (replace_in_head(keys=3), "2 keys instead of 3"),
        (replace_in_head(leases=1), "0 leases instead of 1"),
        (replace_keys(b"b", b"a"), "out of order"),
        (replace_keys(b"a", b"a"), "out of order"),
        (replace_keys(b"\x00L", b"a"), "invalid"),
        (replace_keys(b"a", b"b", rev=b"2 x"), "invalid revision"),
        (in_section(Section.KEYS, lambda _: msgspec.msgpack.encode((bytes(14), [], [b""]))), "can't be decoded"),
        (replace_keys(b"a", users=[]), "can't be decoded"),
        (replace_keys(b"a", users=[b"ada", b"bob"]), "can't be decoded"),
        (replace_keys(b"a", users=[b"u" * 257]), "can't be decoded"),
        (flip_in_block(1, 7), "can't be decoded"),  # both copies of the first tag
        *[(flip_in_block(at), "can't be decoded") for at in range(7)],  # the count and the slots
        (replace_blocks(build_block(b"b"), build_block(b"a")), "out of order"),
        (replace_blocks(b""), "can't be decoded"),
        (replace_blocks(build_block(b"a") + build_block(b"b")[4:]), "can't be decoded"),
        (replace_blocks(build_block(b"a", bytes(600))), "can't be decoded"),
        (replace_blocks(build_block(b"a"), large_values=[bytes(600)]), "can't be decoded"),
        (replace_blocks(build_block(b"a"), build_block(b"b"), users=[b"ada"]), "can't be decoded"),
        (replace_records(Entry(b"key", b"")), "invalid"),
        (replace_records(LOSS, encode_control_record(control.LossReport(0))), "invalid"),
        (replace_records(LOSS, Entry(LOSS.key, None)), "invalid"),
        (replace_records(encode_control_record(Claim(ProducerIdentity(1, 1), "", "", 1 << 40))), "invalid"),
    ],
)
@in_loop
def test_a_snapshot_that_no_donor_could_have_is_refused_with_the_reason(change, message):
    log = LedLog()
    log.put([1, 2], b"")
    with pytest.raises(BadSnapshot, match=re.escape(message)):
        log.start_from_donor(change)


def test_a_part_that_never_ends_is_refused():
    rest = bytes([Section.KEYS, True])
    with pytest.raises(BadSnapshot, match="has more than"):
        join_pieces(xxh3_64_digest(rest, number) + rest for number in range(1, 1000))


RECORDED_LOG = [
    Entry(b"\x00P1", b'{"producerId":1}'),
    Entry(b"\x00L", b'{"kind":"claim","producerId":1,"epoch":0,"replica":"a","address":"a:1","leaseMs":3000}'),
    Entry(b"\x00T", b'{"term":1,"batch":1,"records":7,"revision":5,"standbys":["b"]}'),
    Entry(b"\x00Slkv/compact", b'{"revision":1}'),
    Entry(b"\x00E000000000000000a", b'{"ttl":5,"user":"ada","endsWhenEmpty":true}'),
    Entry(b"small", b"value", b"2"),
    Entry(b"small", b"leased", b"3 2 2 000000000000000a"),
    Entry(b"large", b"v" * 600, b"4"),
    Entry(b"deleted", b"v" * 700, b"4", b"ada"),
    Entry(b"deleted", None, b"5 4 1"),
    Entry(b"\x00T", b'{"term":1,"batch":2,"records":0,"revision":5,"requests":[[5,"id","fingerprint",true]]}'),
]

CHECKSUMS_OF_LAYOUTS = {1: "32e2b25d89d8727e", 2: "c4335c9ec7269fd5"}
"""The checksum of the snapshot of `RECORDED_LOG`. Add a line for a new version; never change a released one."""
CHECKSUMS_WITH_BLOCKS = {2: "dc0d6d81fd66c255"}


@pytest.mark.parametrize(("sends_blocks", "checksums"), [(False, CHECKSUMS_OF_LAYOUTS), (True, CHECKSUMS_WITH_BLOCKS)])
@in_loop
def test_the_bytes_of_a_snapshot_change_only_with_the_version_of_the_layout(sends_blocks, checksums):
    broker = MemoryBroker(now_ms=lambda: 1_800_000_000_000)
    broker.log_id = "log"
    broker.append(RECORDED_LOG)
    donor = SteppedState(broker)
    donor.window.adopt(donor.window.copy_content()._replace(seed=1))  # each process has its own
    donor.window.window_ms = 60_000
    donor.window.add(control.decode_control_record(b"\x00T", RECORDED_LOG[-1].value), timestamp_ms=0, now=0.0)
    parts = join_pieces(donor.read().take_snapshot(sends_blocks=sends_blocks))
    assert {section for section, _ in parts} == set(Section)
    head = msgspec.structs.replace(layout.decode_head(parts[0][1]), store_bytes=0, size_bytes=0)  # estimates
    at = [section for section, _ in parts].index(Section.HISTORY)
    without_clock = msgspec.msgpack.decode(parts[at][1])[:-1]  # release 0.4.0 ignores this last field
    parts[at] = Section.HISTORY, msgspec.msgpack.encode(without_clock)
    pieces = cut_parts([(Section.HEAD, layout.encode_head(head)), *parts[1:]])
    assert xxh3_64_digest(b"".join(pieces)).hex() == checksums[layout.LAYOUT_VERSION]


_RECEIVER = """
import pickle, sys
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.replica.snapshots import SteppedState

async def main():
    broker = MemoryBroker()
    broker.log_id, pieces, keys = pickle.load(sys.stdin.buffer)
    store = SteppedState(broker).load(pieces).state.store
    pickle.dump((hash("seed"), tuple(store.digest), [store.get(key) for key in keys]), sys.stdout.buffer)

virtual_time.run(main())
"""


@in_loop
def test_a_process_with_another_hash_seed_finds_all_keys_and_has_the_same_digest():
    log = LedLog()
    log.put(range(100), b"value")
    log.append([encode_lease(lease_id_of(1), Lease(9, "ada", False))])
    store = log.donor.state.store
    items = dict(store.scan(b"", None))
    sent = pickle.dumps((log.broker.log_id, log.donor.take_snapshot(), list(items)))
    environment = os.environ | {"PYTHONHASHSEED": "random"}
    output = subprocess.check_output([sys.executable, "-c", _RECEIVER], input=sent, env=environment, cwd=REPOSITORY)
    other_hash, *loaded = pickle.loads(output)
    assert other_hash != hash("seed")
    assert loaded == [store.digest, list(items.values())]

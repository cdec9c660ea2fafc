"""A random log with every kind of record that a replica knows."""

from dataclasses import replace
from random import Random

from sharedlogkv_replica.core import control_records as control
from sharedlogkv_replica.core.access import accounts
from sharedlogkv_replica.core.control_records import ControlRecord, encode_control_record
from sharedlogkv_replica.core.digests import Digest
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import BARRIER, NO_LEASE, Entry, LeaseId, Revision, lease_id_of
from sharedlogkv_replica.core.revisions import build_rev
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from tests.property.written_log import WrittenLog
from tests.support.log.memory import MemoryBroker


class VariedLog(WrittenLog):
    """Adds elections, leases, large values, accounts and the other control records to the writes of `WrittenLog`.

    Args:
        broker: gets the records.
        random: makes all choices.
        size: number of the further keys, and of the leases, from which it chooses.
        value_sizes: the sizes of the further keys' values.
    """

    def __init__(self, broker: MemoryBroker, random: Random, *, size: int, value_sizes: tuple[int, ...]) -> None:
        super().__init__(broker, random)
        self._size = size
        self._value_sizes = value_sizes
        self._revs: dict[bytes, bytes] = {}  # of the further keys
        self._claim: control.Claim | None = None
        self._has_standbys = False  # in this term

    def step(self) -> None:
        """Let one thing happen."""
        weights = {self.write: 4, self.write_keys: 6, self.write_leases: 4, self._write_reserved: 6, self._elect: 2}
        weights |= {self._beat: 3, self.write_foreign: 0.3, self._pause_leaders: 0.3, self._skip_offsets: 1}
        self._random.choices(list(weights), list(weights.values()))[0]()

    def settle(self) -> None:
        """Write until no foreign record waits."""
        while self.foreign:
            self.write()

    def confirm(self, state: AppliedState) -> None:
        """Append a heartbeat with the digest of `state`, which has applied the whole log."""
        self._beat(digest=Digest(self._broker.log_id, state.position, state.store.digest))

    def claim(self) -> None:
        """Let a new leader begin, perhaps of an earlier release, or with another producer id."""
        random, previous = self._random, self._claim.producer.producer_id if self._claim else None
        producer = control.ProducerIdentity((previous or 1) + (random.random() < 0.3), self._broker.end)
        self._claim = control.Claim(producer, "leader", "", 3000, *random.choice(((1, None), (6, 300), (6, 900))))
        records = control.records_of_claim(self._claim, open_producer_ids=[previous] if previous else [])
        self._broker.append(map(encode_control_record, records))
        self._term, self._has_standbys = control.Term(self._broker.end - 1), False
        if not self.is_led:
            self.is_led, self.revision = True, max(1, self._term)
            self._append([], control.LeaderNumbering())
        self._beat()

    def write_keys(self, count: int = 4) -> None:
        """Put and delete further keys. Some have a lease, and some begin with a zero byte."""
        random, entries = self._random, []
        self.revision += 1
        for number in random.sample(range(self._size), min(count, self._size)):
            key = b"%b%d" % ((b"a/k", b"\x00k", b"k")[number % 3], number)
            previous = self._revs.pop(key, None)
            if previous is not None and random.random() < 0.4:
                entries.append(self._build_entry(key, None, build_rev(Revision(self.revision), previous, deletes=True)))
                continue
            lease = self._draw_lease() if random.random() < 0.3 else NO_LEASE
            self._revs[key] = build_rev(Revision(self.revision), previous, lease=lease)
            entries.append(self._build_entry(key, random.randbytes(random.choice(self._value_sizes)), self._revs[key]))
        self._append(entries)

    def write_leases(self, count: int = 3) -> None:
        """Grant leases, give them checkpoints, and end them. Their keys stay, so some leases become orphans."""
        random = self._random
        lease = Lease(random.randint(2, 99), random.choice(("", "ada")), ends_when_empty=random.random() < 0.5)
        choices = (lease, lease, lease.with_checkpoint(1, self._term + 1), None)
        self._append([encode_lease(self._draw_lease(), random.choice(choices)) for _ in range(count)])

    def _draw_lease(self) -> LeaseId:
        return lease_id_of(1 + self._random.randrange(self._size))

    def _write_reserved(self) -> None:
        random, revision = self._random, Revision(self.revision)
        name, url = random.choice(("ada", "b b")), random.choice(("http://a", "http://b"))
        permission = accounts.RolePermission(b"k", random.choice((b"k5", b"l")), accounts.PermissionType.WRITE)
        records: list[ControlRecord] = [
            control.Compaction(revision),
            control.Restore(random.choice(list(control.RestorePhase)), revision=revision),
            control.UrlAnnouncement(url, "store", is_configured=random.random() < 0.5),
            control.UrlExpiry(url),
            control.UnreachableReport(self._term, "other", is_candidate=True),
        ]
        entries = [
            *map(encode_control_record, records),
            accounts.encode_user(name, random.choice((accounts.User(roles=(name,)), None))),
            accounts.encode_role(name, random.choice((accounts.Role((permission,)), None))),
            accounts.encode_auth_state(accounts.AuthState(enabled=random.random() < 0.5, revision=revision)),
            Entry(b"\x00Slkv/of-a-later-release", random.choice((b"?", None))),
            BARRIER,
        ]
        match random.randrange(10):
            case 0:
                self.name_owner(takes_over=bool(self._store_id))
            case 1:
                self.revision += 100
                self._append([], control.LossReport(revision), control.RevisionSkip(Revision(self.revision), 0))
            case _:
                self._append(random.sample(entries, 2))

    def _elect(self) -> None:
        if self._random.random() < 0.5:
            self._broker.append([encode_control_record(control.Resignation(self._term, self._claim, "next"))])
        self.claim()

    def _pause_leaders(self) -> None:
        if self.revision <= self._broker.end:  # otherwise replicas refuse to write without a leader
            self.number_by_offsets()
            self.write()
        self.claim()

    def _skip_offsets(self) -> None:
        self.add_marker()
        self._beat()

    def _beat(self, digest: Digest | None = None) -> None:
        """Append a heartbeat. The first one of a term names standbys."""
        random = self._random
        self.appends.append((self._broker.end, self.revision))
        header = control.BatchHeader(self._term, len(self.appends), 0, Revision(self.revision), digest=digest)
        if not self._has_standbys or random.random() < 0.3:
            header, self._has_standbys = replace(header, standbys=(f"standby-{random.randrange(9)}",)), True
        if random.random() < 0.2:
            header = replace(header, checkpoint_epoch=self._term + 1)
        self._broker.append([encode_control_record(header)])

"""Many stores in one folder, with restores, overlapping and killed backups, wrong clocks and refused deletions.

The commands' own code reads, names, chooses and deletes real files of a storage in memory. Only the stores are models.
A backup has four steps, and those of several backups interleave: list, ask the store, write, clean up.
"""

import io
from argparse import Namespace
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from sharedlogkv.cli.argument_types import parse_keep_for
from sharedlogkv.cli.backup import save
from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys, derive_recipient, generate_identity
from sharedlogkv.cli.backup.catalog import build_name
from sharedlogkv.cli.backup.clean_up import clean_up
from sharedlogkv.cli.backup.file_format import open_writer, parse_head
from sharedlogkv.cli.backup.folder import read_folder
from sharedlogkv.cli.backup.locations import Location
from sharedlogkv.cli.backup.storage import StoredFile
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.client.backups import Present
from tests.support import virtual_time

FOLDER = "folder/"
NAMES = st.sampled_from(["", "one/shop/invoices", "one/shop/drill", "two/shop/invoices"])
CLOCK_ERRORS = st.sampled_from([0, 0, -400, 400]).map(lambda days: timedelta(days=days))
INDEXES = st.integers(0, 5)


class MemoryStorage:
    """The part of `Storage` that a folder needs. It refuses to delete the `locked` files."""

    def __init__(self):
        self.files: dict[str, tuple[bytes, datetime]] = {}
        self.locked: set[str] = set()

    def list_files(self, _folder):
        return [StoredFile(name.removeprefix(FOLDER), len(data), time) for name, (data, time) in self.files.items()]

    def read_head(self, location, limit_bytes):
        return self.files[location][0][:limit_bytes] if location in self.files else None

    def delete(self, location):
        if location in self.locked:
            raise CommandFailed("it is locked", ExitStatus.ACCESS_DENIED)
        self.files.pop(location, None)


@dataclass(eq=False)
class Store:
    """`source` is the backup that it was restored from, and `backups` are its complete ones."""

    id: str
    name: str
    revision: int
    keys: int = 0
    source: SimpleNamespace | None = None
    backups: list[SimpleNamespace] = field(default_factory=list)

    def summarize(self, now):
        store = {"id": self.id, "name": self.name}
        if self.source is not None:
            header = self.source.header
            store["restoredFrom"] = {"store": header.store, "id": header.id, "revision": header.revision}
        return {"revision": self.revision, "keys": self.keys, "time": now.isoformat(), "store": store}

    @property
    def newest_revision(self):
        return max(each.header.revision for each in self.backups)

    def is_successor_of(self, other):
        """True if restores of the newest data, each under the same name, lead from `other` to this store."""
        source = self.source
        if source is None or source.store.name != self.name or source.header.revision != source.store.newest_revision:
            return False
        return source.store is other or source.store.is_successor_of(other)


class FolderMachine(RuleBasedStateMachine):
    """`runs` are the backups that have neither ended nor died, and `written` are all that were ever complete."""

    def __init__(self):
        super().__init__()
        self.storage = MemoryStorage()
        self.location = Location(self.storage, FOLDER)
        self.now = datetime(2026, 3, 1, tzinfo=UTC)
        self.stores: list[Store] = []
        self.runs = []
        self.written: dict[str, SimpleNamespace] = {}

    def add_store(self, name, *, revision=1, **members):
        self.stores.append(Store(f"{len(self.stores):016x}", name, revision, **members))

    @initialize(name=NAMES)
    def begin(self, name):
        self.add_store(name, keys=10)

    @rule(name=NAMES, is_cancelled_restore=st.booleans())
    def create_empty_store(self, name, is_cancelled_restore):
        self.add_store(name, revision=10**15 if is_cancelled_restore else 1)

    @rule(index=INDEXES, keys=st.sampled_from([0, 4, 10, 11]), hours=st.sampled_from([0, 1, 30]))
    def write(self, index, keys, hours):
        store = self.stores[index % len(self.stores)]
        store.revision, store.keys, self.now = store.revision + 1, keys, self.now + timedelta(hours=hours)

    def back_up(self, store, clock_error, arguments, keys):
        folder = read_folder(self.location)
        yield
        header = save._build_header(
            Present(store.summarize(self.now), "linearizable"), keys, now=self.now + clock_error, is_past=False
        )
        header = virtual_time.run(save._place_in_folder(None, folder, header, is_latest=True))
        began = self.now
        yield
        file, location = io.BytesIO(), FOLDER + build_name(header)
        with open_writer(file.write, header, keys.recipients) as writer:
            writer.finish()
        assert location not in self.written
        self.storage.files[location] = file.getvalue(), self.now
        self.written[location] = SimpleNamespace(location=location, store=store, header=header, began=began)
        store.backups.append(self.written[location])
        yield
        before = set(self.storage.files)
        clean_up(folder, Summary(location, header, {"items": header.expected_keys}, 0), arguments, problem="")
        for deleted in map(self.written.get, before - set(self.storage.files)):
            assert (deleted.store, deleted.header.revision <= header.revision) == (store, True)
            assert arguments.keep_for is None or began - deleted.began > timedelta(days=1)
            assert arguments.keep_for is None or not arguments.keep_for.ambiguity

    @rule(
        index=INDEXES,
        clock_error=CLOCK_ERRORS,
        retention=st.sampled_from([(1, None), (1, None), (2, None), (None, "1d"), (1, "30")]),
        steps=st.sampled_from([1, 2, 3, 4, 4, 4]),
        is_encrypted=st.booleans(),
    )
    def start_backup(self, index, clock_error, retention, steps, is_encrypted):
        keys = AgeKeys((derive_recipient(generate_identity()),)) if is_encrypted else NO_KEYS
        arguments = Namespace(keep_count=retention[0], keep_for=retention[1] and parse_keep_for(retention[1]))
        self.runs.append(self.back_up(self.stores[index % len(self.stores)], clock_error, arguments, keys))
        self.continue_backup(len(self.runs) - 1, steps)

    @precondition(lambda self: self.runs)
    @rule(index=INDEXES, steps=st.integers(1, 3))
    def continue_backup(self, index, steps):
        run = self.runs[index % len(self.runs)]
        if "ended" in [next(run, "ended") for _ in range(steps)]:
            self.runs.remove(run)

    @precondition(lambda self: self.runs)
    @rule(index=INDEXES)
    def kill_backup(self, index):
        self.runs.pop(index % len(self.runs))

    @precondition(lambda self: self.storage.files)
    @rule(index=INDEXES)
    def lock(self, index):
        self.storage.locked.add(list(self.storage.files)[index % len(self.storage.files)])

    @precondition(lambda self: self.storage.files)
    @rule(name=NAMES, index=st.none() | INDEXES)
    def restore(self, name, index):
        saved = [store for store in self.stores if store.backups]
        wanted = None if index is None else saved[index % len(saved)]
        try:
            location = read_folder(self.location).choose(store=wanted and wanted.id, target_name=name, before=None)
        except CommandFailed:
            assert (wanted, len(saved) > 1) == (None, True)
            return
        chosen = self.written[location]
        assert chosen.header.revision == chosen.store.newest_revision
        if wanted is not None:
            assert chosen.store is wanted
        for other in saved if wanted is None else ():
            assert other is chosen.store or self.may_pass_over(other, chosen.store, name, saved)
        revision = max(store.revision for store in self.stores) + 10**9
        self.add_store(name, revision=revision, keys=chosen.header.expected_keys, source=chosen)

    @staticmethod
    def may_pass_over(other, chosen, name, saved):
        """Another store is passed over only if it has a successor, or if the chosen one has the target's name."""

        def likeness(store):
            return bool(name) * ((store.name == name) + (store.name.split("/")[1:] == name.split("/")[1:]))

        return any(each.is_successor_of(other) for each in saved) or likeness(chosen) > likeness(other)

    @invariant()
    def the_newest_complete_backup_of_each_store_survives(self):
        present = [parse_head(data, name) for name, (data, _) in self.storage.files.items()]
        for store in self.stores:
            if store.backups:
                assert (store.id, store.newest_revision) in {(each.store, each.revision) for each in present}


TestFolder = FolderMachine.TestCase
TestFolder.settings = settings(max_examples=60, stateful_step_count=40)

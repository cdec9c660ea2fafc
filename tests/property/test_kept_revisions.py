"""Each backup gets the keys of its revision, in any order of writes, pages, repeated pages and other backups."""

from dataclasses import dataclass, field, replace
from random import Random

import pytest

from sharedlogkv_replica.core.access.access_policy import ANONYMOUS
from sharedlogkv_replica.core.access.authorization import key_end
from sharedlogkv_replica.core.snapshot.keys import KeySource
from sharedlogkv_replica.service.kept_revisions import MAX_KEPT, find_kept, keep_revision
from sharedlogkv_replica.service.pages import KeyPageQuery, PageItem
from tests.property.test_snapshots import SMALL_VALUES, begin_log
from tests.support import virtual_time
from tests.support.replica.snapshots import SteppedState


@dataclass
class Backup:
    """A client: its next page, and the items that it expects and has."""

    query: KeyPageQuery
    expected: list[PageItem]
    items: list[PageItem] = field(default_factory=list)


def list_items(source) -> list[PageItem]:
    return [(key, *found) for key, found in source.scan_visible_with_origins(b"", None) if found is not None]


@pytest.mark.parametrize("seed", range(20))
def test_interleaved_backups_each_get_their_revision_and_leave_nothing_behind(seed: int) -> None:
    async def main() -> None:
        random = Random(seed)
        broker, log = begin_log(random, size=60, value_sizes=SMALL_VALUES)
        replica, running, finished = SteppedState(broker), list[Backup](), 0
        state = replica.read().state
        while running or finished < 12:
            step = random.random()
            if step < 0.2:
                log.step()
                replica.read()
            elif step < 0.4 and len(running) < MAX_KEPT and finished < 12:
                log.settle()  # foreign records get their versions
                replica.read()
                keep_revision(state)
                query = KeyPageQuery(b"", None, random.randint(1, 12), state.parts.revisions.revision)
                running.append(Backup(query, list_items(state.store)))
            elif running:
                backup = random.choice(running)
                page = find_kept(state, backup.query).list_keys(backup.query, ANONYMOUS)
                if page.last is None:
                    assert backup.items + page.items == backup.expected
                    running, finished = [each for each in running if each is not backup], finished + 1
                elif random.random() < 0.8:  # otherwise the answer is lost
                    backup.items += page.items
                    backup.query = replace(backup.query, start=key_end(page.last))
        assert state.open_snapshots == []

    virtual_time.run(main())


@pytest.mark.parametrize("seed", range(5))
def test_only_the_keys_from_the_cursor_on_take_memory(seed: int) -> None:
    async def main() -> None:
        broker, log = begin_log(Random(seed), size=60, value_sizes=SMALL_VALUES)
        replica = SteppedState(broker).read()
        source = KeySource(replica.state.store, sends_blocks=True)
        replica.state.open_snapshots.append(source)
        for _ in range(20):
            log.step()
        replica.read()
        assert source.pinned_bytes > 0
        source.advance(b"\xff" * 2000)
        for _ in range(20):
            log.step()
        replica.read()
        assert source.pinned_bytes == 0

    virtual_time.run(main())

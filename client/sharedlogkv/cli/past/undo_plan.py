"""The plan of an undo: the writes that take a prefix back to an earlier state.

Keys with a lease belong to running clients, such as the holder of a lock. So a plan takes no key from its lease, and
brings one back only while its lease lasts.
"""

import collections
import pickle
from collections.abc import AsyncIterator, Iterator
from typing import IO, Final

from sharedlogkv.cli.past.differences import Difference, Kind, compare_states
from sharedlogkv.cli.past.states import State
from sharedlogkv.client import LeaseNotFound, Store

SHOWN_WRITES: Final = 20


class UndoPlan:
    """The planned writes. They are kept in `file`, so that the memory stays constant.

    Each write is a `Difference`: `before` is the present item, and `after` the wanted one.

    Attributes:
        counts: the number of writes of each kind.
        first_writes: the writes to show.
        leased_keys: the number of keys that are left out because of a lease.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self.counts = collections.Counter[Kind]()
        self.first_writes: list[Difference] = []
        self.leased_keys = 0
        self._file = file

    def __len__(self) -> int:
        return self.counts.total()

    def __iter__(self) -> Iterator[Difference]:
        self._file.seek(0)
        return (pickle.load(self._file) for _ in range(len(self)))

    async def fill(self, store: Store, *, wanted: State, until: State, present: State) -> None:
        """Plan the writes that turn `present` into `wanted`, except for the keys that have changed since `until`."""
        writes = compare_states(present, wanted)
        if until.revision < present.revision:
            writes = _leave_out(writes, compare_states(until, present))
        checked_lease, is_alive = None, True
        async for write in writes:
            present_lease, wanted_lease = (item and item.lease for item in (write.before, write.after))
            if wanted_lease and wanted_lease != checked_lease:
                checked_lease, is_alive = wanted_lease, await _is_alive(store, wanted_lease)
            if present_lease not in (None, wanted_lease) or (wanted_lease and not is_alive):
                self.leased_keys += 1
            else:
                self._add(write)

    def _add(self, write: Difference) -> None:
        pickle.dump(write, self._file)
        self.counts[write.kind] += 1
        if len(self.first_writes) < SHOWN_WRITES:
            self.first_writes.append(write)

    def format_lines(self) -> list[str]:
        """Return the first writes and the totals."""
        lines, counts = [write.format_line() for write in self.first_writes], self.counts
        if len(self) > len(lines):
            lines.append(f"... and {len(self) - len(lines):,} more; `slkv diff` lists all")
        return [
            *lines,
            f"Keys: {counts['created']:,} to create, {counts['changed']:,} to change, {counts['deleted']:,} to delete.",
        ]


async def _leave_out(writes: AsyncIterator[Difference], later: AsyncIterator[Difference]) -> AsyncIterator[Difference]:
    """Yield the writes whose keys are not in `later`. Both are in the order of the keys."""
    change = await anext(later, None)
    async for write in writes:
        while change is not None and change.key < write.key:
            change = await anext(later, None)
        if change is None or change.key != write.key:
            yield write


async def _is_alive(store: Store, lease_id: str) -> bool:
    try:
        await store.leases.get(lease_id)
    except LeaseNotFound:
        return False
    return True

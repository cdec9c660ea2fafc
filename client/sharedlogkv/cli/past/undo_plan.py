"""The plan of an undo: the writes that take a prefix back to an earlier state.

Keys with a lease belong to running clients, such as the holder of a lock. So a plan does not delete such a key, and
brings one back only while its lease lasts.
"""

import collections
import pickle
from collections.abc import Iterator
from typing import IO, Final

from sharedlogkv.cli.past.differences import Difference, Kind, compare_states
from sharedlogkv.cli.past.states import State
from sharedlogkv.client import LeaseNotFound, Store

SHOWN_WRITES: Final = 20


class UndoPlan:
    """The planned writes. They are kept in `file`, so that the memory stays constant.

    Each write is a `Difference` from the key that the plan has seen to the wanted one.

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

    async def fill(self, store: Store, wanted: State, seen: State) -> None:
        """Plan the writes that turn `seen` into `wanted`."""
        last_lease, is_alive = None, False
        async for write in compare_states(seen, wanted):
            if write.after is not None and write.after.lease not in (None, last_lease):
                last_lease, is_alive = write.after.lease, await _is_alive(store, write.after.lease)
            if write.after is None:
                is_left_out = write.before is not None and write.before.lease is not None
            else:
                is_left_out = write.after.lease is not None and not is_alive
            if is_left_out:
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


async def _is_alive(store: Store, lease_id: str) -> bool:
    try:
        await store.leases.get(lease_id)
    except LeaseNotFound:
        return False
    return True

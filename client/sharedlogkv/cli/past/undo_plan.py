"""The plan of an undo: the writes that take a prefix back to an earlier state, and the keys that it leaves out."""

import collections
import pickle
from collections.abc import AsyncIterator, Iterator
from typing import IO, Final

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Difference, Kind, compare_states
from sharedlogkv.cli.past.states import State
from sharedlogkv.cli.past.undo_leases import LeaseRules, Reason
from sharedlogkv.cli.terminal.text import format_count

SHOWN_CREATIONS: Final = 20
"""A creation destroys nothing, so the plan shows only the first ones. It shows all other writes."""


class UndoPlan:
    """The plan. It is kept in two files, so that the memory stays constant.

    Each write is a `Difference`: `before` is the present item, and `after` the wanted one.

    Attributes:
        counts: the number of writes of each kind.
        left_out: the number of keys that stay as they are, by reason.
    """

    def __init__(self, writes_file: IO[bytes], left_out_file: IO[bytes]) -> None:
        self.counts = collections.Counter[Kind]()
        self.left_out = collections.Counter[Reason]()
        self._writes_file = writes_file
        self._left_out_file = left_out_file

    def __len__(self) -> int:
        return self.counts.total()

    def __iter__(self) -> Iterator[Difference]:
        self._writes_file.seek(0)
        return (pickle.load(self._writes_file) for _ in range(len(self)))

    def read_left_out(self) -> Iterator[tuple[bytes, Reason]]:
        """Yield the keys that stay as they are."""
        self._left_out_file.seek(0)
        return (pickle.load(self._left_out_file) for _ in range(self.left_out.total()))

    async def fill(self, rules: LeaseRules, *, wanted: State, until: State, present: State) -> None:
        """Plan the writes that turn `present` into `wanted`, except for the keys that have changed since `until`."""
        writes = compare_states(present, wanted)
        if until.revision < present.revision:
            writes = self._leave_out_later(writes, compare_states(until, present))
        async for write in writes:
            outcome = await rules.judge(write)
            if isinstance(outcome, Reason):
                self.leave_out(write.key, outcome)
            else:
                pickle.dump(outcome, self._writes_file)
                self.counts[outcome.kind] += 1

    def leave_out(self, key: bytes, reason: Reason) -> None:
        """Note that a key stays as it is. No iteration of `read_left_out` may be under way."""
        pickle.dump((key, reason), self._left_out_file)
        self.left_out[reason] += 1

    def format_lines(self) -> Iterator[str]:
        """Yield the writes, the keys that are left out, and the totals."""
        counts, creations = self.counts, 0
        for write in self:
            creations += write.kind == "created"
            if write.kind != "created" or creations <= SHOWN_CREATIONS:
                yield write.format_line()
        if creations > SHOWN_CREATIONS:
            yield f"+ ... and {creations - SHOWN_CREATIONS:,} more to create; `slkv diff` lists all"
        for key, reason in self.read_left_out():
            yield f"! {format_visibly(key)}   left out: {reason.value}"
        totals = f"{counts['created']:,} to create, {counts['changed']:,} to change, {counts['deleted']:,} to delete"
        yield f"Keys: {totals}."
        if self.left_out:
            yield f"Left out, and still different: {format_count(self.left_out.total(), 'key')}."

    async def _leave_out_later(
        self, writes: AsyncIterator[Difference], later: AsyncIterator[Difference]
    ) -> AsyncIterator[Difference]:
        """Yield the writes whose keys are not in `later`. Both are in the order of the keys."""
        change = await anext(later, None)
        async for write in writes:
            while change is not None and change.key < write.key:
                change = await anext(later, None)
            if change is None or change.key != write.key:
                yield write
            else:
                self.leave_out(write.key, Reason.CHANGED_LATER)

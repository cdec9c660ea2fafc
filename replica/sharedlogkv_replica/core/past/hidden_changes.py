"""Keeps the changes before the start of a history (`core/tenants/history_starts.py`) out of a `PastScan`.

A scan passes on all changes before its point, so even a scan for a recent state would show a former tenant's values.
A key may have outlived the start, however, and the state needs its value. Holding such values back would take too much
memory. So an old change passes if the map still has it. If the state needs any other old change, it is out of reach.
"""

from collections.abc import Callable
from typing import final

from sharedlogkv_replica.core.past.past_scan import Change
from sharedlogkv_replica.core.past.predecessors import Predecessors
from sharedlogkv_replica.core.revisions import FOREIGN_REV, revision_of
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.tenants.history_starts import HistoryStarts


@final
class HiddenChanges:
    """The filter of one scan. `read_present` reads a key from the map.

    Attributes:
        missing_keys: number of the keys that exist after the changes so far, and whose values were left out.
    """

    def __init__(self, starts: HistoryStarts, read_present: Callable[[bytes], Versioned | None]) -> None:
        self.missing_keys = 0
        self._starts = starts
        self._read_present = read_present
        self._missing = Predecessors()

    def admit(self, change: Change) -> bool:
        """Process the next change, and return whether the caller may see it."""
        key, rev, value, _ = change
        start = self._starts.find_for_key(key)
        if not start:
            return True
        is_visible = revision_of(rev) > start or (rev != FOREIGN_REV and self._read_present(key) == (rev, value))
        is_missing = not is_visible and value is not None
        self.missing_keys += is_missing - (key in self._missing)
        self._missing.add(key, FOREIGN_REV, deletes=not is_missing, is_numbered=False)
        return is_visible

"""The revisions at which the histories of prefixes start: `historyStarts` of the access file (ADR 53).

The state at such a revision is visible. Earlier states are hidden, and so are all changes up to and including it.
"""

from bisect import bisect_left
from collections.abc import Mapping
from typing import Final, final


@final
class HistoryStarts:
    """The starts of all prefixes. If several prefixes cover a key, the highest revision counts.

    Attributes:
        newest: the highest revision; 0 if there is none.
    """

    def __init__(self, by_prefix: Mapping[bytes, int]) -> None:
        self.newest: Final = max(by_prefix.values(), default=0)
        self._by_prefix = dict(by_prefix)
        self._prefixes = sorted(by_prefix)
        self._lengths = sorted({len(prefix) for prefix in by_prefix})

    def find_for_key(self, key: bytes) -> int:
        """Return the start of a key's history; 0 if nothing is hidden."""
        revision = 0
        for length in self._lengths:
            if length > len(key):
                break
            revision = max(revision, self._by_prefix.get(key[:length], 0))
        return revision

    def find_for_range(self, start: bytes, end: bytes | None) -> int:
        """Return the highest start of any possible key in a range that is not empty."""
        prefixes = self._prefixes
        inside = prefixes[bisect_left(prefixes, start) : len(prefixes) if end is None else bisect_left(prefixes, end)]
        return max([self.find_for_key(start), *[self._by_prefix[prefix] for prefix in inside]])


NO_STARTS: Final = HistoryStarts({})

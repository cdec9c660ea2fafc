"""Several revisions as one word, such as `5..9,12`."""

import re
from collections.abc import Collection
from typing import TypeAlias

Revisions: TypeAlias = list[range]


def parse_revisions(text: str) -> Revisions | None:
    """Return the revisions, or None if the text has another form."""
    matches = [re.fullmatch(r"([0-9]+)(?:\.\.([0-9]+))?", word.strip()) for word in text.split(",")]
    runs = [range(int(match[1]), int(match[2] or match[1]) + 1) if match else range(0) for match in matches]
    return runs if all(runs) else None


def join_revisions(numbers: Collection[int]) -> Revisions:
    """Return the runs of consecutive revisions."""
    starts = sorted(each for each in numbers if each - 1 not in numbers)
    return [*map(range, starts, sorted(each + 1 for each in numbers if each + 1 not in numbers))]


def format_revisions(revisions: Revisions) -> str:
    """Return the text for `parse_revisions`."""
    return ",".join(f"{run[0]}..{run[-1]}" if run[1:] else str(run[0]) for run in revisions)

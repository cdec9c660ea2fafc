"""Load shedding: the share of reads to refuse so that the map keeps up with the log.

Reads and records share one CPU. If reads leave too little of it for the records, the map falls further and further
behind. So the share of refused reads grows with the lag:

| lag, as a share of the permitted lag | share of refused reads |
|---|---|
| below 0.25 | 0 |
| 0.25 to 0.75 | grows linearly from 0 to 0.9 |
| above 0.75 | 0.9 |

The lag settles where the remaining reads leave enough CPU for the records.

Reads are refused only while fetched records wait for the CPU. If the log itself is slow or unreachable, refusing reads
would not help.
"""

from typing import Final

SHEDDING_BEGINS_AT: Final = 0.25
SHEDDING_PEAKS_AT: Final = 0.75
"""Shares of the permitted lag at which shedding begins, and at which it reaches `MAX_SHED_SHARE`."""
MAX_SHED_SHARE: Final = 0.9
"""Some reads are always answered. If even these are too many, the log is written faster than any map can follow."""
MAX_WAITING_SHARE: Final = 0.5
"""If the map waits for the log for more than this share of the time, the CPU is not the bottleneck."""


def share_to_shed(lag_seconds: float, limit_seconds: float, *, waiting_share: float) -> float:
    """Return the share of reads to refuse, from 0 to `MAX_SHED_SHARE`.

    Args:
        lag_seconds: the lag of the map.
        limit_seconds: the permitted lag; 0 means that no read is ever refused.
        waiting_share: the share of the last interval in which the map waited for records from the log, from 0 to 1.
    """
    if limit_seconds <= 0 or waiting_share > MAX_WAITING_SHARE:
        return 0.0
    progress = (lag_seconds / limit_seconds - SHEDDING_BEGINS_AT) / (SHEDDING_PEAKS_AT - SHEDDING_BEGINS_AT)
    return MAX_SHED_SHARE * max(0.0, min(progress, 1.0))


def is_urgent(lag_seconds: float, limit_seconds: float) -> bool:
    """Return whether fetched records are applied before reads are answered.

    This begins at half of the lag at which shedding begins.
    """
    return 0 < limit_seconds * SHEDDING_BEGINS_AT / 2 < lag_seconds

"""A replica's report about the size of the store and about its memory."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SizeReport:
    """The size of the store at one replica.

    Attributes:
        size_bytes: size of the store as its limit counts it.
        max_bytes: the size limit; 0 if it is not reported.
        is_memory_short: True if the measured memory makes the replica refuse writes or connections.
    """

    size_bytes: int
    max_bytes: int
    is_memory_short: bool = False

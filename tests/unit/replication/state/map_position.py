"""The position of a map, for tests that need no map."""

from sharedlogkv_replica.core.records import START, Position


class MapPosition:
    """A position that tests set.

    Attributes:
        position: the next offset to read.
    """

    def __init__(self) -> None:
        self.position: Position = START

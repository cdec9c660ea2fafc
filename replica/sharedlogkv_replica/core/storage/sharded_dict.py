"""A dict for millions of keys that never blocks the event loop.

A plain dict copies all its entries when it grows, which takes some tens of milliseconds for a million keys. Here the
hash of a key selects one of many small dicts, the *shards*, and they grow one at a time.
"""

from collections.abc import Iterator
from typing import Any, Final, Generic, TypeVar, final

from sharedlogkv_replica.core.storage.garbage import Garbage

SHARDS: Final = 251  # a prime, because a dict needs keys that differ in the lowest bits of their hashes

_Key = TypeVar("_Key")
_Value = TypeVar("_Value")


def shard_of(key: object) -> int:
    """Return the number of the shard that `key` belongs to."""
    return hash(key) % SHARDS


@final
class ShardedDict(Generic[_Key, _Value]):
    """Map without an order. None is not a value.

    Attributes:
        shards: the shards, only to be read.
    """

    __slots__ = ("_length", "shards")

    def __init__(self) -> None:
        self.shards: list[dict[_Key, _Value]] = _create_shards()
        self._length = 0

    def __len__(self) -> int:
        return self._length

    def __contains__(self, key: object) -> bool:
        return key in self.shards[hash(key) % SHARDS]

    def get(self, key: _Key) -> _Value | None:
        """Return the value of a key; None if it has none."""
        return self.shards[hash(key) % SHARDS].get(key)

    def put(self, key: _Key, value: _Value) -> _Value | None:
        """Set the value of a key, and return the previous one."""
        shard = self.shards[hash(key) % SHARDS]
        previous = shard.get(key)
        shard[key] = value
        if previous is None:
            self._length += 1
        return previous

    def pop(self, key: _Key) -> _Value | None:
        """Remove a key, and return its value; None if it had none."""
        previous = self.shards[hash(key) % SHARDS].pop(key, None)
        if previous is not None:
            self._length -= 1
        return previous

    def items(self) -> Iterator[tuple[_Key, _Value]]:
        """Yield all keys with their values."""
        for shard in self.shards:
            yield from shard.items()

    def clear(self, garbage: Garbage) -> None:
        """Remove all keys, and leave them to `garbage`."""
        garbage.add(self.shards)
        self.shards = _create_shards()
        self._length = 0


def _create_shards() -> list[dict[Any, Any]]:
    """Return empty dicts that the garbage collector tracks, so that `gc.freeze` can exclude them for good.

    Otherwise the collector would begin to track a dict when a tuple is added, and would then visit all its items.
    """
    shards: list[dict[Any, Any]] = []
    for _ in range(SHARDS):
        shard: dict[Any, Any] = {None: shards}
        shard.clear()
        shards.append(shard)
    return shards

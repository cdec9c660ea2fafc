"""Pages of keys without their values, as one caller may see them: one level of a tree, or the matches of a search.

The work of one step is bounded. Keys that the caller may not read are never visited, so they affect neither the items,
nor the counts, nor the end of a page. A page shows the present state, because only the map itself can count quickly.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges
from sharedlogkv_replica.core.storage.store import Store, prefix_end

PAGE_PREFIXES: Final = 100  # each prefix costs a count and a seek
STEP_KEYS: Final = 2000
STEP_BYTES: Final = 256 << 10  # of keys
SEARCH_STEPS: Final = 50
"""A search that finds nothing ends its page after this many steps."""


@dataclass(frozen=True, slots=True)
class TreeQuery:
    """The keys that one page lists.

    Attributes:
        prefix: only keys that begin with it.
        start: lower bound, inclusive. It begins with `prefix`.
        limit: maximum number of items.
        delimiter: keys that have it after `prefix` are grouped; empty for no grouping.
        contains: only keys that contain it, whatever the case of their ASCII letters; empty for all keys.
        steps: number of steps that the page may still take.
    """

    prefix: bytes
    start: bytes
    limit: int
    delimiter: bytes = b""
    contains: bytes = b""
    steps: int = SEARCH_STEPS


class KeySummary(NamedTuple):
    """A key with its header `slkv-rev`, and the size of its value."""

    key: bytes
    rev: bytes
    size_bytes: int


class PrefixSummary(NamedTuple):
    """A prefix that ends with the delimiter, and the number of its readable keys."""

    prefix: bytes
    key_count: int


@dataclass(frozen=True, slots=True)
class TreePage:
    """One page.

    Attributes:
        items: keys and prefixes, in byte order.
        key_count: number of all readable keys with the prefix of the query.
        next_key: `start` of the next page; None if there is no more.
    """

    items: list[KeySummary | PrefixSummary]
    key_count: int
    next_key: bytes | None


def scan_tree(store: Store, query: TreeQuery, caller: Caller) -> TreePage | TreeQuery:
    """Make one step, and return the page. If a search has found nothing yet, return the query to go on with."""
    items, next_key = _collect(store, query, caller)
    if not items and next_key is not None and query.steps > 1:
        return replace(query, start=next_key, steps=query.steps - 1)
    return TreePage(items, _count(store, query.prefix, caller), next_key)


def _collect(store: Store, query: TreeQuery, caller: Caller) -> tuple[list[KeySummary | PrefixSummary], bytes | None]:
    """Return the items of one step, and the first key that they do not cover."""
    items: list[KeySummary | PrefixSummary] = []
    text, end = query.contains.lower(), prefix_end(query.prefix)
    keys = _scan(store, query.start, end, caller)
    visited_keys = visited_bytes = prefixes = 0
    while (key := next(keys, None)) is not None:
        if len(items) == query.limit or prefixes == PAGE_PREFIXES:
            return items, key
        if visited_keys == STEP_KEYS or visited_bytes >= STEP_BYTES:
            return items, key
        visited_keys += 1
        visited_bytes += len(key)
        if query.delimiter and (at := key.find(query.delimiter, len(query.prefix))) >= 0:
            prefix = key[: at + len(query.delimiter)]
            items.append(PrefixSummary(prefix, _count(store, prefix, caller)))
            prefixes += 1
            after = prefix_end(prefix)
            keys = iter(()) if after is None else _scan(store, after, end, caller)
        elif text in key.lower() and (found := store.get_visible(key)) is not None:
            items.append(KeySummary(key, found[0], len(found[1])))
    return items, None


def _scan(store: Store, start: bytes, end: bytes | None, caller: Caller) -> Iterator[bytes]:
    for readable in allowed_ranges(caller, Action.READ, start, end):
        yield from store.scan_keys(*readable)


def _count(store: Store, prefix: bytes, caller: Caller) -> int:
    return sum(store.count(*readable) for readable in allowed_ranges(caller, Action.READ, prefix, prefix_end(prefix)))

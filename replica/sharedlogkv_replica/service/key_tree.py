"""Pages of keys without their values, as one caller may see them: one level of a tree, or the matches of a search.

The work of one step is bounded. Keys that the caller may not read are never visited, so they affect neither the items,
nor the counts, nor the end of a page. A page shows the present state, because only the map itself can count quickly.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges
from sharedlogkv_replica.core.storage.store import Store, prefix_end

PAGE_PREFIXES: Final = 100
STEP_PREFIXES: Final = 20  # each prefix costs a count and a seek
STEP_KEYS: Final = 2000
STEP_BYTES: Final = 256 << 10  # of keys
PAGE_STEPS: Final = 50
"""A page ends after this many steps, even if a search has found nothing."""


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
class TreeQuery:
    """The keys that one page lists.

    Attributes:
        prefix: only keys that begin with it.
        start: lower bound, inclusive. It begins with `prefix`.
        limit: maximum number of items.
        delimiter: keys that have it after `prefix` are grouped; empty for no grouping.
        contains: only keys that contain it, whatever the case of their ASCII letters; empty for all keys.
        steps: number of steps that the page may still take.
        found: the items of the earlier steps of this page, which all lie below `start`.
        found_for: the caller of these steps.
    """

    prefix: bytes
    start: bytes
    limit: int
    delimiter: bytes = b""
    contains: bytes = b""
    steps: int = PAGE_STEPS
    found: tuple[KeySummary | PrefixSummary, ...] = ()
    found_for: Caller | None = None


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


def _name_of(item: KeySummary | PrefixSummary) -> bytes:
    return item.key if isinstance(item, KeySummary) else item.prefix


def scan_tree(store: Store, query: TreeQuery, caller: Caller) -> TreePage | TreeQuery:
    """Make one step, and return the page, or the query to go on with."""
    if query.found and query.found_for is not caller:  # the rules have changed, so the page begins again
        return replace(query, start=_name_of(query.found[0]), found=())
    new_items, next_key = _collect(store, query, caller)
    items = [*query.found, *new_items]
    if next_key is None or query.steps <= 1 or _is_full(items, query):
        return TreePage(items, _count(store, query.prefix, caller), next_key)
    return replace(query, start=next_key, steps=query.steps - 1, found=tuple(items), found_for=caller)


def _is_full(items: list[KeySummary | PrefixSummary], query: TreeQuery) -> bool:
    """Return whether a page ends with these items. Without a delimiter, it ends as soon as a step has found a key."""
    if not query.delimiter:
        return bool(items)
    prefixes = sum(isinstance(item, PrefixSummary) for item in items)
    size_bytes = sum(len(_name_of(item)) for item in items)
    return len(items) == query.limit or prefixes >= PAGE_PREFIXES or size_bytes >= STEP_BYTES


def _collect(store: Store, query: TreeQuery, caller: Caller) -> tuple[list[KeySummary | PrefixSummary], bytes | None]:
    """Return the items of one step, and the first key that they do not cover."""
    items: list[KeySummary | PrefixSummary] = []
    text, end = query.contains.lower(), prefix_end(query.prefix)
    keys = _scan(store, query.start, end, caller)
    visited_keys = prefixes = 0
    visited_bytes = sum(len(_name_of(item)) for item in query.found)
    while (key := next(keys, None)) is not None:
        if len(query.found) + len(items) == query.limit or prefixes == STEP_PREFIXES:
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

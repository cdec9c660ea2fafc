"""Pages of keys and of leases, as one caller may see them. The work for one page is bounded."""

import heapq
import itertools
from dataclasses import dataclass, replace
from typing import Final, TypeAlias

from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges, key_end
from sharedlogkv_replica.core.changes.past_view import PastView
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.packed_origins import PackedOrigin
from sharedlogkv_replica.core.records import LEASE_ID_DIGITS, LeaseId, Revision
from sharedlogkv_replica.core.snapshot.keys import KeySource
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.service.permissions import is_admin

PageItem: TypeAlias = tuple[bytes, bytes, bytes, PackedOrigin]
"""Key, header `slkv-rev`, value and origin."""

PAGE_BYTES: Final = 1 << 20  # limit for keys and values; a page has at least one item, whatever its size
MAX_SKIPPED_KEYS: Final = 2000  # keys that were created after the revision of the page

PAGE_SCAN_LEASES: Final = 4000
"""A page ends after it has passed over this many leases, even if none of them belongs to the caller."""


@dataclass(frozen=True, slots=True)
class KeyPageQuery:
    """Range of keys that one page lists.

    Attributes:
        start: lower bound, inclusive.
        end: upper bound, exclusive; None if there is none.
        limit: maximum number of items.
        revision: revision to read; None for the present one.
    """

    start: bytes
    end: bytes | None
    limit: int
    revision: Revision | None = None


@dataclass(frozen=True, slots=True)
class KeyPage:
    """The `items` of one page at `revision`. The next page begins after the key `last`; None if there is no more."""

    revision: Revision
    items: list[PageItem]
    last: bytes | None


@dataclass(frozen=True, slots=True)
class LeasePageQuery:
    """One page of leases: up to `limit` leases whose ids are above `after`."""

    after: LeaseId
    limit: int


@dataclass(frozen=True, slots=True)
class LeasePage:
    """Ids and times to live of one page. The next page begins after the id `last`; None if there is no more."""

    leases: list[tuple[LeaseId, int]]
    last: LeaseId | None


def scan_keys(
    store: Store | PastView | KeySource, query: KeyPageQuery, caller: Caller, *, revision: Revision
) -> KeyPage | KeyPageQuery:
    """Return one page of the store at `revision`.

    A page ends early after `MAX_SKIPPED_KEYS`. If it has no item yet, return the query with which to continue instead.
    Keys that `caller` may not read are not scanned, so they affect neither the items nor the end of the page.
    """
    ranges = allowed_ranges(caller, Action.READ, query.start, query.end)
    items: list[PageItem] = []
    size = skipped = 0
    for key, found in itertools.chain.from_iterable(itertools.starmap(store.scan_visible_with_origins, ranges)):
        if found is None:
            skipped += 1
            if skipped < MAX_SKIPPED_KEYS:
                continue
            return KeyPage(revision, items, key) if items else replace(query, start=key_end(key), revision=revision)
        rev, value, origin = found
        size += len(key) + len(value)
        if len(items) == query.limit or (items and size > PAGE_BYTES):
            return KeyPage(revision, items, items[-1][0])
        items.append((key, rev, value, origin))
    return KeyPage(revision, items, None)


def scan_leases(leases: Leases, query: LeasePageQuery, caller: Caller) -> LeasePage:
    """Return one page of the caller's leases. An admin, and the caller of an open store, get those of all users.

    A lease that was granted in an open store has no user. It is listed if it has keys, and the caller may write them.
    """
    sees_all, last = is_admin(caller) or not caller.name, query.after
    scanned = leases.scan(last) if sees_all else heapq.merge(leases.scan(last, caller.name), leases.scan(last, ""))
    found: list[tuple[LeaseId, int]] = []
    for count, (lease_id, lease) in enumerate(scanned):
        if count == PAGE_SCAN_LEASES:
            return LeasePage(found, _separate(last, lease_id))
        if sees_all or lease.user == caller.name or _may_write_keys(caller, leases.keys.get(lease_id)):
            if len(found) == query.limit:
                return LeasePage(found, found[-1][0])
            found.append((lease_id, lease.ttl_seconds))
        last = lease_id
    return LeasePage(found, None)


def _may_write_keys(caller: Caller, keys: list[bytes] | None) -> bool:
    return keys is not None and caller.ranges[Action.WRITE].count(keys) == len(keys)


def _separate(last: LeaseId, following: LeaseId) -> LeaseId:
    """Return a cursor between two ids that shows as few digits of them as possible. They may be another user's."""
    digits = next(count for count in range(1, LEASE_ID_DIGITS + 1) if last[:count] != following[:count])
    return LeaseId(last[:digits].ljust(LEASE_ID_DIGITS, "f"))

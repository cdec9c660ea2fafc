"""The pages in which a move passes a store from one replica to another (ADR 60). Both may be of different releases.

The sections of a copy come in this order. The hash of the content does not cover the requests, so they are first.

| section | key of a `Part` | its value |
|---|---|---|
| completed requests | empty | the request, as `core/writes/idempotency.py` keeps it |
| users and roles | the key of the record | the record |
| keys | the key | the value |
| leases | the key of the record | the record, without a checkpoint |
| ended leases that still have keys | the key of the record | None |
"""

from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from sharedlogkv_replica.core.access.accounts import Accounts, encode_auth_state, encode_role, encode_user
from sharedlogkv_replica.core.content import recover_accounts
from sharedlogkv_replica.core.lease.lease_records import encode_lease
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.revisions import FOREIGN_REV
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.restores import BeginCopy, Part

PAGE_BYTES: Final = 1 << 20
"""Limit of a page with more than one part."""

_ENCODING_BYTES: Final = 32  # upper bound of the bytes that msgpack adds to a part
_BEGIN_BYTES: Final = 1024  # upper bound of a page without parts


class Page(msgspec.Struct, frozen=True):
    """Some parts of the copy `run`. Only its first page has `begin`."""

    run: str
    parts: list[Part]
    begin: BeginCopy | None = None


class Cursor(msgspec.Struct, frozen=True, array_like=True):
    """The place at which a page of the copy `run` begins: the number of a section, and a position in it."""

    run: str
    section: Annotated[int, msgspec.Meta(ge=0)] = 0
    start: bytes = b""


class PageReader:
    """Reads a page within one step of the event loop. Foreign records get `revision` as their version."""

    def __init__(self, store: Store, accounts: Accounts, window: IdempotencyWindow, revision: int) -> None:
        self._store = store
        self._accounts = accounts
        self._window = window
        self._foreign_rev = b"%d" % revision

    def read(self, cursor: Cursor) -> tuple[list[Part], Cursor | None]:
        """Return the parts of a page, and the cursor of the next page if there is one."""
        sections = self._scan_requests, self._scan_accounts, self._scan_keys, self._scan_leases, self._scan_orphans
        parts: list[Part] = []
        size_bytes = _BEGIN_BYTES
        for section in range(cursor.section, len(sections)):
            for position, part in sections[section](cursor.start if section == cursor.section else b""):
                size_bytes += _ENCODING_BYTES + part.size_bytes
                if parts and size_bytes > PAGE_BYTES:
                    return parts, Cursor(cursor.run, section, position)
                parts.append(part)
        return parts, None

    def _scan_requests(self, start: bytes) -> Iterator[tuple[bytes, Part]]:
        for position, content in self._window.scan(start):
            yield position, Part(b"", content)

    def _scan_accounts(self, start: bytes) -> Iterator[tuple[bytes, Part]]:
        accounts = recover_accounts(self._accounts)
        entries = [encode_auth_state(accounts.state)]
        entries += [encode_role(name, role) for name, role in accounts.roles.items()]
        entries += [encode_user(name, user) for name, user in accounts.users.items()]
        for entry in sorted(entries, key=lambda each: each.key):
            if entry.key >= start:
                yield entry.key, Part(entry.key, entry.value)

    def _scan_keys(self, start: bytes) -> Iterator[tuple[bytes, Part]]:
        for key, (rev, value, origin) in self._store.scan_visible_with_origins(start, None):
            yield key, Part(key, value, self._foreign_rev if rev == FOREIGN_REV else rev, origin)

    def _scan_leases(self, start: bytes) -> Iterator[tuple[bytes, Part]]:
        """The position of a lease is the id of the lease before it."""
        for lease_id, lease in self._store.leases.scan(LeaseId(start.decode("latin-1"))):
            entry = encode_lease(lease_id, lease.without_checkpoint())
            yield start, Part(entry.key, entry.value)
            start = lease_id.encode()

    def _scan_orphans(self, start: bytes) -> Iterator[tuple[bytes, Part]]:
        for lease_id in sorted(self._store.leases.orphans):
            if (key := encode_lease(lease_id, None).key) >= start:
                yield key, Part(key, None)

"""The content of a store as one hash, which is equal on the source of a move and on its complete copy (ADR 60).

It covers the keys with their versions, the leases as they were granted, the users and roles, and a revision. It does
not depend on the log's offsets, and it visits neither the keys nor the leases.

A foreign record has no revision yet. A copy gives it the next one, so the source counts it with that revision too.
"""

import hashlib

import msgspec

from sharedlogkv_replica.core.access.accounts import Accounts, AccountsCopy
from sharedlogkv_replica.core.access.copy_records import decode_copies
from sharedlogkv_replica.core.access.recovery import recover
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, hash_entry
from sharedlogkv_replica.core.storage.store import Store


def recover_accounts(logged: Accounts) -> AccountsCopy:
    """Return the users and roles, with the changes that the log has lost."""
    return recover(logged.copy(), [*logged.kept_copies, *decode_copies(logged.copy_parts)])


def hash_content(store: Store, logged: Accounts, revision: int) -> str:
    """Return 32 hexadecimal digits. Foreign records count with `revision` as their version."""
    key_sum = store.key_sum.total
    for key in store.foreign.pending:
        if (found := store.get(key)) is not None:
            key_sum += hash_entry(key, b"%d" % revision, found[1]) - hash_entry(key, *found)
    accounts = recover_accounts(logged)
    access = accounts.state.enabled, accounts.state.in_doubt, accounts.users, accounts.roles
    parts = revision, len(store), key_sum & HASH_MASK, store.leases.grant_sum, access
    return hashlib.blake2b(msgspec.msgpack.encode(parts, order="deterministic"), digest_size=16).hexdigest()

"""Damages the state of a running replica, as faulty memory or a bug would."""

from random import Random

from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.entry_hash import hash_entry
from sharedlogkv_replica.core.storage.store import Store


def flip_bit(store: Store, key: bytes) -> None:
    """Flip the last bit of a value, which must not be empty. Only a recount notices this, until the key is written."""
    rev, value, origin = store.get_with_origin(key)
    store._map.put(key, rev, value[:-1] + bytes([value[-1] ^ 1]), origin)


def misapply(store: Store, key: bytes) -> None:
    """Change a value as `flip_bit` does, and the running sum too. Only the leader's digests differ from this."""
    before = hash_entry(key, *store.get(key))
    flip_bit(store, key)
    store.key_sum.add(key, hash_entry(key, *store.get(key)) - before)


def hide_key(store: Store, key: bytes) -> None:
    """Flip a bit of a key's tag. Lists still have the key, but a lookup misses it."""
    members, number = find_block(store, key)
    block = bytearray(members[number])
    index, _ = blocks.find(members[number], key)
    block[1 + 3 * index] ^= 1
    members[number] = bytes(block)


def flip_random_bit(store: Store, key: bytes, random: Random) -> None:
    """Flip any bit in the block of a key."""
    members, number = find_block(store, key)
    block = bytearray(members[number])
    block[random.randrange(len(block))] ^= 1 << random.randrange(8)
    members[number] = bytes(block)


def prolong_lease(store: Store) -> None:
    """Double the time to live of the first lease."""
    lease_id, lease = next(store.leases.scan(""))
    store.leases.granted.put(lease_id, Lease(2 * lease.ttl_seconds, lease.user, lease.ends_when_empty))


def find_block(store: Store, key: bytes) -> tuple[list[bytes], int]:
    """Return the list with the block of a key, and the block's place in it."""
    group, number = store._map._locate(key)
    return store._map._groups[group].blocks, number

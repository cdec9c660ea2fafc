"""Finds the keys that forged records displace (`log/displacements.py`). A name is a hash, so all keys are tried."""

import asyncio
import contextlib
import itertools
from collections.abc import Collection, Iterator
from typing import Final

from sharedlogkv_replica.aio import long_work
from sharedlogkv_replica.core.lease.lease_records import lease_key
from sharedlogkv_replica.core.records import NO_LEASE
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.state.applied_state import AppliedState

PAUSE_SECONDS: Final = 0.5
_SLICE_KEYS: Final = 1000


async def keep_looking_up(log: SharedLog, state: AppliedState) -> None:
    """Call `look_up_keys` whenever a map has passed new forged records, until cancelled."""
    while True:
        await log.displacements.found.wait()
        if state.has_map:
            with contextlib.suppress(LogUnavailable):  # the log is being opened again
                await look_up_keys(log, state)
        if all(each.key is not None for each in log.displacements.by_name.values()):
            log.displacements.found.clear()
        await asyncio.sleep(PAUSE_SECONDS)


async def look_up_keys(log: SharedLog, state: AppliedState) -> None:
    """Set the key of each displaced name that the map has passed.

    The map may change meanwhile, because each change of a key ends the displacement of its name.
    """
    displaced = log.displacements.by_name
    wanted = {name: each for name, each in displaced.items() if each.key is None and each.offset < state.position}
    found = await find_keys(log, state, wanted)
    for name, displacement in wanted.items():
        displacement.key = found.get(name, b"")


async def find_keys(log: SharedLog, state: AppliedState, names: Collection[bytes]) -> dict[bytes, bytes]:
    """Return the keys of the map that have these names, by name. If the map is dropped, some are missing."""
    found, evidence = dict[bytes, bytes](), state.evidence
    for keys in _slice_keys(state.store) if names else ():
        found |= {name: key for key in keys if (name := log.hide_name(key)) in names}
        await long_work.take_turn()
        if len(found) == len(names) or state.evidence is not evidence:
            break
    return found


def _slice_keys(store: Store) -> Iterator[list[bytes]]:
    """Yield the keys of the store's own records, of the leases and of the users."""
    yield list(store.own_records.newest)
    after, start = NO_LEASE, b""
    while leases := [lease_id for lease_id, _ in itertools.islice(store.leases.scan(after), _SLICE_KEYS)]:
        yield [lease_key(lease_id) for lease_id in leases]
        after = leases[-1]
    while keys := list(itertools.islice(store.scan_keys(start, None), _SLICE_KEYS)):
        yield keys
        start = keys[-1] + b"\0"

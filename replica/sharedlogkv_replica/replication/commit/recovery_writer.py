"""Plans the records that a leader writes again: accounts and leases after a loss, and displaced records.

| situation | records |
|---|---|
| A copy of the accounts has changes that the log lacks (`core/access/recovery.py`). | these changes, before any write |
| The store skips lost revisions. | a skip of the auth revisions |
| The copies in the log have not changed for `COPY_SECONDS`. | their deletions |
| The log has lost its beginning or its middle, and the map is complete. | all accounts and leases, once more |
| A key's lease has no record, and the map is complete. | `LOST_LEASE` (`core/lease/leases.py`) |
| Forged records displace names (`log/displacements.py`), and the map is complete. | the present record of each name |

A map that lacks records never writes that the store is open, because complete replicas would believe it.
"""

import itertools
import logging
import math
from collections.abc import Iterable
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.access.accounts import encode_auth_state
from sharedlogkv_replica.core.access.copy_records import decode_copies
from sharedlogkv_replica.core.access.recovery import list_records, recover
from sharedlogkv_replica.core.control_records import ACCEPTANCE_KEY, BATCH_HEADER_KEY, CLAIM_KEY, DAMAGE_KEY
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX, encode_lease, parse_lease_key
from sharedlogkv_replica.core.lease.leases import LOST_LEASE
from sharedlogkv_replica.core.packed_origins import time_of, user_of
from sharedlogkv_replica.core.records import NO_LEASE, ORIGIN_LIMIT_BYTES, Entry, LeaseId
from sharedlogkv_replica.core.storage.sharded_dict import SHARDS
from sharedlogkv_replica.replication.commit.write_queue import WriteQueue
from sharedlogkv_replica.replication.state.account_keeper import find_offset
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

COPY_SECONDS: Final = 30.0
"""Time for which copies stay in the log. Their other parts and their loss reports arrive meanwhile."""
UPKEEP_SECONDS: Final = 0.2
"""Shortest time between two steps of the work for which writes need not wait."""

_RECORDS_AT_ONCE: Final = 1000
_LEASES_AT_ONCE: Final = 5000  # looking at this many takes about a millisecond
_SKIP_BYTES: Final = 768  # upper bound of the control records of a skip
_UNREPEATABLE_KEYS: Final = (CLAIM_KEY, ACCEPTANCE_KEY)
"""At a new offset, these would begin a term or drop all maps. A store goes on without them, so they are deleted."""


@final
class RecoveryWriter:
    """Plans for one term. The map must have applied the leader's last batch.

    A batch may fail. So the work counts as done once the map shows it, except for the leases that are written again.
    """

    def __init__(self, state: AppliedState, queue: WriteQueue) -> None:
        self._state = state
        self._accounts = state.accounts
        self._queue = queue
        self._recovered_at = -1  # `Accounts.changes` when there was nothing to recover
        self._copy_keys: set[bytes] = set()
        self._copies_expire_at = math.inf
        self._next_upkeep_at = -math.inf
        self._rewritten_below = 0  # no record of the accounts is below this offset
        self._lease_cursor: LeaseId | None = None  # the leases above it have yet to be written again
        self._next_shard = 0  # in earlier shards of `Leases.keys`, each lease has a record

    def plan_skip(self) -> tuple[list[Entry], bool]:
        """Return the next records that must precede a skip, and whether they are the last ones."""
        entries = self._recover_accounts(skips=True)
        fitting = self._take_fitting(entries)
        return fitting, not fitting or fitting[-1] is entries[-1]

    def plan(self) -> list[Entry]:
        """Return the records of the next batch; none if it is the turn of the writes."""
        accounts, now = self._accounts, clock.monotonic()
        if (accounts.kept_copies or accounts.copy_parts) and self._recovered_at != accounts.changes:
            if entries := self._take_fitting(self._recover_accounts(skips=False)):
                return entries
            self._recovered_at = accounts.changes
        if now < self._next_upkeep_at or not self._is_map_complete():
            return []
        if self._next_upkeep_at == -math.inf and self._queue:
            self._next_upkeep_at = now  # writes and upkeep take turns, however slow the log is
            return []
        entries = self._repeat_displaced() or self._delete_copies(now)
        entries = entries or self._rewrite_accounts() or self._rewrite_leases() or self._add_leases()
        self._next_upkeep_at = -math.inf if entries else now + UPKEEP_SECONDS
        return entries

    def _is_map_complete(self) -> bool:
        return self._accounts.is_complete and not self._state.lacks_records

    def _recover_accounts(self, *, skips: bool) -> list[Entry]:
        accounts, logged = self._accounts, self._accounts.copy()
        copies = [*accounts.kept_copies, *decode_copies(accounts.copy_parts)]
        recovered = recover(logged, copies, skips=skips, now_us=clock.unix_us())
        return list_records(logged, recovered) if recovered.state.enabled or self._is_map_complete() else []

    def _repeat_displaced(self) -> list[Entry]:
        if not self._state.displacements.by_name or not self._state.verdict.is_complete:
            return []
        pending = self._state.store.foreign.pending  # these keys and the batch header are written anyway
        return self._take_fitting(
            self._build_repeat(each.key or name)
            for name, each in self._state.displacements.by_name.items()
            if each.key not in (None, BATCH_HEADER_KEY) and each.key not in pending
        )

    def _build_repeat(self, key: bytes) -> Entry:
        """Return the record that gives `key` the state that it has in the map."""
        store = self._state.store
        if (found := store.get_with_origin(key)) is not None:
            rev, value, origin = found
            return Entry(key, value, rev, user_of(origin).encode(), time_of(origin))
        if key.startswith(LEASE_KEY_PREFIX):
            return encode_lease(parse_lease_key(key), store.leases.granted.get(parse_lease_key(key)))
        record = None if key in _UNREPEATABLE_KEYS else store.own_records.newest.get(key)
        return Entry(key, None if record is None else record[2])

    def _delete_copies(self, now: float) -> list[Entry]:
        keys = set(self._accounts.copy_parts)
        if keys - self._copy_keys:
            self._copies_expire_at = now + COPY_SECONDS
        self._copy_keys = keys
        return self._take_fitting(Entry(key, None) for key in sorted(keys)) if now >= self._copies_expire_at else []

    def _find_loss_end(self) -> int:
        """Return the offset below which the log may lack records that the map has."""
        state = self._state
        beginning = state.lost.find_beginning() if state.evidence.has_lost_beginning else 0
        return beginning if state.evidence.damage is None else max(beginning, find_offset(state, DAMAGE_KEY))

    def _rewrite_accounts(self) -> list[Entry]:
        accounts, newest = self._accounts, self._state.store.own_records.newest
        loss_end = self._find_loss_end()
        if loss_end <= self._rewritten_below:
            return []
        state = [encode_auth_state(accounts.state)] if accounts.state_offset < loss_end else []
        others = (Entry(key, newest[key][2]) for key in accounts.record_bytes if newest[key][0] < loss_end)
        entries = self._take_fitting(itertools.chain(state, others))
        if entries:
            self._lease_cursor = NO_LEASE
        else:
            self._rewritten_below = loss_end
        return entries

    def _rewrite_leases(self) -> list[Entry]:
        if self._lease_cursor is None:
            return []
        entries = self._take_fitting(itertools.starmap(encode_lease, self._state.store.leases.scan(self._lease_cursor)))
        self._lease_cursor = parse_lease_key(entries[-1].key) if entries else None
        return entries

    def _add_leases(self) -> list[Entry]:
        leases, visited = self._state.store.leases, 0
        lost: list[LeaseId] = []
        for shard in range(SHARDS if leases.is_paused else self._next_shard, SHARDS):
            lost += leases.find_lost(shard)
            if not lost:
                self._next_shard = shard + 1
            visited += len(leases.keys.shards[shard])
            if visited >= _LEASES_AT_ONCE:
                break
        entries = self._take_fitting(encode_lease(each, LOST_LEASE) for each in sorted(lost))
        if entries:
            fields = {"leases": len(entries), "seconds": LOST_LEASE.ttl_seconds}
            logger.warning("the log has lost leases; their keys get a new time to live", extra=fields)
        return entries

    def _take_fitting(self, entries: Iterable[Entry]) -> list[Entry]:
        """Return the first records that fit one batch. A record that fits no batch is left out.

        A repeat of a key may fill a batch alone, as its write has. The room for the header then holds its origin.
        """
        room_bytes, used_bytes = self._queue.batch_room_bytes - _SKIP_BYTES, 0
        most_records = min(_RECORDS_AT_ONCE, self._queue.batch_records)
        fitting: list[Entry] = []
        for entry in entries:
            size_bytes, is_repeat = self._queue.bound_bytes(entry.key, entry.value), entry.rev is not None
            if size_bytes > (self._queue.batch_room_bytes if is_repeat else room_bytes):
                continue
            used_bytes += size_bytes + (ORIGIN_LIMIT_BYTES if is_repeat else 0)
            if fitting and (used_bytes > room_bytes or len(fitting) >= most_records):
                break
            fitting.append(entry)
        return fitting

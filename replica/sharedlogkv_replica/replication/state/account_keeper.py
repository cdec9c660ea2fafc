"""Decides how far the accounts of the map can be trusted after a loss (ADR 27).

An open store is *in doubt* if the log may have lost its `AuthEnable`. Each change of the accounts writes the state
record, so one that stands behind the loss ends the doubt:

| the map was read from a log that lacks | the state record must stand |
|---|---|
| its beginning, with the first batch of a leader | anywhere |
| other records | behind the `LogDamage`, or else behind the position at which the replica has noticed this |
| records that a person has given up | behind the `LossAcceptance` |

`core/access/recovery.py` has the rule for a lost tail.
"""

from typing import Protocol, final

from sharedlogkv_replica.core.access.accounts import NO_OFFSET, AccountChanges, AccountsCopy
from sharedlogkv_replica.core.access.copy_records import decode_copies
from sharedlogkv_replica.core.access.recovery import find_changed_users, recover
from sharedlogkv_replica.core.control_records import ACCEPTANCE_KEY, DAMAGE_KEY, NUMBERING_KEY
from sharedlogkv_replica.replication.state.applied_state import AppliedState


class LogBeginning(Protocol):
    """The log's beginning, as `LogMonitor` knows it."""

    @property
    def beginning(self) -> int:
        """The log's first offset."""

    @property
    def first_offset(self) -> int:
        """The accepted first offset."""

    @property
    def has_replay_missed_beginning(self) -> bool:
        """True if the map was read after the log had lost its beginning."""


def find_offset(state: AppliedState, key: bytes) -> int:
    """Return the offset of the newest record with a reserved key; `NO_OFFSET` if there is none."""
    record = state.store.own_records.newest.get(key)
    return NO_OFFSET if record is None else record[0]


@final
class AccountKeeper:
    """Maintains the attributes of `Accounts` that no record determines.

    Attributes:
        is_enabled: whether `AuthEnable` holds, by the map or by a copy.
        is_in_doubt: whether the store is open by the map, but the log may have lost its `AuthEnable`.
        outdated_users: the users of which a copy knows better than the map, until the leader has written it.
    """

    def __init__(self, state: AppliedState, log: LogBeginning) -> None:
        self.is_enabled = self.is_in_doubt = False
        self.outdated_users: set[str] = set()
        self._state = state
        self._log = log
        self._accounts = state.accounts
        self._accepted_at = NO_OFFSET  # when the last map was loaded
        self._confirmed_copies = 0  # number of kept copies that are known to be from before a loss
        state.lost.find_lost_beginning = self._find_lost_beginning
        state.account_listeners.append(self._follow)

    def _find_lost_beginning(self) -> int:
        log = self._log
        return log.beginning if log.beginning > log.first_offset and not log.has_replay_missed_beginning else 0

    def _follow(self, _: AccountChanges) -> None:
        state, accounts, lacks_beginning = self._state, self._accounts, self._log.has_replay_missed_beginning
        if state.has_map:
            if accounts.is_complete and (state.lacks_records or lacks_beginning):
                self._note_missing_records(lacks_beginning=lacks_beginning)
            if not accounts.is_loaded:
                self._begin_map(self._log.first_offset)
        self.is_enabled, self.is_in_doubt, self.outdated_users = accounts.is_enabled, accounts.is_in_doubt, set()
        if state.has_map and (accounts.kept_copies or accounts.copy_parts):
            self._compare_with_copies(accounts.copy())

    def _note_missing_records(self, *, lacks_beginning: bool) -> None:
        state, accounts = self._state, self._accounts
        loss_end = find_offset(state, DAMAGE_KEY)
        if loss_end == NO_OFFSET or state.has_skipped_records:
            loss_end = 0 if lacks_beginning and not state.has_skipped_records else state.position
        accounts.is_complete, accounts.trusted_from = False, max(accounts.trusted_from, loss_end)

    def _begin_map(self, first_offset: int) -> None:
        state, accounts = self._state, self._accounts
        accepted_at = find_offset(state, ACCEPTANCE_KEY)
        # An adopted topic may begin late too, but it still has the first batch of its first leader.
        lacks_first_batch = first_offset and state.revisions.has_batch and find_offset(state, NUMBERING_KEY) < 0
        accounts.trusted_from = max(accounts.trusted_from, accepted_at, 0 if lacks_first_batch else NO_OFFSET)
        accounts.is_loaded = True
        before, self._accepted_at = self._accepted_at, accepted_at
        if before == accepted_at and not state.lost.pending and accounts.is_complete:
            # Without a sign of a loss, the last map may have been dropped because it was wrong.
            new = slice(self._confirmed_copies, None)
            accounts.kept_copies[new] = [
                each
                for each in accounts.kept_copies[new]
                if each.state.version > accounts.state.version or each.state.skips != accounts.state.skips
            ]

    def _compare_with_copies(self, logged: AccountsCopy) -> None:
        accounts = self._accounts
        if accounts.is_complete and not self._state.lost.pending:
            accounts.kept_copies[:] = [each for each in accounts.kept_copies if recover(logged, [each]) != logged]
        self._confirmed_copies = len(accounts.kept_copies)
        recovered = recover(logged, [*accounts.kept_copies, *decode_copies(accounts.copy_parts)])
        self.is_enabled, self.outdated_users = recovered.state.enabled, find_changed_users(logged, recovered)
        if accounts.is_complete:
            self.is_in_doubt = recovered.state.in_doubt

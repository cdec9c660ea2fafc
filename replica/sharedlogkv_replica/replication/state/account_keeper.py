"""Decides how far the accounts of the map can be trusted after a loss (ADR 27).

An open store is *in doubt* if the log may have lost its `AuthEnable`. Each change of the accounts writes the state
record. So a state record that is newer than the loss ends the doubt:

| the map was read from a log that lacks | the state record must stand |
|---|---|
| its beginning, with the first batch of a leader | anywhere |
| other records | behind the `LogDamage`, or else behind the position at which the replica has noticed this |
| records that a person has given up | behind the `LossAcceptance` |

`core/access/recovery.py` has the rule for a lost tail.
"""

from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.core.access.accounts import NO_OFFSET, AccountChanges, AccountsCopy
from sharedlogkv_replica.core.access.copy_records import decode_copies
from sharedlogkv_replica.core.access.recovery import find_changed_users, recover
from sharedlogkv_replica.core.control_records import ACCEPTANCE_KEY, DAMAGE_KEY, NUMBERING_KEY
from sharedlogkv_replica.core.repair.rules import Fact
from sharedlogkv_replica.replication.state.applied_state import AppliedState

_UNRELIABLE: Final = frozenset({Fact.INCOMPLETE, Fact.WRONG, Fact.UNCONFIRMED})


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

    def __init__(self, state: AppliedState, *, find_beginning: Callable[[], int]) -> None:
        self.is_enabled = self.is_in_doubt = False
        self.outdated_users: set[str] = set()
        self._state = state
        self._accounts = state.accounts
        self._accepted_at = NO_OFFSET  # when the last map was loaded
        self._confirmed_copies = 0  # number of kept copies that are known to be from before a loss
        self._loss_end = NO_OFFSET  # of the records that the map lacks
        state.lost.find_beginning = find_beginning
        state.account_listeners.append(self._follow)

    def _follow(self, _: AccountChanges) -> None:
        state, accounts = self._state, self._accounts
        if state.has_map and not (accounts.is_loaded and state.evidence.is_given_up):  # giving up mends no map
            accounts.is_complete = _UNRELIABLE.isdisjoint(state.verdict.facts)
            if not accounts.is_loaded:
                self._begin_map()
            if not state.lacks_records:
                self._loss_end = NO_OFFSET
            elif self._loss_end == NO_OFFSET:
                self._loss_end = self._find_loss_end()
            # An adopted topic may begin late too, but it still has the first batch of its first leader.
            has_first_batch = not state.parts.revisions.has_batch or find_offset(state, NUMBERING_KEY) != NO_OFFSET
            beginning = 0 if state.first_offset and not has_first_batch else NO_OFFSET
            accounts.trusted_from = max(beginning, self._loss_end, self._accepted_at)
        self.is_enabled, self.is_in_doubt, self.outdated_users = accounts.is_enabled, accounts.is_in_doubt, set()
        if state.has_map and (accounts.kept_copies or accounts.copy_parts):
            self._compare_with_copies(accounts.copy())

    def _find_loss_end(self) -> int:
        state = self._state
        if state.has_skipped_records:
            return state.position
        if state.evidence.damage is not None:
            return find_offset(state, DAMAGE_KEY)
        return 0 if state.evidence.has_missed_beginning else state.position

    def _begin_map(self) -> None:
        state, accounts = self._state, self._accounts
        accepted_at = find_offset(state, ACCEPTANCE_KEY)  # it also counts in a copy of the log
        accounts.is_loaded, self._loss_end = True, NO_OFFSET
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

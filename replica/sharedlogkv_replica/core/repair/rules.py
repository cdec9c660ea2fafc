"""The one table that decides what a replica does with its map. See ADR 41.

Each `Fact` has a row. Several facts may hold at once, and then the highest `Drop` and the lowest `May` count. Without
any fact, a replica keeps its map, serves, may lead and donates.

Invariants (tests/property/test_repair_rules.py):
    1. A map is dropped only if an audit has found at most a short lost tail, or a person has accepted the loss.
    2. A map that is incomplete or wrong never leads beside a complete one, and is never donated.
    3. A replica that may have the last copy warns.
"""

import enum
from collections.abc import Collection
from typing import Final, NamedTuple

from sharedlogkv.api.reasons import Reason
from sharedlogkv_replica.core.control_records import RepairStage


class Fact(enum.Enum):
    """Something that a replica knows about its map or the log. `evidence.py` finds the facts."""

    TOPIC_LOST = "the topic is gone, or another one has its name"
    BEGINNING_LOST = "the log has lost its beginning since the map read it"
    LOG_DAMAGED = "an audit has found that the log lacks records, or forged records may have displaced some"
    LOSS_ACCEPTED = "a person has given up the records that the log lacks"
    DETACHED = "the map can't take the log's next records"
    INCOMPLETE = "the map lacks records that the store once had"
    OUTDATED = "another replica has found that the map's log has gone back"
    WRONG = "an audit or a recount has found the map wrong"
    UNCONFIRMED = "the map has passed missing offsets, differs from the digests since, and awaits its audit"
    DISPUTED = "the map differs from the last digest, and awaits its audit"
    WITNESS = "the map differs from the leader's digests, and an audit has confirmed the map"


class Drop(enum.IntEnum):
    """When the map is dropped for a replay. A higher entry overrides a lower one.

    `IN_TURN` and `AT_ONCE` wait for an audit that finds at most a short lost tail.
    """

    NO = 0
    IN_TURN = 1  # see `turns.py`
    AT_ONCE = 2
    NEVER = 3  # the map may be the last copy
    ACCEPTED = 4


class May(enum.IntEnum):
    """The permission to serve, or to lead."""

    NO = 0
    GO_ON = 1  # it may continue, but not begin
    ALONE = 2  # only while no replica with a complete map runs
    YES = 3

    def allows(self, *, does_already: bool) -> bool:
        """Return whether a replica may do it now. A `Verdict` never has `ALONE`."""
        return self is May.YES or (self is May.GO_ON and does_already)


class Rule(NamedTuple):
    """A row of the table. `warning` is a reason in `/status`."""

    drop: Drop
    serve: May
    lead: May
    donate: bool
    warning: Reason | None


# fmt: off
RULES: Final = {
    #                         drop           serve      lead       donate warning
    Fact.TOPIC_LOST:     Rule(Drop.NEVER,    May.YES,   May.NO,    False, Reason.TOPIC_LOST),
    Fact.BEGINNING_LOST: Rule(Drop.NEVER,    May.YES,   May.YES,   False, Reason.BEGINNING_LOST),
    Fact.LOG_DAMAGED:    Rule(Drop.NEVER,    May.YES,   May.YES,   True,  Reason.LOG_DAMAGED),
    Fact.LOSS_ACCEPTED:  Rule(Drop.ACCEPTED, May.GO_ON, May.NO,    False, None),
    Fact.DETACHED:       Rule(Drop.AT_ONCE,  May.YES,   May.NO,    False, None),
    Fact.INCOMPLETE:     Rule(Drop.NO,       May.ALONE, May.ALONE, False, None),  # its cause has the warning
    Fact.OUTDATED:       Rule(Drop.NO,       May.NO,    May.NO,    False, None),  # a write would fork the store
    Fact.WRONG:          Rule(Drop.IN_TURN,  May.YES,   May.ALONE, False, Reason.MAP_DIFFERS),
    Fact.UNCONFIRMED:    Rule(Drop.NO,       May.GO_ON, May.GO_ON, False, None),
    Fact.DISPUTED:       Rule(Drop.NO,       May.YES,   May.GO_ON, False, None),
    Fact.WITNESS:        Rule(Drop.NO,       May.YES,   May.YES,   False, Reason.MAP_DIFFERS),
}
# fmt: on


class Verdict(NamedTuple):
    """The combined rows of all facts that hold.

    Attributes:
        facts: the facts.
        drop: when the map is dropped.
        serve: whether the replica is Ready.
        lead: whether it is eligible to lead.
        donate: whether new replicas may start from it.
        warnings: the reasons of its warnings, the gravest first.
    """

    facts: frozenset[Fact]
    drop: Drop
    serve: May
    lead: May
    donate: bool
    warnings: tuple[Reason, ...]

    @property
    def is_last_copy(self) -> bool:
        """True if the map may have data that the log can't give back."""
        return self.drop is Drop.NEVER

    @property
    def yields_to_peers(self) -> bool:
        """True if the verdict depends on whether a replica with a complete map runs."""
        return any(RULES[fact].lead is May.ALONE for fact in self.facts)

    @property
    def is_complete(self) -> bool:
        """True unless the map is known or suspected to lack data, or to be wrong."""
        return not self.yields_to_peers and self.facts.isdisjoint((Fact.UNCONFIRMED, Fact.OUTDATED))

    def find_stage(self, *, does_peer_lack: bool) -> RepairStage | None:
        """Return what the replica reports in the log outside of its turn; None if nothing."""
        if Fact.INCOMPLETE in self.facts:
            return RepairStage.LACKS
        if Fact.WRONG in self.facts:
            return RepairStage.DIFFERS
        if Fact.WITNESS in self.facts:
            return RepairStage.CONFIRMED
        return RepairStage.KEEPS if self.is_complete and (self.is_last_copy or does_peer_lack) else None


def decide(facts: Collection[Fact], *, can_rebuild: bool, has_complete_peer: bool | None) -> Verdict:
    """Return the verdict about a map.

    Args:
        facts: the facts that hold.
        can_rebuild: True if an audit has ended since the map's trouble began.
        has_complete_peer: whether another replica with a complete map runs; None while this is unknown.
    """
    rules = [rule for fact, rule in RULES.items() if fact in facts]
    alone = {None: May.GO_ON, True: May.NO, False: May.YES}[has_complete_peer]
    drop = max((rule.drop for rule in rules), default=Drop.NO)
    return Verdict(
        facts=frozenset(facts),
        drop=drop if can_rebuild or drop >= Drop.NEVER else Drop.NO,
        serve=min((alone if rule.serve is May.ALONE else rule.serve for rule in rules), default=May.YES),
        lead=min((alone if rule.lead is May.ALONE else rule.lead for rule in rules), default=May.YES),
        donate=all(rule.donate for rule in rules),
        warnings=tuple(dict.fromkeys(rule.warning for rule in rules if rule.warning)),
    )

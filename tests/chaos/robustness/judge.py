"""Makes all checks of transactions, lists, watches and leases, and fails if a check had nothing to judge."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

import orjson

from tests.chaos.robustness import validator
from tests.chaos.robustness.etcd_reports import build_histories
from tests.chaos.robustness.leases import check_leases, count_expiries
from tests.chaos.robustness.observations import Observations
from tests.chaos.robustness.reads import check_reads
from tests.chaos.robustness.topic import TopicHistory

REFUSALS: Final = "answers history-gone"
"""The only count that may be zero: the history of a very short run fits into the replicas' memory."""


@dataclass(frozen=True, slots=True)
class Judgement:
    """The broken promises, and the number of things of each kind that were judged."""

    breaches: list[str]
    counts: dict[str, int]

    @property
    def omissions(self) -> list[str]:
        """A breach for each kind of thing that the run should have judged, and has not."""
        return [
            f"the run has judged no {kind}" for kind, count in self.counts.items() if not count and kind != REFUSALS
        ]


def judge(seen: Observations, topic: TopicHistory, folder: Path, *, replicas: list[str], has_leader: bool) -> Judgement:
    """Make all checks. Write the observations and the validator's files into `folder`.

    Raises:
        CommandFailed: the validator was not built.
    """
    (folder / "observations.json").write_bytes(orjson.dumps(seen))
    folders = []
    for group, history in build_histories(seen, topic):
        folders.append(folder / validator.FOLDER_NAME / group.rstrip("."))
        validator.write_history(history, folders[-1])
    validation = validator.validate(folders)
    breaches = [*topic.breaches, *validation.failures, *check_reads(seen, topic), *check_leases(seen, topic)]

    lines = [(watch, line) for watch in seen.watches for line in watch.lines]
    counts = {
        "watch events in etcd's validator": validation.events,
        **{f"watch lines of {name}": sum(watch.replica == name for watch, _ in lines) for name in replicas},
        "previous values": sum(event.previous is not None for _, line in lines for event in line.events),
        "progress lines": sum(not line.events for _, line in lines),
        "watches that moved": sum(watch.is_moved and bool(watch.lines) for watch in seen.watches),
        "lists": sum(not snapshot.is_past for snapshot in seen.snapshots),
        "past reads": sum(snapshot.is_past for snapshot in seen.snapshots),
        REFUSALS: len(seen.refusals),
    }
    if has_leader:
        answered = [txn for txn in seen.transactions if txn.answer and txn.answer.succeeded]
        counts |= {
            "operations in etcd's validator": validation.operations,
            "transactions with several puts": sum(len(txn.puts) > 1 for txn in answered),
            "expiries after a keepalive": count_expiries(seen, topic),
        }
    return Judgement(breaches, counts)

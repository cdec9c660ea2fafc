"""Completes a recorded round of etcd's traffic with the topic, which takes the place of etcd's write-ahead log.

A round's clients see their keys without the round's prefix, and revisions minus a constant (`robustness/go/view.go`).
The field names come from the Go package `go.etcd.io/etcd/tests/v3/robustness/model`.
"""

import itertools
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from operator import attrgetter, itemgetter
from typing import Final

from tests.chaos.etcd_traffic.failed_requests import DELETE, PUT, find_persisted
from tests.chaos.robustness.etcd_reports import Document, EtcdHistory, encode_lease
from tests.chaos.robustness.topic import Commit, KeyChange, TopicHistory

_OTHER_WRITE: Final = {
    "Type": "txn",
    "Txn": {"OperationsOnSuccess": [{"Type": PUT, "Put": {"Key": "other clients", "Value": {"Value": "-"}}}]},
}
"""Stands for a revision that another client of the store has taken."""


def build_history(recorded: Document, topic: TopicHistory) -> EtcdHistory:
    """Return the validator's input for the content of a round's file."""
    return _Round(recorded, topic).build()


class _Round:
    def __init__(self, recorded: Document, topic: TopicHistory) -> None:
        self._recorded, self._topic = recorded, topic
        self._prefix: str = recorded["Prefix"]
        self._offset: int = recorded["Base"] - 1
        self._operations = [operation for report in recorded["Reports"] for operation in report["KeyValue"] or ()]
        self._watches = {report["ClientID"]: report["Watch"] for report in recorded["Reports"] if report["Watch"]}
        self._new_clients = itertools.count(max(operation["ClientId"] for operation in self._operations) + 1)
        self._end = max(operation["Return"] for operation in self._operations) + len(topic.commits) + 1
        """A time after all calls, at which the operations without an answer return."""

    def build(self) -> EtcdHistory:
        persisted = list(self._list_persisted())
        operations = [operation for operation in self._operations if not operation["Output"]["Error"]]
        operations += self._build_unanswered_writes(persisted)
        operations += self._build_unanswered_compactions([request for _, request in persisted])
        operations += self._build_other_writes([revision for revision, each in persisted if each is _OTHER_WRITE])
        return EtcdHistory(
            sorted(operations, key=itemgetter("Call")),
            defaultdict(list, self._watches),
            [request for _, request in persisted],
            has_unique_revisions=self._recorded["ExpectUniqueRevision"],
        )

    def _find_last_revision(self) -> int:
        """Return the highest revision that a client of the round has seen."""
        watches = (watch for watches in self._watches.values() for watch in watches)
        responses = [response for watch in watches for response in watch.get("Responses", ())]
        events = [event for response in responses for event in response.get("Events", ())]
        outputs = [operation["Output"] for operation in self._operations]
        return max(int(each.get("Revision", 0)) for each in (*outputs, *responses, *events))

    def _list_persisted(self) -> Iterator[tuple[int, Document]]:
        """Yield the requests that the topic shows during the round, each with the revision after it."""
        compactions: defaultdict[int, list[int]] = defaultdict(list)
        for at_revision, revision in self._topic.compactions:
            if revision - self._offset > 1:
                compactions[at_revision].append(revision - self._offset)
        first, last = (
            bisect_right(self._topic.commits, revision + self._offset, key=attrgetter("revision"))
            for revision in (1, self._find_last_revision())
        )
        granted = {0}
        for commit in self._topic.commits[first:last]:
            revision = commit.revision - self._offset
            leases = {encode_lease(change.item.lease) for change in self._own_changes(commit) if change.item}
            for lease in leases - granted:
                granted.add(lease)
                yield revision - 1, {"Type": "leaseGrant", "LeaseGrant": {"LeaseID": lease}}
            yield revision, self._encode_commit(commit)
            for compacted in compactions[commit.revision]:
                yield revision, {"Type": "compact", "Compact": {"Revision": compacted}}

    def _own_changes(self, commit: Commit) -> list[KeyChange]:
        return [change for change in commit.changes if change.key.startswith(self._prefix)]

    def _encode_commit(self, commit: Commit) -> Document:
        changes = self._own_changes(commit)
        if not changes:
            return _OTHER_WRITE
        request = {"Type": "txn", "Txn": {"OperationsOnSuccess": list(map(self._encode_change, changes))}}
        if lease := self._topic.revocations.get(commit.revision):
            return request | {"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": encode_lease(lease)}}
        return request

    def _encode_change(self, change: KeyChange) -> Document:
        key, item = change.key.removeprefix(self._prefix), change.item
        if item is None:
            return {"Type": DELETE, "Delete": {"Key": key}}
        return {"Type": PUT, "Put": {"Key": key, "Value": {"Value": item.value}, "LeaseID": encode_lease(item.lease)}}

    def _build_other_writes(self, revisions: list[int]) -> Iterator[Document]:
        """Yield an operation for each revision of other clients, because the model counts all revisions.

        Their times are not known. Each one is called after all requests that were answered with a lower revision, which
        precede it in every valid order.
        """
        calls = sorted((each["Output"]["Revision"], each["Call"]) for each in self._operations)
        answered = [(revision, call) for revision, call in calls if revision > 0]
        call = place = 0
        for revision in revisions:
            while place < len(answered) and answered[place][0] < revision:
                call, place = max(call, answered[place][1]), place + 1
            call += 1
            yield self._build_persisted(_OTHER_WRITE, call, revision)

    def _build_unanswered_writes(self, persisted: list[tuple[int, Document]]) -> Iterator[Document]:
        writes = [(revision, each) for revision, each in persisted if "Txn" in each and each is not _OTHER_WRITE]
        for revision, operation in find_persisted(self._operations, writes):
            yield self._build_persisted(operation["Input"], operation["Call"], revision)

    def _build_unanswered_compactions(self, persisted: list[Document]) -> Iterator[Document]:
        """Yield the compactions that took effect without an answer. The previous round may have sent them."""
        answered = [each["Input"]["Compact"] for each in self._operations if each["Output"].get("Compact") is not None]
        for request in persisted:
            if request["Type"] == "compact" and request["Compact"] not in answered:
                calls = (each["Call"] for each in self._operations if each["Input"]["Compact"] == request["Compact"])
                yield self._build_persisted(request, min(calls, default=1))

    def _build_persisted(self, request: Document, call: int, revision: int = 0) -> Document:
        """Return an operation that took effect at some time after `call`."""
        return {
            "ClientId": next(self._new_clients),
            "Call": call,
            "Return": self._end,
            "Input": request,
            "Output": {"Persisted": True, "PersistedRevision": revision},
        }

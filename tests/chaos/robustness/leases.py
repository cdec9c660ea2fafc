"""Checks the promises of leases. etcd's validator does not model time, so it can't check them.

- A lease does not end earlier than its ttl after a confirmed grant or keepalive was sent, unless a client revokes it.
- All keys of a lease are deleted at one revision, and no key outlasts the batch that ends its lease.
- A lease without keepalives ends.

For these checks, a lease ends when its end is first observed: by a watcher, by `LogWatch`, or by a client that gets a
404. The real end was earlier, so a slow machine can hide a breach but never cause one.
"""

from collections import defaultdict
from collections.abc import Iterator

from tests.chaos.robustness.observations import Observations, group_of
from tests.chaos.robustness.topic import TopicHistory


def check_leases(seen: Observations, topic: TopicHistory, *, clock_rate: float = 1.0) -> list[str]:
    """Return each broken promise as text. The run must have given all leases the time to end.

    `clock_rate` is the rate of the fastest clock of a replica, compared to the clients' clock.
    """
    return [
        *_check_not_early(seen, topic, clock_rate),
        *_check_keys_go_together(topic),
        *(f"lease {lease} has not ended" for lease in sorted(topic.short_leases) if lease not in topic.lease_ends),
    ]


def count_expiries(seen: Observations, topic: TopicHistory) -> int:
    """Return the number of leases with keys that have expired after a confirmed keepalive."""
    kept_alive = {r.lease for r in seen.lease_requests if r.kind == "keepalive" and r.outcome == "confirmed"}
    revoked = {request.lease for request in seen.lease_requests if request.kind == "revoke"}
    return len({commit.ended_lease for commit in topic.commits} & (kept_alive - revoked))


def _check_not_early(seen: Observations, topic: TopicHistory, clock_rate: float) -> Iterator[str]:
    ended_at = _find_observed_ends(seen, topic)
    # In reverse order, the first revocation of a lease overwrites later ones.
    revoked_at = {r.lease: r.sent_at for r in reversed(seen.lease_requests) if r.kind == "revoke"}
    for request in seen.lease_requests:
        end = ended_at.get(request.lease)
        if end is None or request.kind == "revoke" or request.outcome != "confirmed":
            continue
        seconds = (end - request.sent_at) / 1e9
        if seconds * clock_rate < request.ttl_seconds and revoked_at.get(request.lease, end) >= end:
            yield (
                f"lease {request.lease} ended early: {seconds:.3f} s after a confirmed {request.kind} was sent, "
                f"with a ttl of {request.ttl_seconds} s"
            )


def _find_observed_ends(seen: Observations, topic: TopicHistory) -> dict[str, int]:
    """Return the time at which the end of each lease was first observed, in ns."""
    times = defaultdict(list, {lease: [end.read_at] for lease, end in topic.lease_ends.items()})
    ended_by_revision = {}
    for commit in topic.commits:
        if lease := commit.ended_lease:
            ended_by_revision[commit.revision] = lease
            times[lease].append(commit.read_at)
    for watch in seen.watches:
        for line in watch.lines:
            if line.revision in ended_by_revision:
                times[ended_by_revision[line.revision]].append(line.at)
    for request in seen.lease_requests:
        if request.outcome == "not-found":
            times[request.lease].append(request.answered_at)
    return {lease: min(observed) for lease, observed in times.items()}


def _check_keys_go_together(topic: TopicHistory) -> Iterator[str]:
    for commit in topic.commits:
        for change in commit.changes:
            if change.item and (lease := change.item.lease):
                end = topic.lease_ends.get(lease)
                if lease not in topic.granted_at:
                    yield f"{change.key} has the lease {lease}, which was never granted"
                elif end and (
                    commit.revision > end.revision or change.item in topic.items_at(group_of(change.key), end.revision)
                ):
                    yield f"{change.key} outlasts its lease {lease}, which ended by revision {end.revision}"
        lease = commit.ended_lease
        if lease and (lease not in topic.long_leases or commit.revision in topic.revocations):
            items = topic.items_at(group_of(commit.changes[0].key), commit.revision)
            if left := [item.key for item in items if item.lease == lease]:
                yield f"revision {commit.revision} deletes keys of lease {lease}, but not {left}"

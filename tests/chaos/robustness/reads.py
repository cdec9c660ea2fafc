"""Compares lists, past reads and watch events with the topic, where etcd's validator can't.

The validator does not model eventual reads, the lease of an item or an event, or the size limit of a replica's history.
"""

from collections.abc import Iterator

from tests.chaos.robustness.observations import Observations, group_of
from tests.chaos.robustness.topic import TopicHistory


def check_reads(seen: Observations, topic: TopicHistory) -> list[str]:
    """Return each wrong answer as text."""
    return [*_check_snapshots(seen, topic), *_check_events(seen, topic), *_check_refusals(seen)]


def _check_snapshots(seen: Observations, topic: TopicHistory) -> Iterator[str]:
    for snapshot in seen.snapshots:
        keys, revision = snapshot.keys, snapshot.revision
        expected = [item for item in topic.items_at(group_of(keys.key), revision) if item.key in keys]
        if list(snapshot.items) != expected:
            yield f"a read of {keys.key} at revision {revision} shows {snapshot.items}, and the topic has {expected}"


def _check_events(seen: Observations, topic: TopicHistory) -> Iterator[str]:
    for watch in seen.watches:
        for line in watch.lines:
            for event in line.events:
                change = topic.change_at(event.key, line.revision)
                if change is None or change.item != event.item:
                    yield f"{watch.replica} sent {event} at revision {line.revision}, and the topic has {change}"


def _check_refusals(seen: Observations) -> Iterator[str]:
    for refusal in seen.refusals:
        if refusal.oldest_revision <= refusal.revision:
            yield (
                f"{refusal.replica} refused revision {refusal.revision} as gone, "
                f"although its oldest revision is {refusal.oldest_revision}"
            )

"""The rules for several resources that name one topic."""

from typing import Any

import pytest

from sharedlogkv_operator.core.children.manifests import build_deployment
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.topic.topic_conflicts import (
    Writer,
    find_rival,
    find_sharer,
    find_writer,
    parse_valid_resources,
)
from tests.support.operator.objects import build_resource_body

EARLY, LATE = "2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"


def store(name: str, *, created: str = EARLY, bound: str | None = None, topic: str = "shared", **spec: Any) -> Resource:
    status = {} if bound is None else {"status": {"topic": {"name": topic, "id": bound, "origin": "Created"}}}
    body = build_resource_body(
        spec={"topic": {"name": topic}, **spec},
        metadata={"name": name, "uid": f"uid-{name}", "creationTimestamp": created},
        **status,
    )
    (found,) = parse_valid_resources([body])
    return found


def rival(own: Resource, *others: Resource, topic_id: str | None = None) -> str | None:
    found = find_rival(own, [own, *others], topic_id=topic_id)
    return None if found is None else found.identity.key


def test_a_topic_that_nobody_else_names_is_free() -> None:
    assert rival(store("a"), store("b", topic="other")) is None


def test_the_older_of_two_unbound_stores_wins() -> None:
    old, new = store("old"), store("new", created=LATE)
    assert rival(new, old) == "demo/old"
    assert rival(old, new) is None


def test_the_uid_decides_between_stores_of_the_same_age() -> None:
    a, b = store("a"), store("b")
    assert (rival(a, b), rival(b, a)) == (None, "demo/a")


def test_a_bound_store_wins_over_an_older_unbound_store() -> None:
    old, bound = store("old"), store("bound", created=LATE, bound="id-1")
    assert rival(old, bound, topic_id="id-1") == "demo/bound"


def test_a_store_with_a_lost_topic_keeps_the_name() -> None:
    assert rival(store("old"), store("loser", created=LATE, bound="id-1")) == "demo/loser"


def test_the_same_topic_under_other_addresses_is_known_by_its_id() -> None:
    elsewhere: dict[str, Any] = {"kafka": {"bootstrapServers": "kafka.other-name:9092"}}
    bound = store("bound", created=LATE, bound="id-1", **elsewhere)
    assert rival(store("a"), bound, topic_id="id-1") == "demo/bound"
    assert rival(store("a"), bound, topic_id="id-2") is None, "a topic of that name in another Kafka"


def test_one_broker_that_both_name_makes_it_the_same_kafka() -> None:
    new = store("new", created=LATE, kafka={"bootstrapServers": "k2:9092,k1:9092"})
    assert rival(new, store("old", kafka={"bootstrapServers": "k1:9092"})) == "demo/old"
    assert rival(new, store("old", kafka={"bootstrapServers": "k3:9092"})) is None


def test_read_only_stores_share_every_topic() -> None:
    producer, reader = store("writer", created=LATE), store("reader", bound="id-1", writeMode="ReadOnly")
    assert rival(producer, reader, topic_id="id-1") is None
    assert rival(reader, producer) is None


def test_a_resource_that_cannot_be_read_claims_nothing() -> None:
    body = build_resource_body(spec={"writeMode": "OfALaterVersion"})
    assert parse_valid_resources([body, {}]) == []


@pytest.mark.parametrize(("bound", "expected"), [("id-1", True), ("id-2", False), (None, False)])
def test_a_read_only_store_counts_as_a_sharer(bound: str | None, expected: bool) -> None:
    own, other = store("own", bound="id-1"), store("other", bound=bound, writeMode="ReadOnly")
    assert (find_sharer(own, [own, other]) is not None) == expected


def pod(owner: Resource, *, phase: str = "Running", **metadata: str) -> dict[str, Any]:
    """A pod of the resource, on the topic with the id `id-1`."""
    deployment: dict[str, Any] = build_deployment(owner, topic_id="id-1", owner="c/demo/store", default_image="i")
    template = deployment["spec"]["template"]
    named = {"namespace": "demo", "name": f"{owner.identity.name}-1", **metadata}
    return {"metadata": template["metadata"] | named, "spec": template["spec"], "status": {"phase": phase}}


def writer(own: Resource, *pods: dict[str, Any], topic_id: str = "id-1") -> Writer | None:
    return find_writer(own, pods, topic_id=topic_id)


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
def test_a_pod_that_outlives_its_resource_may_write_until_it_has_ended(mode: str) -> None:
    own, gone = store("own"), store("gone", writeMode=mode)
    expected = Writer("demo/gone-1", "demo/gone")
    assert writer(own, pod(gone)) == expected
    assert writer(own, pod(gone, deletionTimestamp=LATE)) == expected
    assert writer(own, pod(gone, phase="Succeeded"), pod(gone, phase="Failed")) is None


def test_no_other_pod_may_write_to_the_topic() -> None:
    own, other = store("own"), store("other")
    assert writer(own, pod(own)) is None, "its own"
    assert writer(own, pod(store("reader", writeMode="ReadOnly"))) is None
    assert writer(own, pod(other), topic_id="id-2") is None
    assert writer(own, {}, {"metadata": {"namespace": "demo", "name": "stranger"}, "spec": {"containers": []}}) is None


def test_a_pod_of_a_resource_of_the_same_name_elsewhere_is_foreign() -> None:
    own = store("own")
    assert writer(own, pod(own, namespace="elsewhere")) == Writer("elsewhere/own-1", "elsewhere/own")

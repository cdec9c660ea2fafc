"""The index by topic, with the real client and watches. It finds each rival, and reads no other store."""

from contextlib import suppress

import pytest

from sharedlogkv_operator.core.children.manifests import build_deployment
from sharedlogkv_operator.core.constants import KIND
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable, TopicClaimed
from sharedlogkv_operator.core.model.resource import parse_resource
from sharedlogkv_operator.core.topic.topic_conflicts import find_sharer, parse_valid_resources
from sharedlogkv_operator.core.topic.topic_prefixes import TopicPrefixes
from sharedlogkv_operator.reconcile.topic_conflicts import TopicConflicts
from tests.support.cluster.kubernetes import until
from tests.support.operator.objects import build_resource_body
from tests.support.operator.watched_api import WatchedApi

pytestmark = pytest.mark.asyncio

BOUND = {"topic": {"name": "shared", "id": "id-1"}}
SCOPES = pytest.mark.parametrize("namespaces", [(), ("demo", "other")], ids=["cluster", "namespaces"])


def build_store(name, *, namespace="other", topic="shared", status=None, **spec):
    metadata = {"namespace": namespace, "name": name, "uid": name}
    return build_resource_body(metadata=metadata, spec={"topic": {"name": topic}, **spec}, status=status or {})


def build_pod(store, *, topic_id="id-1"):
    resource = parse_resource(store)
    pod = build_deployment(resource, topic_id=topic_id, owner="o", default_image="i")["spec"]["template"]
    name = f"{resource.identity.name}-1-a"
    pod["metadata"] |= {"namespace": resource.identity.namespace, "name": name, "uid": name}
    return pod


async def adopt(kube):
    """Check the adoption of the topic `shared` by a store that wins over all unbound stores."""
    resource = parse_resource(build_store("0", namespace="demo"))
    await TopicConflicts(kube, TopicPrefixes([""], {})).check(resource, topic_id="id-1", is_adopting=True)


async def bind(kube, store):
    await kube.write_status(parse_resource(store).identity, BOUND)


@SCOPES
async def test_an_adoption_reads_no_store_and_no_pod_of_another_topic(namespaces):
    api = WatchedApi()
    api.put(KIND, build_store("0", namespace="demo"))
    for number in range(1, 20):
        store = build_store(f"s{number}", topic=f"t{number}", status={"topic": {"name": f"t{number}", "id": "other"}})
        api.put(KIND, store)
        api.put("Pod", build_pod(store, topic_id="other"))
    async with api.connect(namespaces) as kube:
        await adopt(kube)
        assert api.served == ["0"]


@SCOPES
async def test_a_binding_of_the_former_operator_counts_although_the_watch_never_reports_anything(namespaces):
    api = WatchedApi()
    api.is_stalled = True
    api.put(KIND, build_store("rival", topic="renamed", status=BOUND))
    async with api.connect(namespaces) as kube:
        with pytest.raises(TopicClaimed, match="other/rival"):
            await adopt(kube)


@SCOPES
@pytest.mark.parametrize("loses_response", [False, True])
async def test_an_own_binding_counts_although_the_watch_lacks_its_store(namespaces, loses_response):
    api = WatchedApi()
    async with api.connect(namespaces) as kube:
        api.is_stalled, api.loses_responses = True, loses_response
        api.put(KIND, rival := build_store("rival"))
        with suppress(KubeUnavailable):
            await bind(kube, rival)
        with pytest.raises(TopicClaimed, match="other/rival"):
            await adopt(kube)


async def test_a_deletion_finds_a_reader_that_the_watch_lacks():
    api = WatchedApi()
    api.put(KIND, owner := build_store("owner", status=BOUND))
    async with api.connect() as kube:
        api.is_stalled = True
        api.put(KIND, reader := build_store("reader", writeMode="ReadOnly"))
        await bind(kube, reader)
        listed = await kube.list_resources(topics=["id-1"], require_all=True, fresh=True)
        assert find_sharer(parse_resource(owner), parse_valid_resources(listed)).identity.name == "reader"


async def test_a_change_of_a_rival_counts_before_the_watch_reports_it():
    api = WatchedApi()
    api.put(KIND, build_store("rival", status=BOUND, writeMode="ReadOnly"))
    async with api.connect() as kube:
        api.is_stalled = True
        api.put(KIND, build_store("rival", status=BOUND))
        with pytest.raises(TopicClaimed, match="other/rival"):
            await adopt(kube)
        api.delete(KIND, "other", "rival")
        await adopt(kube)


@SCOPES
async def test_a_pod_of_a_deleted_store_counts_although_the_watch_lacks_it(namespaces):
    api = WatchedApi()
    api.put(KIND, rival := build_store("rival", status=BOUND))
    async with api.connect(namespaces) as kube:
        api.delete(KIND, "other", "rival")

        async def is_gone():
            return await kube.get_resource("other", "rival") is None

        await until(is_gone, what="the deletion", every_seconds=0.01)
        api.is_stalled = True
        api.put("Pod", build_pod(rival))
        with pytest.raises(TopicClaimed, match="pod other/rival-1-a"):
            await adopt(kube)
        api.delete("Pod", "other", "rival-1-a")
        await adopt(kube)


async def test_a_pod_counts_whose_store_was_deleted_under_the_former_operator():
    api = WatchedApi()
    api.put("Pod", build_pod(build_store("rival")))
    async with api.connect() as kube:
        with pytest.raises(TopicClaimed, match="pod other/rival-1-a"):
            await adopt(kube)


@pytest.mark.parametrize("kind", [KIND, "Pod"])
async def test_a_namespace_without_a_watch_is_listed(kind):
    api = WatchedApi()
    api.unwatched = {"other"}
    async with api.connect(("demo", "other")) as kube:
        rival = build_store("rival", status=BOUND)
        api.put(kind, rival if kind == KIND else build_pod(rival))
        with pytest.raises(TopicClaimed, match="other/rival"):
            await adopt(kube)


async def test_a_namespace_that_refuses_access_prevents_an_adoption():
    api = WatchedApi()
    api.forbidden = {"other"}
    async with api.connect(("demo", "other")) as kube:
        with pytest.raises(KubeRefused, match="forbidden in other"):
            await adopt(kube)

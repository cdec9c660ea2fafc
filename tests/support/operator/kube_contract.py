"""Contract tests of `KubeClient`, for the real client and the fake."""

import asyncio
import contextlib
from dataclasses import replace
from typing import Any, Protocol

import pytest
from msgspec import structs

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from sharedlogkv_operator.core.children.manifests import (
    add_metadata,
    build_deployment,
    build_pod_disruption_budget,
    build_secret,
    build_service,
)
from sharedlogkv_operator.core.children.scaling import autoscaler_owns_replicas, read_replicas
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.events import build_event
from sharedlogkv_operator.core.model.outcome import Event
from sharedlogkv_operator.core.model.resource import Resource, ScalingMode, SecretRole, parse_resource
from sharedlogkv_operator.core.topic.keeper import build_keeper, plan_keeping
from tests.support.cluster.kubernetes import until
from tests.support.operator.world import START

Manifest = dict[str, Any]


class KubeSite(Protocol):
    """A cluster with one namespace in which a SharedLogKV named `store` exists."""

    @property
    def kube(self) -> KubeClient:
        """The client under test."""
        ...

    @property
    def namespace(self) -> str:
        """The namespace."""
        ...

    async def read(self, kind: str, name: str) -> Manifest | None:
        """Read the object without the client under test."""
        ...

    async def annotate(self, annotations: dict[str, str]) -> None:
        """Annotates the SharedLogKV."""
        ...

    async def recreate(self) -> None:
        """Deletes the SharedLogKV and creates another of that name."""
        ...


async def get(site: KubeSite) -> Resource:
    body = await site.kube.get_resource(site.namespace, "store")
    assert body is not None
    return parse_resource(body)


async def read(site: KubeSite, kind: str) -> Manifest:
    found = await site.read(kind, "store")
    assert found is not None
    return found


async def scale(site: KubeSite, replicas: int) -> None:
    """Scale the Deployment's newest version. A real Deployment controller causes conflicts until it has settled."""
    async with asyncio.timeout(30):
        while True:
            with contextlib.suppress(KubeUnavailable):
                return await site.kube.scale_deployment(await read(site, "Deployment"), replicas)
            await asyncio.sleep(0.05)


async def write_token(site: KubeSite, token: bytes, *, replaces: JsonObject | None) -> JsonObject:
    identity = (await get(site)).identity
    manifest = build_secret(identity, identity.name_secret(SecretRole.ADMIN), {"token": token})
    return await site.kube.write_secret(manifest, replaces=replaces)


def version(body: Manifest) -> str:
    return str(body["metadata"]["resourceVersion"])


def mark(body: Manifest) -> object:
    """Return the generation if there is one, because controllers also change the resourceVersion."""
    return body["metadata"].get("generation", version(body))


class KubeContract:
    """The tests; a subclass gives the fixture `site`."""

    @pytest.mark.asyncio
    async def test_missing_objects_are_none(self, site: KubeSite) -> None:
        assert await site.kube.get_resource(site.namespace, "absent") is None
        assert await site.kube.get_child("Deployment", site.namespace, "store") is None
        assert await site.kube.get_secret(site.namespace, "absent") is None
        await site.kube.delete_child("Deployment", site.namespace, "store", uid="any")

    @pytest.mark.asyncio
    async def test_a_secret_is_listed_by_its_label_and_deleted_by_its_uid(self, site: KubeSite) -> None:
        metadata = (await write_token(site, b"a", replaces=None))["metadata"]
        for store, uids in (("store", [metadata["uid"]]), ("other", [])):
            listed = await site.kube.list_secrets(site.namespace, f"sharedlog.dev/store={store}")
            assert [secret["metadata"]["uid"] for secret in listed] == uids
        await site.kube.delete_child("Secret", site.namespace, metadata["name"], uid=metadata["uid"])
        assert await site.kube.get_secret(site.namespace, metadata["name"]) is None

    @pytest.mark.asyncio
    async def test_every_resource_is_listed(self, site: KubeSite) -> None:
        for require_all in (False, True):
            bodies = await site.kube.list_resources(require_all=require_all)
            assert (await get(site)).identity.uid in {parse_resource(body).identity.uid for body in bodies}

    @pytest.mark.asyncio
    async def test_a_resource_is_listed_by_the_name_of_its_topic(self, site: KubeSite) -> None:
        resource = await get(site)
        for topic, uids in ((resource.spec.topic.name, [resource.identity.uid]), ("no-such-topic", [])):
            bodies = await site.kube.list_resources(topics=[topic])
            assert [parse_resource(body).identity.uid for body in bodies] == uids

    @pytest.mark.asyncio
    async def test_the_version_is_a_supported_version(self, site: KubeSite) -> None:
        assert (1, 29) <= await site.kube.get_version() < (2, 0)

    @pytest.mark.asyncio
    async def test_a_new_label_does_not_raise_the_generation(self, site: KubeSite) -> None:
        manifest = build_deployment(await get(site), topic_id="t", owner="c/demo/store", default_image="i")
        await site.kube.apply_child(manifest)
        await site.kube.apply_child(add_metadata(manifest, "labels", {"a": "b"}))
        assert (await read(site, "Deployment"))["metadata"]["generation"] == 1

    @pytest.mark.asyncio
    async def test_a_dry_run_returns_the_child_and_stores_nothing(self, site: KubeSite) -> None:
        service: Any = await site.kube.dry_run_child(build_service(await get(site), kubernetes_version=(1, 29)))
        assert service["spec"]["ports"][0]["port"] == 443
        assert await site.kube.get_child("Service", site.namespace, "store") is None

    @pytest.mark.asyncio
    async def test_children_are_applied_and_applying_them_again_changes_nothing(self, site: KubeSite) -> None:
        resource = await get(site)
        budget = build_pod_disruption_budget(resource)
        assert budget is not None
        for manifest in (
            build_deployment(resource, topic_id="t", owner="c/demo/store", default_image="i"),
            build_service(resource, kubernetes_version=(1, 29)),
            budget,
        ):
            kind = str(manifest["kind"])
            await site.kube.apply_child(manifest)
            first = await read(site, kind)
            await site.kube.apply_child(manifest)
            assert mark(await read(site, kind)) == mark(first)
            child = await site.kube.get_child(kind, site.namespace, "store")
            assert child is not None
            assert child["metadata"]["uid"] == first["metadata"]["uid"]  # type: ignore[index]  # opaque values

    @pytest.mark.asyncio
    async def test_a_count_that_was_handed_over_outlives_manifests_without_one(self, site: KubeSite) -> None:
        """As when `autoscaling.mode` becomes BuiltIn, is scaled, is changed otherwise, and becomes None again."""
        fixed = await get(site)
        autoscaling = structs.replace(fixed.spec.autoscaling, mode=ScalingMode.BUILT_IN)
        scaled = replace(fixed, spec=structs.replace(fixed.spec, autoscaling=autoscaling))

        async def apply(resource: Resource, image: str) -> JsonObject:
            return await site.kube.apply_child(
                build_deployment(resource, topic_id="t", owner="c/demo/store", default_image=image)
            )

        deployment = await apply(fixed, "i:1")
        assert (read_replicas(deployment), autoscaler_owns_replicas(deployment)) == (3, False)
        await scale(site, 3)
        handed_over = await apply(scaled, "i:1")
        assert (read_replicas(handed_over), autoscaler_owns_replicas(handed_over)) == (3, True)
        await scale(site, 7)
        changed = await apply(scaled, "i:2")
        assert (read_replicas(changed), autoscaler_owns_replicas(changed)) == (7, True)
        taken_back = await apply(fixed, "i:2")
        assert (read_replicas(taken_back), autoscaler_owns_replicas(taken_back)) == (3, False)

    @pytest.mark.asyncio
    async def test_a_deployment_that_changed_or_was_deleted_is_not_scaled(self, site: KubeSite) -> None:
        manifest = build_deployment(await get(site), topic_id="t", owner="c/demo/store", default_image="i")
        deployment: Any = await site.kube.apply_child(manifest)
        await scale(site, 0)
        with pytest.raises(KubeUnavailable):
            await site.kube.scale_deployment(deployment, 5)
        found = await read(site, "Deployment")
        assert found["spec"]["replicas"] == 0
        await site.kube.delete_child("Deployment", site.namespace, "store", uid=found["metadata"]["uid"])
        with pytest.raises(KubeUnavailable):
            await site.kube.scale_deployment(found, 5)

    @pytest.mark.asyncio
    async def test_a_secret_is_only_written_over_the_version_that_was_read(self, site: KubeSite) -> None:
        first = await write_token(site, b"a", replaces=None)
        await write_token(site, b"b", replaces=first)
        for outdated in (None, first):
            with pytest.raises(KubeUnavailable):
                await write_token(site, b"c", replaces=outdated)
        assert parse_entries(await site.kube.get_secret(site.namespace, "store-admin")) == {"token": b"b"}

    @pytest.mark.asyncio
    @pytest.mark.parametrize("first", ["SharedLogKV", "Secret"])
    async def test_a_second_owner_outlasts_writes_and_children_go_with_their_last_owner(
        self, site: KubeSite, first: str
    ) -> None:
        kube, namespace, resource = site.kube, site.namespace, await get(site)
        service = build_service(resource, kubernetes_version=(1, 29))
        uids = {"SharedLogKV": resource.identity.uid}
        uids["Secret"] = (await kube.write_secret(build_keeper(resource), replaces=None))["metadata"]["uid"]
        for child in (await kube.apply_child(service), await write_token(site, b"a", replaces=None)):
            patch = plan_keeping(child, resource.identity, keeper_uid=uids["Secret"])
            await kube.merge_patch(child["kind"], namespace, child["metadata"]["name"], patch)
        await kube.apply_child(add_metadata(service, "labels", {"a": "b"}))
        await write_token(site, b"b", replaces=await kube.get_secret(namespace, "store-admin"))

        async def have_owners() -> bool:
            children = await site.read("Service", "store"), await kube.get_secret(namespace, "store-admin")
            owners = [each and {owner["uid"] for owner in each["metadata"]["ownerReferences"]} for each in children]
            return owners == [set(uids.values()) or None] * 2

        assert await have_owners()
        for kind in sorted(uids, key=lambda each: each != first):
            uid = uids.pop(kind)
            await kube.delete_child(kind, namespace, "store-last-copy" if kind == "Secret" else "store", uid=uid)
            await until(have_owners, what=f"the garbage collection after the {kind}", timeout_seconds=60)

    @pytest.mark.asyncio
    async def test_a_write_does_not_bring_back_a_deleted_secret(self, site: KubeSite) -> None:
        deleted = {"metadata": {"name": "store-admin", "uid": "deleted", "resourceVersion": "1"}}
        with pytest.raises(KubeUnavailable):
            await write_token(site, b"a", replaces=deleted)

    @pytest.mark.asyncio
    async def test_the_issuer_of_service_accounts_has_keys(self, site: KubeSite) -> None:
        issuer = await site.kube.get_issuer()
        assert issuer.issuer.startswith("https://")
        assert {"kty", "kid"} <= issuer.keys[0].keys()

    @pytest.mark.asyncio
    async def test_a_field_that_is_no_longer_applied_is_removed(self, site: KubeSite) -> None:
        resource = await get(site)
        manifest: Manifest = build_service(resource, kubernetes_version=(1, 29))
        manifest["metadata"]["labels"]["extra"] = "x"
        await site.kube.apply_child(manifest)
        assert "extra" in (await read(site, "Service"))["metadata"]["labels"]
        await site.kube.apply_child(build_service(resource, kubernetes_version=(1, 29)))
        assert "extra" not in (await read(site, "Service"))["metadata"]["labels"]

    @pytest.mark.asyncio
    async def test_delete_requires_the_right_uid(self, site: KubeSite) -> None:
        await site.kube.apply_child(build_service(await get(site), kubernetes_version=(1, 29)))
        uid = (await read(site, "Service"))["metadata"]["uid"]
        with pytest.raises(KubeUnavailable):
            await site.kube.delete_child("Service", site.namespace, "store", uid="another")
        await site.kube.delete_child("Service", site.namespace, "store", uid=uid)
        assert await site.read("Service", "store") is None

    @pytest.mark.asyncio
    async def test_the_status_is_replaced_as_a_whole(self, site: KubeSite) -> None:
        identity = (await get(site)).identity
        await site.kube.write_status(identity, {"replicas": 1, "lagSeconds": 5})
        written = await site.kube.write_status(identity, {"replicas": 2})
        assert written is not None
        body = await read(site, "SharedLogKV")
        assert written["status"] == body["status"] == {"replicas": 2}
        await site.kube.write_status(identity, {"replicas": 2})
        assert version(await read(site, "SharedLogKV")) == version(body)

    @pytest.mark.asyncio
    async def test_a_conditional_write_of_the_status_requires_the_current_version(self, site: KubeSite) -> None:
        identity = (await get(site)).identity
        await site.kube.write_status(identity, {"replicas": 1}, if_unchanged=True)
        with pytest.raises(KubeUnavailable):
            await site.kube.write_status(identity, {"replicas": 2}, if_unchanged=True)
        assert (await read(site, "SharedLogKV"))["status"] == {"replicas": 1}

    @pytest.mark.asyncio
    async def test_a_delayed_write_of_the_status_does_not_bring_a_former_topic_back(self, site: KubeSite) -> None:
        old, new = ({"topic": {"name": "demo.store", "id": topic_id}} for topic_id in ("id-1", "id-2"))
        await site.kube.write_status((await get(site)).identity, old)
        identity = (await get(site)).identity
        await site.kube.write_status(identity, new)
        with pytest.raises(KubeRefused):
            await site.kube.write_status(identity, old)
        assert (await read(site, "SharedLogKV"))["status"] == new

    @pytest.mark.asyncio
    async def test_writing_finalizers_requires_the_current_version(self, site: KubeSite) -> None:
        stale = (await get(site)).identity
        await site.kube.write_status(stale, {"replicas": 1})
        with pytest.raises(KubeUnavailable):
            await site.kube.write_finalizers(stale, ["sharedlog.dev/topic"])
        written = await site.kube.write_finalizers((await get(site)).identity, ["sharedlog.dev/topic"])
        assert written is not None
        assert (await get(site)).identity.finalizers == ("sharedlog.dev/topic",)
        await site.kube.write_finalizers((await get(site)).identity, [])
        assert (await get(site)).identity.finalizers == ()

    @pytest.mark.asyncio
    async def test_writes_for_a_deleted_store_do_not_reach_a_new_store_of_the_same_name(self, site: KubeSite) -> None:
        former = (await get(site)).identity
        await site.recreate()
        with pytest.raises(KubeRefused):
            await site.kube.write_status(former, {"replicas": 1})
        with pytest.raises(KubeUnavailable):
            await site.kube.write_finalizers(former, ["sharedlog.dev/topic"])
        assert "replicas" not in (await read(site, "SharedLogKV")).get("status", {})

    @pytest.mark.asyncio
    async def test_an_event_that_comes_again_is_counted(self, site: KubeSite) -> None:
        identity = (await get(site)).identity
        event = build_event(Event(True, "TopicLost", "gone"), identity, now=START, instance="operator-1")
        for _ in range(3):
            await site.kube.post_event(event)
        found = await site.read("Event", event["metadata"]["name"])  # type: ignore[index]  # opaque values
        assert found is not None
        assert (found["count"], found["reason"], found["type"]) == (3, "TopicLost", "Warning")
        assert [each["reason"] for each in await site.kube.list_events(site.namespace, uid=identity.uid)] == [
            "TopicLost"
        ]
        assert list(await site.kube.list_events(site.namespace, uid="other")) == []

    @pytest.mark.asyncio
    async def test_pods_are_listed_by_their_labels(self, site: KubeSite) -> None:
        assert list(await site.kube.list_pods(site.namespace, "a=b,c=d")) == []
        assert list(await site.kube.list_topic_pods("no-such-id")) == []
        assert list(await site.kube.list_jobs(site.namespace, "a=b,c=d")) == []
        assert list(await site.kube.list_replica_sets(site.namespace, "a=b,c=d")) == []

    @pytest.mark.asyncio
    async def test_a_merge_patch_keeps_the_other_fields_and_respects_its_version(self, site):
        stale = (await get(site)).identity
        patch = {"metadata": {"resourceVersion": stale.resource_version}, "spec": {"tls": {"mode": "Disabled"}}}
        await site.kube.merge_patch("SharedLogKV", site.namespace, "store", patch)
        patched = await get(site)
        assert (patched.spec.tls.scheme, patched.spec.tls.ca_overlap_seconds) == ("http", 86400)
        assert patched.identity.generation == stale.generation + 1
        with pytest.raises(KubeUnavailable):
            await site.kube.merge_patch("SharedLogKV", site.namespace, "store", patch)
        await site.kube.merge_patch("ReplicaSet", site.namespace, "absent", {"metadata": {"labels": {"a": "b"}}})

    @pytest.mark.asyncio
    async def test_a_patch_of_the_store_needs_its_current_version(self, site: KubeSite) -> None:
        stale = (await get(site)).identity
        written = await site.kube.patch_resource(stale, {"metadata": {"annotations": {"a": "b"}}})
        assert written is not None
        assert written["metadata"]["annotations"] == {"a": "b"}
        assert written["metadata"]["generation"] == stale.generation
        with pytest.raises(KubeUnavailable):
            await site.kube.patch_resource(stale, {"spec": {"replicas": 5}})

    @pytest.mark.asyncio
    async def test_annotating_a_missing_pod_is_no_error(self, site: KubeSite) -> None:
        await site.kube.annotate_pod(site.namespace, "absent", {"a": "b", "c": None})

    @pytest.mark.asyncio
    async def test_an_annotation_is_removed_only_if_its_value_is_unchanged(self, site: KubeSite) -> None:
        await site.annotate({"sharedlog.dev/transfer-leader": "pod-1", "other": "x"})
        identity = (await get(site)).identity
        with pytest.raises(KubeRefused):
            await site.kube.remove_annotation(identity, "sharedlog.dev/transfer-leader", value="pod-2")
        await site.kube.remove_annotation(identity, "sharedlog.dev/transfer-leader", value="pod-1")
        assert (await read(site, "SharedLogKV"))["metadata"]["annotations"] == {"other": "x"}

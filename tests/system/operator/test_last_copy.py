"""Kubernetes carries out the hold, the backup, the move and the deletion of a store that has lost its topic."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from sharedlogkv.api import names
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.pods import read_variables
from sharedlogkv_operator.core.model.resource import parse_resource
from sharedlogkv_operator.core.topic.keeper import was_kept
from sharedlogkv_operator.reconcile.keeper import Keeper
from sharedlogkv_operator.reconcile.report import Reporter
from tests.support.cluster.kubernetes import KINDS, MERGE, until
from tests.support.cluster.live_store import Manifest, Store, is_absent
from tests.support.operator.jobs import RUNNING, STORAGE

pytestmark = pytest.mark.asyncio


async def list_replicas(store: Store) -> list[Manifest]:
    return [pod for pod in await store.api.list("Pod", store.namespace) if read_variables(pod)]


async def run_silent_replica(store: Store) -> None:
    """Report the only pod as running, with a sidecar in trouble. The operator does not ask such a pod."""

    async def has_pod() -> bool:
        return bool((await store.read("Deployment"))["status"].get("replicas"))

    await until(has_pod, what="the pod", timeout_seconds=60)
    [pod] = await list_replicas(store)
    states = {names.CONTAINER: RUNNING, "sidecar": {"waiting": {"reason": "CrashLoopBackOff"}}}
    status = {"podIP": "127.0.0.1", "containerStatuses": [{"name": name, "state": states[name]} for name in states]}
    path = f"{KINDS['Pod'].format(namespace=store.namespace)}/{pod['metadata']['name']}/status"
    assert (await store.api.request("PATCH", path, body={"status": status}, content_type=MERGE))[0] == 200


async def test_the_pod_is_held_and_backed_up_until_a_rescue_replaces_it(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(writeMode="Leader", replicas=1, backup={"schedule": "0 0 29 2 *", "destination": STORAGE})
    await store.reconcile()
    await run_silent_replica(store)
    former = await store.bound_id()
    await admin.delete_topic(store.topic)
    await until(lambda: is_absent(admin, store.topic), what="the topic's end")

    await store.annotate({names.RESCUE_ANNOTATION: json.dumps({"topicId": former})})
    await store.reconcile()
    status = (await store.read())["status"]
    assert (status["rescue"]["state"], await store.condition("LastCopy")) == ("Holding", ("True", "TopicLost"))
    assert (await store.read("Deployment"))["spec"]["paused"]
    [job] = (await store.api.call("GET", f"/apis/batch/v1/namespaces/{store.namespace}/jobs"))["items"]
    assert job["metadata"]["name"] == status["topic"]["lastCopy"]["backupJob"]

    request = {"topicId": former, "to": f"{store.servers}/{store.topic}"}
    await store.annotate({names.RESCUE_ANNOTATION: json.dumps(request)})
    await store.reconcile()
    assert (await store.read("Deployment"))["spec"]["strategy"] == {"type": "Recreate"}, await store.message()

    async def rolls_again() -> bool:
        await store.reconcile()
        return bool((await store.read("Deployment"))["spec"]["strategy"]["type"] == "RollingUpdate")

    await until(rolls_again, what="the usual strategy", timeout_seconds=60)
    [variables] = map(read_variables, await list_replicas(store))
    assert variables[names.ENV_TOPIC_ID] == await store.bound_id() != former
    assert variables[constants.ENV_AWAIT_RESTORE] == "true"


def build_keeper_step(kube: ApiServer, *, days_later: int = 0) -> Keeper:
    def now() -> datetime:
        return datetime.now(UTC) + timedelta(days=days_later)

    return Keeper(kube, Reporter(kube, ScalingRegistry(), "operator-1", now), now=now)


async def list_owners(store: Store) -> dict[str, set[str]]:
    """Return the kinds of the owners of the store's children and pods, by uid."""
    kinds = ("Deployment", "Service", "NetworkPolicy", "PodDisruptionBudget", "Secret", "Pod")
    found = [each["metadata"] for kind in kinds for each in await store.api.list(kind, store.namespace)]
    return {each["uid"]: {owner["kind"] for owner in each.get("ownerReferences", ())} for each in found}


async def keep_last_copy(store: Store, admin: ConfluentAdmin) -> dict[str, set[str]]:
    """Create a store that has lost its topic, and return `list_owners` once the keeper owns its children."""
    await store.create(writeMode="Leader", replicas=1)
    await store.reconcile()
    await run_silent_replica(store)
    await admin.delete_topic(store.topic)
    await until(lambda: is_absent(admin, store.topic), what="the topic's end")

    async def is_kept() -> bool:
        await store.reconcile()
        return list((await list_owners(store)).values()).count({"SharedLogKV", "Secret"}) == 7

    await until(is_kept, what="the second owner of four children and three Secrets")
    return await list_owners(store)


async def await_owners(store: Store, wanted: dict[str, set[str]]) -> None:
    async def has_them() -> bool:
        return await list_owners(store) == wanted

    await until(has_them, what="the garbage collector", timeout_seconds=60)


async def await_deletion(store: Store) -> None:
    async def is_gone() -> bool:
        return not await store.exists()

    await until(is_gone, what="the end of the resource", timeout_seconds=60)


@pytest.mark.parametrize("policy", ["Background", "Foreground"])
async def test_the_pod_outlives_its_resource_without_an_operator_and_goes_after_a_day(
    store: Store, admin: ConfluentAdmin, api_server: ApiServer, policy: str
) -> None:
    owners = await keep_last_copy(store, admin)
    await store.api.delete("SharedLogKV", store.namespace, store.name, propagationPolicy=policy)
    await await_deletion(store)
    await await_owners(store, {uid: kinds - {"SharedLogKV"} for uid, kinds in owners.items()})
    assert "deletionTimestamp" not in (await list_replicas(store))[0]["metadata"]

    assert (await store.reconcile()).after_seconds
    assert "LastCopyKept" in await store.events()
    assert await build_keeper_step(api_server, days_later=1).expire(store.namespace, store.name) is None
    await await_owners(store, {})


async def test_the_same_manifest_adopts_the_pod_at_once_and_a_release_leaves_one_owner(
    store: Store, admin: ConfluentAdmin, api_server: ApiServer
) -> None:
    owners, former = await keep_last_copy(store, admin), await store.bound_id()
    await store.delete()
    await store.create(writeMode="Leader", replicas=1)
    resource = parse_resource(await store.read())
    assert was_kept(await store.read("Deployment"), resource.identity)

    async def is_adopted() -> bool:  # A patch may conflict with the garbage collector's patch.
        await store.reconcile()
        assert await store.bound_id() == former
        return await list_owners(store) == owners

    await until(is_adopted, what="the adoption")
    assert was_kept(await store.read("Deployment"), resource.identity)
    await build_keeper_step(api_server).reconcile(
        resource, Outcome(None, None), is_needed=False, second_deployment=None
    )
    await await_owners(store, {uid: kinds - {"Secret"} for uid, kinds in owners.items() if kinds})
    assert not was_kept(await store.read("Deployment"), resource.identity)

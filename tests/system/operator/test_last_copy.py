"""Kubernetes carries out the hold, the backup and the move of a store that has lost its topic."""

import json

import pytest

from sharedlogkv.api import names
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.model.pods import read_variables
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

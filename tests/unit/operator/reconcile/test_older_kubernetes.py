"""Fields that an older Kubernetes drops or refuses, or that an older CRD prunes."""

import copy

import pytest

from sharedlogkv_operator.core.backup.job_manifests import build_restore_job
from sharedlogkv_operator.core.errors import KubeRefused
from tests.support.operator.jobs import BACKUP, BOOTSTRAP, find_child
from tests.support.operator.objects import build_resource
from tests.support.operator.world import failing, set_interference, settled

pytestmark = pytest.mark.asyncio

POD_FIELDS = {"hostUsers": False, "schedulerName": "packer"}
SAME_ZONE = {"service": {"trafficDistribution": "PreferSameZone"}}


def remove(value, field):
    if isinstance(value, dict):
        return {name: remove(item, field) for name, item in value.items() if name != field}
    return value


def drop_field(world, field, *, kinds=("Deployment", "CronJob", "Service")):
    """Let the API server drop a field of children, as it does without the field's feature gate."""

    def intercept(send):
        return lambda manifest: send(remove(manifest, field) if manifest["kind"] in kinds else manifest)

    world.kube.apply_child = intercept(world.kube.apply_child)
    world.kube.dry_run_child = intercept(world.kube.dry_run_child)


def select_pod_fields(workload):
    return {name: value for name, value in workload["spec"]["template"]["spec"].items() if name in POD_FIELDS}


async def test_the_pods_of_replicas_backups_and_restores_get_the_scheduler_and_the_user_namespace():
    world = await settled(spec={"podTemplate": POD_FIELDS, "backup": BACKUP})
    resource = build_resource(spec={"podTemplate": POD_FIELDS, **BOOTSTRAP})
    restore = build_restore_job(resource, resource.spec.bootstrap, default_image="i")
    for workload in (world.deployment, find_child(world, "CronJob")["spec"]["jobTemplate"], restore):
        assert select_pod_fields(workload) == POD_FIELDS


@pytest.mark.parametrize(
    ("field", "change", "gate"),
    [
        ("hostUsers", {"podTemplate": POD_FIELDS}, "UserNamespacesSupport. Check spec.podTemplate"),
        ("trafficDistribution", SAME_ZONE, "ServiceTrafficDistribution. Check spec.service"),
    ],
)
async def test_a_dropped_field_is_named_and_no_child_is_written_until_it_is_removed(field, change, gate):
    world = await settled(spec={"backup": BACKUP})
    world.kube.version = (1, 30)
    drop_field(world, field)
    await world.reconcile()
    children = copy.deepcopy(world.kube.children)
    world.kube.change_spec("demo", "store", **change)
    assert (await world.reconcile()).backs_off
    stalled = world.condition("Stalled")
    assert stalled.reason == "ChildRefused"
    assert f"drops {field}: remove it, upgrade, or enable the feature gate {gate}" in stalled.message
    assert (world.kube.children, world.condition("Available").reason) == (children, "Serving")
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []

    world.kube.change_spec("demo", "store", **{section: {} for section in change})
    await world.reconcile()
    assert world.condition("Stalled").reason == "NotStalled"


async def test_a_cron_job_is_not_written_without_its_user_namespace():
    world = await settled()
    drop_field(world, "hostUsers", kinds=["CronJob"])
    world.kube.change_spec("demo", "store", podTemplate=POD_FIELDS, backup=BACKUP)
    await world.reconcile()
    assert find_child(world, "CronJob") is None
    assert "drops hostUsers" in world.condition("BackedUp").message


@pytest.mark.parametrize(
    ("field", "change"),
    [
        ("hostUsers", {"podTemplate": {"hostUsers": True}}),
        ("trafficDistribution", {"service": {"trafficDistribution": "PreferClose"}}),
    ],
)
async def test_a_dropped_default_is_no_problem_and_is_applied_once(field, change):
    world = await settled()
    drop_field(world, field)
    world.kube.change_spec("demo", "store", **change)
    await world.reconcile()
    world.serve()
    world.restart_operator()
    world.take_writes()
    await world.reconcile()
    assert "apply_child" not in world.take_writes()
    assert world.condition("Ready").reason == "Serving"


async def test_a_refused_value_is_reported_with_the_answer_of_the_api_server():
    world = await settled()
    set_interference(world, failing("dry_run_child", KubeRefused('Unsupported value: "PreferSameZone"')))
    world.kube.change_spec("demo", "store", **SAME_ZONE)
    await world.reconcile()
    assert 'Unsupported value: "PreferSameZone"' in world.condition("Stalled").message
    assert "apply_child" not in world.take_writes()


async def test_the_pod_fields_are_named_during_a_rollback_and_return_after_it():
    world = await settled(spec={"podTemplate": POD_FIELDS})
    world.kube.install_crd(lambda spec: [spec["podTemplate"].pop(name, None) for name in POD_FIELDS])
    await world.reconcile()
    assert "spec.podTemplate.hostUsers, spec.podTemplate.schedulerName" in world.condition("FieldsIgnored").message
    world.kube.install_crd()
    await world.reconcile()
    assert world.body["spec"]["podTemplate"] == select_pod_fields(world.deployment) == POD_FIELDS

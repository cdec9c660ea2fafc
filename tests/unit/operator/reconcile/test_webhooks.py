"""A mutating webhook that sets another value in each write causes no endless writes."""

import base64
import copy
import itertools

import pytest

from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio


def add_variable(manifest, value):
    manifest["spec"]["template"]["spec"]["containers"][0]["env"].insert(0, {"name": "DEPLOYED_AT", "value": value})


def change_image(manifest, value):
    manifest["spec"]["template"]["spec"]["containers"][0]["image"] += value


def add_spread_constraint(manifest, value):
    manifest["spec"]["template"]["spec"]["topologySpreadConstraints"].append({"topologyKey": value})


def change_generation_label(manifest, value):
    manifest["metadata"]["labels"]["sharedlog.dev/applied-generation"] = f"x{value}"


def change_label(manifest, value):
    manifest["metadata"]["labels"]["app.kubernetes.io/instance"] = value


def change_url(manifest, value):
    manifest["data"]["SLKV_URL"] = base64.b64encode(value.encode()).decode()


def create_with_webhook(kind, mutate):
    """Return a world with a new store, and the list of the stored writes of this kind."""
    world, values, writes = World(), itertools.count(), []

    def intercept(method):
        send = getattr(world.kube, method)

        async def send_mutated(manifest, **options):
            if manifest["kind"] == kind:
                manifest = copy.deepcopy(manifest)
                mutate(manifest, str(next(values)))
                if method != "dry_run_child":
                    writes.append(manifest)
            return await send(manifest, **options)

        setattr(world.kube, method, send_mutated)

    for method in ("apply_child", "dry_run_child", "write_secret"):
        intercept(method)
    world.create()
    return world, writes


async def test_an_injected_variable_causes_one_write_whenever_the_operator_restarts():
    world, writes = create_with_webhook("Deployment", add_variable)
    for _ in range(3):
        await world.reconcile()
        world.restart_operator()
    assert len(writes) == 1


@pytest.mark.parametrize(
    ("kind", "mutate"),
    [
        *(("Deployment", mutate) for mutate in (change_image, add_spread_constraint, change_generation_label)),
        *((kind, change_label) for kind in ("Service", "NetworkPolicy", "PodDisruptionBudget")),
    ],
)
async def test_an_altered_field_causes_one_write_and_drift_is_still_corrected(kind, mutate):
    world, writes = create_with_webhook(kind, mutate)
    for _ in range(3):
        await world.reconcile()
    assert len(writes) == 1
    world.kube.children[kind, "demo", "store"]["metadata"]["labels"]["app.kubernetes.io/name"] = "edited"
    for _ in range(3):
        await world.reconcile()
    assert len(writes) == 2


@pytest.mark.parametrize("mutate", [change_label, change_url])
async def test_altered_secrets_are_left_alone_until_the_spec_changes(mutate):
    world, writes = create_with_webhook("Secret", mutate)
    for _ in range(3):
        await world.reconcile()
    writes.clear()
    await world.reconcile()
    assert writes == []
    before = world.read_secret("store-replica")["access.json"]
    world.kube.change_spec("demo", "store", access={"mode": "Open"})
    await world.reconcile()
    assert world.read_secret("store-replica")["access.json"] != before

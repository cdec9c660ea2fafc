"""The fields that an older CRD has pruned return, and the fields that a user has removed do not."""

import copy
import json

import pytest

from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus, parse_conditions
from sharedlogkv_operator.core.model.resource import IgnoredFields, Resource, parse_partial_resource
from sharedlogkv_operator.core.model.saved_spec import ANNOTATION, build_annotation, build_spec_patch, find_whole_spec
from sharedlogkv_operator.core.status.ignored_fields import add_ignored_fields
from sharedlogkv_operator.manager.watch import ChangeFilter
from tests.support.operator.crd import CRD
from tests.support.operator.objects import build_resource, build_resource_body
from tests.support.operator.world import failing, set_interference, settled

RULE = {"prefix": "", "actions": ["read"]}
NEW = {
    "replicas": 3,
    "section": {"a": 1, "b": 2},
    "backup": {"url": "one", "encryption": "kms"},
    "users": [{"name": "ada", "secretName": "ada", "rules": [RULE | {"deny": True}]}, {"name": "bob", "quota": 5}],
}
PRUNED = {"replicas": 3, "backup": {"url": "one"}, "users": [{"name": "ada", "rules": [RULE]}, {"name": "bob"}]}


def own(value):
    """Return the fields of a manager who has applied this value. Only the list of users is keyed."""
    if isinstance(value, dict):
        return {f"f:{name}": own(field) for name, field in value.items()}
    if isinstance(value, list) and value and "name" in value[0]:
        return {"k:" + json.dumps({"name": item["name"]}): {".": {}, **own(item)} for item in value}
    return {}


def build(spec, *, owned, generation=1, annotation=None, uid="uid"):
    metadata = {"namespace": "demo", "name": "store", "uid": uid, "generation": generation, "resourceVersion": "1"}
    metadata["annotations"] = {} if annotation is None else {ANNOTATION: annotation}
    metadata["managedFields"] = [{"fieldsV1": {"f:spec": own(fields)}} for fields in owned]
    return parse_partial_resource({"metadata": metadata, "spec": spec})


def without(spec, name):
    return {key: value for key, value in spec.items() if key != name}


SAVED = build_annotation(build(NEW, owned=[NEW]), NEW)
SAVED_DURING_ROLLBACK = build_annotation(build(PRUNED, owned=[NEW]), NEW)


@pytest.mark.parametrize("owned", [[NEW], [without(NEW, "users"), {"users": NEW["users"]}], []])
def test_all_pruned_fields_return_if_nobody_has_edited_the_spec(owned):
    assert find_whole_spec(build(PRUNED, owned=owned, annotation=SAVED)) == NEW


def test_a_saved_value_replaces_the_default_of_the_next_upgrade_and_other_defaults_stay():
    stored = PRUNED | {"backup": {"url": "one", "encryption": "none"}, "newer": True}
    assert find_whole_spec(build(stored, owned=[NEW], annotation=SAVED)) == NEW | {"newer": True}


@pytest.mark.parametrize("is_chosen", [False, True])
def test_the_routing_that_an_older_crd_fills_in_is_removed_unless_a_user_has_set_it(is_chosen):
    stored = NEW | {"service": {"trafficDistribution": "PreferClose"}}
    whole = find_whole_spec(build(stored, owned=[stored if is_chosen else NEW], generation=2, annotation=SAVED))
    assert build_spec_patch(whole, stored)["service"] == {"trafficDistribution": "PreferClose" if is_chosen else None}


def test_an_edit_during_the_rollback_stays_and_the_pruned_fields_return():
    edited = build(PRUNED | {"replicas": 5}, owned=[NEW], generation=2, annotation=SAVED_DURING_ROLLBACK)
    assert find_whole_spec(edited) == NEW | {"replicas": 5}


def test_owners_reveal_the_pruned_fields_if_no_operator_saw_the_rollback():
    edited = PRUNED | {"replicas": 5, "backup": {"url": "two"}, "users": PRUNED["users"][::-1]}
    assert find_whole_spec(build(edited, owned=[NEW], generation=4, annotation=SAVED)) == {
        "replicas": 5,
        "section": NEW["section"],
        "backup": {"url": "two", "encryption": "kms"},
        "users": [{"name": "bob", "quota": 5}, {"name": "ada", "secretName": "ada", "rules": [RULE]}],
    }


@pytest.mark.parametrize("is_tracked", [True, False])
@pytest.mark.parametrize("edited", [without(NEW, "section"), NEW | {"section": {"a": 1}}, PRUNED])
def test_a_field_that_a_user_has_removed_stays_away(edited, is_tracked):
    owned = [edited] if is_tracked else []
    assert find_whole_spec(build(edited, owned=owned, generation=2, annotation=SAVED)) == edited


@pytest.mark.parametrize("annotation", [SAVED, SAVED_DURING_ROLLBACK])
def test_a_section_or_a_user_that_is_removed_during_the_rollback_stays_away(annotation):
    edited = without(PRUNED, "backup") | {"users": [{"name": "bob"}]}
    left = NEW | {"backup": {"encryption": "kms"}}  # The API server does not see the pruned field go.
    whole = find_whole_spec(build(edited, owned=[left], generation=2, annotation=annotation))
    assert whole == without(NEW, "backup") | {"users": [{"name": "bob", "quota": 5}]}


def test_a_pruned_field_stays_away_if_its_owner_has_applied_a_manifest_without_it():
    resource = build(PRUNED, owned=[without(NEW, "section")], annotation=SAVED)
    assert find_whole_spec(resource) == without(NEW, "section")


def test_a_pruned_section_returns_with_its_defaults_which_have_no_owner():
    applied = NEW | {"section": {"a": 1}}
    annotation = build_annotation(build(NEW, owned=[applied]), NEW)
    assert find_whole_spec(build(PRUNED, owned=[applied], generation=2, annotation=annotation))["section"]["b"] == 2


def test_the_copy_of_another_resource_does_not_count():
    assert find_whole_spec(build(PRUNED, owned=[NEW], annotation=SAVED, uid="other")) == PRUNED


@pytest.mark.parametrize("annotation", ["", "{", '{"uid": 5}', "[]", "not base64", "AAAA", "ü", SAVED[:-9]])
def test_a_damaged_copy_does_not_count(annotation):
    assert find_whole_spec(build(PRUNED, owned=[NEW], annotation=annotation)) == PRUNED


def test_a_large_spec_leaves_room_for_other_annotations():
    large = NEW | {"env": [{"key": f"VARIABLE_{number}", "value": "x" * 100} for number in range(1000)]}
    annotation = build_annotation(build(large, owned=[large]), large)
    assert len(annotation) < len(json.dumps(large)) / 10
    assert find_whole_spec(build(PRUNED, owned=[large], annotation=annotation)) == large


def test_the_operator_knows_each_field_of_its_own_crd():
    def fill(schema):
        if schema.get("type") == "array":
            return [fill(schema["items"])]
        return {name: fill(field) for name, field in schema.get("properties", {}).items()}

    schema = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    parsed = build_resource()
    resource = Resource({"spec": fill(schema)}, parsed.identity, parsed.spec, None)
    assert add_ignored_fields(resource, IgnoredFields()).ignored.unknown == ()


def test_a_saved_copy_causes_no_further_pass():
    changes, metadata = ChangeFilter(), build_resource_body()["metadata"]
    assert changes.is_new("demo/store", "ADDED", metadata)
    assert not changes.is_new("demo/store", "MODIFIED", metadata | {"annotations": {ANNOTATION: SAVED}})


# --- whole passes ----------------------------------------------------------------------------------------------------

ACCESS = {"mode": "Authenticated", "users": [{"name": "shop", "secretName": "shop-login", "rules": [RULE]}]}


def remove_secret_names(spec):
    for user in spec["access"]["users"]:
        user.pop("secretName", None)


async def rolled_back():
    world = await settled(spec={"access": copy.deepcopy(ACCESS)})
    world.kube.install_crd(remove_secret_names)
    await world.reconcile()
    return world


@pytest.mark.asyncio
async def test_an_unchanged_spec_is_saved_once():
    world = await settled()
    assert ANNOTATION in world.body["metadata"]["annotations"]
    await world.reconcile()
    assert "patch_resource" not in world.kube.calls


@pytest.mark.asyncio
async def test_the_next_pass_saves_the_spec_after_a_conflict():
    world = await settled(spec={"replicas": 3})

    def read_saved_replicas():
        return json.loads(world.body["metadata"]["annotations"][ANNOTATION])["spec"]["replicas"]

    def edit_before_the_patch(moment):
        if moment == "before patch_resource":
            world.kube.change_spec("demo", "store", replicas=5)

    world.kube.change_spec("demo", "store", replicas=4)
    set_interference(world, edit_before_the_patch)
    await world.reconcile()
    assert read_saved_replicas() == 3, "the edit to 5 makes the saving of 4 fail"

    set_interference(world, lambda _: None)
    await world.reconcile()
    assert (read_saved_replicas(), world.deployment["spec"]["replicas"]) == (5, 5)


@pytest.mark.asyncio
async def test_the_secret_of_a_pruned_field_stays_and_is_valid_again_after_the_upgrade():
    world = await settled(spec={"access": copy.deepcopy(ACCESS)})
    spec, login, files = copy.deepcopy(world.body["spec"]), *map(world.read_secret, ("shop-login", "store-replica"))
    world.kube.install_crd(remove_secret_names)
    await world.reconcile()
    assert "has removed spec.access.users[0].secretName" in world.condition("FieldsIgnored").message
    assert (world.last_event["type"], world.last_event["reason"]) == ("Warning", "ReleaseMismatch")
    assert world.read_secret("shop-login") == login

    world.kube.install_crd()
    await world.reconcile()
    assert world.body["spec"] == spec
    assert "FieldsIgnored" not in parse_conditions(world.body)
    assert (world.read_secret("shop-login"), world.read_secret("store-replica")) == (login, files)


@pytest.mark.asyncio
async def test_a_user_gives_up_the_pruned_fields_by_removing_the_annotation():
    world = await rolled_back()
    del world.body["metadata"]["annotations"][ANNOTATION]
    world.kube.install_crd()
    await world.reconcile()
    assert "secretName" not in world.body["spec"]["access"]["users"][0]
    assert ("FieldsIgnored" in parse_conditions(world.body), world.read_secret("shop-login")) == (False, {})


@pytest.mark.asyncio
@pytest.mark.parametrize("error", [KubeRefused("a policy denies it"), KubeUnavailable("a policy denies it")])
async def test_a_failed_write_is_reported_loses_nothing_and_does_not_stop_the_pass(error):
    world = await rolled_back()
    world.kube.install_crd()
    world.kube.change_spec("demo", "store", replicas=5)
    set_interference(world, failing("patch_resource", error))
    await world.reconcile()
    assert "can't be written back (a policy denies it)" in world.condition("FieldsIgnored").message
    assert world.deployment["spec"]["replicas"] == 5

    set_interference(world, lambda _: None)
    await world.reconcile()
    assert (world.body["spec"]["access"], world.body["spec"]["replicas"]) == (ACCESS, 5)


@pytest.mark.asyncio
async def test_an_operator_that_is_older_than_the_crd_names_the_unknown_fields_and_deletes_no_secret():
    world = await settled(spec={"access": copy.deepcopy(ACCESS)})
    access = ACCESS | {"users": [{"name": "shop", "secret": {"name": "shop-login"}, "rules": [RULE]}]}
    world.kube.change_spec("demo", "store", access=access, mirror={"of": "other"})
    await world.reconcile()
    message = "this operator does not know spec.access.users[0].secret, spec.mirror: upgrade it"
    assert world.condition("FieldsIgnored").message == message
    assert world.condition("Stalled").status is ConditionStatus.FALSE
    assert world.read_secret("shop-login")


@pytest.mark.asyncio
async def test_a_new_value_of_an_enum_changes_no_child_and_the_spec_is_still_saved():
    world = await settled(spec={"access": copy.deepcopy(ACCESS)})
    children = copy.deepcopy((world.kube.children, world.kube.secrets))
    world.kube.change_spec("demo", "store", writeMode="Quorum")
    await world.reconcile()
    assert world.condition("Stalled").reason == "SpecInvalid"
    assert (world.kube.children, world.kube.secrets) == children
    assert "Quorum" in world.body["metadata"]["annotations"][ANNOTATION]

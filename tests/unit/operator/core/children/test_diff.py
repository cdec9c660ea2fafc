"""The comparison of wanted and live children."""

import copy

import pytest

from sharedlogkv_operator.core.children.diff import Child, ForeignChild, find_foreign_child, is_outdated, plan_apply
from sharedlogkv_operator.core.children.manifests import build_deployment
from tests.support.operator.objects import Manifest, build_resource

IDENTITY = build_resource().identity


def build_wanted(**spec: object) -> Manifest:
    resource = build_resource(spec={"resources": {"limits": {"memory": "1024Mi"}}, **spec})
    return build_deployment(resource, topic_id="t", owner="c/demo/store", default_image="i")


WANTED = build_wanted()


def store(manifest: Manifest) -> Manifest:
    """Return the Deployment with the changes of an API server and of an admission webhook."""
    stored = copy.deepcopy(manifest)
    stored["spec"]["progressDeadlineSeconds"] = 600
    pod_spec = stored["spec"]["template"]["spec"]
    del pod_spec["enableServiceLinks"]
    pod_spec["containers"][0] |= {"image": "mirror/i", "resources": {"limits": {"memory": "1Gi"}}}
    pod_spec["volumes"].append({"name": "injected"})
    return stored


def apply(wanted: Manifest = WANTED, **metadata: object) -> Manifest:
    manifest = plan_apply(wanted, None, dry_run=store(wanted)).manifest
    assert manifest is not None
    live = store(manifest)
    live["metadata"] |= metadata
    return live


def needs_write(live: Manifest | None, wanted: Manifest | None = WANTED) -> bool:
    return is_outdated(IDENTITY, Child("Deployment", wanted, live))


def find_foreign(live: Manifest, wanted: Manifest | None = WANTED) -> ForeignChild | None:
    return find_foreign_child(IDENTITY, [Child("Service", WANTED, None), Child("Deployment", wanted, live)])


def test_a_missing_child_is_outdated() -> None:
    assert needs_write(None)


def test_an_applied_child_is_current_although_the_api_server_changed_it() -> None:
    assert not needs_write(apply())


def test_a_change_by_another_program_is_detected() -> None:
    live = apply()
    live["spec"]["replicas"] = 9
    assert needs_write(live)


def test_a_removed_list_item_is_detected() -> None:
    live = apply()
    live["spec"]["template"]["spec"]["containers"][0]["env"].pop()
    assert needs_write(live)


def test_a_field_that_is_no_longer_wanted_is_detected() -> None:
    assert needs_write(apply(build_wanted(podTemplate={"labels": {"team": "a"}})))


def test_fields_of_other_programs_are_ignored() -> None:
    live = apply(annotations={"deployment.kubernetes.io/revision": "4"})
    live["spec"]["template"]["metadata"]["annotations"] = {"kubectl.kubernetes.io/restartedAt": "now"}
    assert not needs_write(live)


def test_an_unwanted_child_is_deleted_only_if_the_store_owns_it() -> None:
    assert needs_write(apply(), wanted=None)
    assert not needs_write(None, wanted=None)
    assert not needs_write(apply(ownerReferences=[]), wanted=None)
    assert find_foreign(apply(ownerReferences=[]), wanted=None) is None


@pytest.mark.parametrize(
    ("metadata", "owner"),
    [
        ({"ownerReferences": []}, "a former SharedLogKV"),
        ({"ownerReferences": [], "labels": {"app.kubernetes.io/managed-by": "Helm"}}, "Helm"),
        ({"ownerReferences": [], "labels": {}}, "somebody else"),
        ({"ownerReferences": [{"uid": "x", "kind": "Rollout", "name": "r", "controller": True}]}, "Rollout r"),
    ],
)
def test_the_owner_of_a_foreign_child_is_named(metadata: Manifest, owner: str) -> None:
    assert find_foreign(apply(**metadata)) == ForeignChild("Deployment", "store", owner, is_leftover=False)


def test_a_child_of_a_deleted_store_of_the_same_name_is_a_leftover() -> None:
    found = find_foreign(apply(ownerReferences=[{**WANTED["metadata"]["ownerReferences"][0], "uid": "deleted"}]))
    assert found is not None
    assert found.is_leftover


def test_the_description_lists_only_real_differences() -> None:
    wanted = build_wanted(replicas=4)
    change = plan_apply(wanted, apply(), dry_run=store(wanted))
    assert change.description == "change Deployment store: spec.replicas: 3 -> 4"

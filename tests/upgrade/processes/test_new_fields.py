"""The fields that a release lacks can be told from removed ones by their owners alone (ADR 23)."""

import yaml

from tests.upgrade.releases import each_release_with_revisions
from tools.project import CRD


def read_spec_schema(path):
    return yaml.safe_load(path.read_text())["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]


def list_hidden_fields(new, old, path="spec", *, is_in_atomic_list=False):
    """Yield the added fields whose loss a default or an atomic list would hide."""
    if "items" in new and "items" in old:
        is_atomic = is_in_atomic_list or new.get("x-kubernetes-list-type") != "map"
        yield from list_hidden_fields(new["items"], old["items"], f"{path}[]", is_in_atomic_list=is_atomic)
    for name, field in new.get("properties", {}).items():
        if name in old.get("properties", {}):
            earlier = old["properties"][name]
            yield from list_hidden_fields(field, earlier, f"{path}.{name}", is_in_atomic_list=is_in_atomic_list)
        elif is_in_atomic_list or "default" in field:
            yield f"{path}.{name}"


@each_release_with_revisions
def test_no_added_field_has_a_default_or_is_in_an_atomic_list(release):
    old = read_spec_schema(release.unpack() / "crds" / CRD.name)
    assert list(list_hidden_fields(read_spec_schema(CRD), old)) == []

"""Each field of the resource has all its parts. A failure names the missing step of the recipe in CONTRIBUTING.md."""

import copy
import dataclasses
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import get_args

import pytest
from msgspec import Struct, structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.access.access_file import Issuer, build_access_file
from sharedlogkv_operator.core.backup.job_manifests import build_cron_job, build_restore_job
from sharedlogkv_operator.core.children import manifests, upgrade
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.core.model.replica_settings import SETTINGS, Setting
from sharedlogkv_operator.core.model.resource import FORMS, Resource, Spec, parse_partial_resource
from sharedlogkv_operator.core.status.status import KEPT_FIELDS, build_status
from sharedlogkv_operator.core.topic.topic import build_topic_config
from sharedlogkv_operator.core.upgrade.cron_job import CRON_JOB_FIELDS
from sharedlogkv_replica import config as replica_config
from tests.support.operator.crd import SPEC, STATUS, Schema
from tests.support.operator.jobs import BACKUP
from tests.support.operator.objects import Manifest, build_resource, build_resource_body
from tests.support.operator.world import START, World
from tools.generate.reference.resource import list_words

BASE = build_resource_body(spec={"backup": BACKUP, "etcd": {"enabled": True}})["spec"]

USED_ELSEWHERE = {
    *("topic.moveFrom", "topic.onLoss"),
    *("kafka.tls.trustReplacedCAs", "encryption.secretName", "encryption.key", "networkPolicy.enabled"),
    *("topic.replicationFactor", "topic.adoptionPolicy", "topic.driftPolicy", "topic.reclaimPolicy"),
    *("topic.allowDataLoss", "reads.maxLagMs", "maxLagSeconds", "autoscaling.mode", "autoscaling.maxMemory"),
    *("access.users.secretName", "access.users.commonNames", "tls.dnsNames", "tls.caOverlapSeconds"),
}
"""The fields that `build_outputs` does not show, because only a step of a pass uses them."""

WITHOUT_FEATURE = {
    "topic.declaredConfig",
    "maxBytes",
    "history.retentionSeconds",
    "history.recordUsers",
    "console.enabled",
    "logSnapshots",
}
"""The settings that are older than the features, whose variable every release reads, or that only gain speed."""

WITH_ONE_SPELLING = {"PreferSameZone", "Wait", "Rescue"}
"""New words of enums. Each further spelling is one more that an admission policy can miss."""

ALWAYS_RENEWED = {"leader", "lagSeconds", "plan", "scaling"}
"""The fields of the status that a pass removes if it could not observe them."""


def list_fields(schema: Schema, path: str = "") -> Iterator[tuple[str, Schema]]:
    """Yield each field with its schema. A list has the schema of its items."""
    for name, field in schema.get("properties", {}).items():
        yield f"{path}{name}", field.get("items", field)
        yield from list_fields(field.get("items", field), f"{path}{name}.")


FIELDS = dict(list_fields(SPEC))
LEAVES = [path for path, field in FIELDS.items() if "properties" not in field]
OWN_FIELDS = {path: field for path, field in FIELDS.items() if not path.startswith(("podTemplate.", "resources."))}
"""Kubernetes defines the forms of the other fields."""


def list_samples(schema: Schema) -> list[object]:
    """Return different values of the schema's type. They need not pass its rules."""
    if "items" in schema:
        return [[item] for item in list_samples(schema["items"])]
    if schema.get("type") == "object" and "properties" not in schema:
        return [{"name": "1"}, {"name": "2"}]
    if "properties" in schema:
        return [{name: list_samples(schema["properties"][name])[0] for name in schema.get("required", ())}]
    if schema is FIELDS["access.corsOrigins"]:
        return ["https://a.example", "https://b.example"]
    return list_words(schema) or {"string": ["a", "b"], "boolean": [True, False]}.get(schema.get("type"), [7, 80_000])


def set_field(parent: Manifest, schema: Schema, path: str, choice: int) -> None:
    """Give a field one of its samples, and create its parents."""
    name, _, rest = path.partition(".")
    field = schema["properties"][name]
    if not rest:
        parent[name] = list_samples(field)[choice]
    elif "items" in field:
        set_field(parent.setdefault(name, list_samples(field)[0])[0], field["items"], rest, choice)
    else:
        set_field(parent.setdefault(name, list_samples(field)[0]), field, rest, choice)


def build_outputs(resource: Resource) -> Manifest:
    """Return what the operator's pure functions make of a spec."""
    spec, issuer = resource.spec, Issuer("https://cluster.example", ())
    return {
        "deployment": manifests.build_deployment(resource, topic_id="t", owner="o", default_image="i"),
        "cron job": build_cron_job(resource, spec.backup, default_image="i", is_suspended=False),
        "restore": spec.bootstrap and build_restore_job(resource, spec.bootstrap, default_image="i"),
        "service": manifests.build_service(resource, kubernetes_version=(1, 99)),
        "network policy": manifests.build_network_policy(resource, admin_clients=None),
        "budget": manifests.build_pod_disruption_budget(resource),
        "access": build_access_file(resource, built_in_tokens={}, secrets={"a": {}, "b": {}}, issuer=issuer),
        "topic": build_topic_config(spec.topic),
        "scaling": spec.scaling_policy,
    }


def build_sample(path: str, choice: int, *, generation: int) -> Resource:
    spec = copy.deepcopy(BASE)
    set_field(spec, SPEC, path, choice)
    return build_resource(spec=spec, metadata={"generation": generation})


@dataclass(frozen=True)
class Edit:
    """A store before and after an edit of one field, and the outputs of both."""

    old: Resource
    new: Resource
    before: Manifest
    after: Manifest


@cache
def edit(path: str) -> Edit:
    old, new = build_sample(path, 0, generation=1), build_sample(path, -1, generation=2)
    return Edit(old, new, build_outputs(old), build_outputs(new))


def is_new_pod_setting(change: Edit) -> bool:
    """Return True if a store that waits for an upgrade would get new pods for this edit."""
    live = upgrade.add_upgrade_labels(change.old, change.before["deployment"], {}, upgrade.Turn.NOT_NEEDED, now=START)
    return upgrade.has_new_pod_settings(change.new, change.after["deployment"], live)


def test_the_structs_have_the_fields_of_the_crd() -> None:
    def compare(struct: type[Struct], schema: Schema) -> None:
        fields = {field.encode_name: field.type for field in structs.fields(struct)}
        known = schema["properties"].keys()
        assert not fields.keys() - known, f"add {fields.keys() - known} of {struct.__name__} to the CRD"
        assert not known - fields.keys(), f"add a typed field for {known - fields.keys()} to {struct.__name__}"
        for name, annotation in fields.items():
            for member in (annotation, *get_args(annotation)):
                if isinstance(member, type) and issubclass(member, Struct):
                    compare(member, schema["properties"][name].get("items", schema["properties"][name]))

    compare(Spec, SPEC)


@pytest.mark.parametrize("path", [path for path, field in OWN_FIELDS.items() if "enum" in field])
def test_the_operator_knows_each_word_of_the_crd_in_any_letter_case(path: str) -> None:
    assert f"spec.{path}" in FORMS, f"give spec.{path} an Enum or a Literal as its type"
    for word in list_words(FIELDS[path]):
        assert FORMS[f"spec.{path}"](word.swapcase()) == word
        if word not in WITH_ONE_SPELLING:
            assert {word.lower(), word.upper()} <= set(FIELDS[path]["enum"]), f"add {word} to WITH_ONE_SPELLING"
        else:
            assert [each for each in FIELDS[path]["enum"] if each.lower() == word.lower()] == [word]


def test_each_duration_and_size_may_be_text() -> None:
    paths = {path for path in OWN_FIELDS if path.endswith(("Seconds", "Bytes", "BytesPerSecond"))} - {"maxLagSeconds"}
    for path in paths:
        assert f"spec.{path}" in FORMS, f"give spec.{path} the type Seconds or Bytes"
        is_text = "pattern" in FIELDS[path] and "type" not in FIELDS[path]
        assert is_text, f"in the CRD, make spec.{path} an int-or-string with the pattern *duration or *size"
    unknown = FORMS.keys() - {f"spec.{path}" for path in FIELDS}
    assert not unknown, f"add {unknown} to the CRD"


def test_the_limits_of_a_duration_or_size_apply_to_text_too() -> None:
    general = {FIELDS[path]["pattern"] for path in ("reads.shedAtLagSeconds", "access.limits.readBytesPerSecond")}
    texts = {path: field for path, field in FIELDS.items() if field.get("pattern") in general}
    limited = {path for path, field in texts.items() if field.get("minimum") or field.get("maximum")}
    bare = {path for path in limited if not {"x-kubernetes-validations", "allOf"} & FIELDS[path].keys()}
    assert not bare, f"minimum and maximum ignore text such as 10m: give {bare} a rule like reads.shedAtLagSeconds"


def test_the_replica_reads_each_of_its_settings() -> None:
    source = "".join(path.read_text() for path in Path(replica_config.__file__).parent.rglob("*.py"))
    attributes = set(re.findall(r"\.(\w+)", source))
    unread = {field.name for field in dataclasses.fields(replica_config.Config)} - attributes
    assert not unread, f"the replica declares {unread}, but does not use it"


def test_each_field_has_an_effect() -> None:
    unused = {path for path in LEAVES if edit(path).before == edit(path).after} - USED_ELSEWHERE
    assert not unused, f"nothing uses {unused}: add a row to SETTINGS, or use the field in a manifest"


def test_no_edit_of_the_pod_template_is_taken_for_an_upgrade() -> None:
    for path in LEAVES:
        before, after = edit(path).before["deployment"], edit(path).after["deployment"]
        if before["spec"]["template"] != after["spec"]["template"]:
            assert is_new_pod_setting(edit(path)), (
                f"a store that waits for an upgrade would ignore spec.{path}: pass it on with a row of SETTINGS, "
                f"or move it out of NON_POD_FIELDS"
            )


def test_a_row_makes_any_field_a_setting_of_the_pods(monkeypatch: pytest.MonkeyPatch) -> None:
    change = edit("service.moveClients")
    assert not is_new_pod_setting(change)
    monkeypatch.setattr(upgrade, "SETTINGS", (*SETTINGS, Setting("service.moveClients", "SLKV_REPLICA_MOVE", None)))
    assert is_new_pod_setting(change)


def test_the_digest_of_the_settings_is_that_of_earlier_releases() -> None:
    spec = {"maxBytes": "1Gi", "service": {"type": "NodePort"}, "access": {"defaultQuotaBytes": 7}}
    resource = replace(build_resource(), raw={"spec": spec})
    labelled = upgrade.add_upgrade_labels(resource, {}, {}, upgrade.Turn.NOT_NEEDED, now=START)
    assert upgrade.read_label(labelled, upgrade.SETTINGS_LABEL) == "23b9730ac556b81e"


def test_no_edit_of_the_cron_job_is_taken_for_an_upgrade() -> None:
    paths = [path for path in LEAVES if edit(path).before["cron job"] != edit(path).after["cron job"]]
    sections = {path.partition(".")[0] for path in paths}
    assert sections <= set(CRON_JOB_FIELDS), "a waiting store would ignore the edit: add the section to CRON_JOB_FIELDS"


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda setting: setting.field)
def test_each_setting_has_a_field_and_a_feature(setting) -> None:
    assert setting.field.replace("[]", "") in FIELDS, f"add spec.{setting.field} to the CRD, or correct its row"
    assert setting.feature is not None or setting.field in WITHOUT_FEATURE, (
        f"give the row of spec.{setting.field} a Feature; if all releases read it, add it to WITHOUT_FEATURE"
    )


@pytest.mark.asyncio
async def test_the_status_of_a_store_with_many_fields_fits_the_crd() -> None:
    """The fake API server checks each status. The fields that are left out need Secrets, or stop a pass."""
    spec = copy.deepcopy(BASE)
    for path in LEAVES:
        if not path.startswith(("kafka.", "topic.", "tls.", "access.", "encryption.", "bootstrap.", "suspend")):
            set_field(spec, SPEC, path, 0)
    world = World()
    world.create(spec=spec)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert "leader" in world.status


def test_a_pass_that_observes_nothing_keeps_the_status() -> None:
    status = {name: list_samples(field)[0] for name, field in STATUS["properties"].items()} | {"conditions": []}
    resource = parse_partial_resource(build_resource_body(status=status))
    outcome = Outcome(Finding(Reason.KUBE_UNAVAILABLE, "down"), None)
    lost = status.keys() - build_status(resource, outcome, [], now=START).keys() - ALWAYS_RENEWED
    assert not lost, f"a pass that fails early would remove {lost} from the status: add it to KEPT_FIELDS"
    assert set(KEPT_FIELDS) <= status.keys(), f"add {set(KEPT_FIELDS) - status.keys()} to the status in the CRD"

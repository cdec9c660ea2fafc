"""The manual names everything that a user can set or see, and nothing that does not exist."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from sharedlogkv.api.reasons import Reason, ScalingReason
from sharedlogkv.kafka import topic_settings
from sharedlogkv_operator.core.autoscaler import rules
from sharedlogkv_operator.core.autoscaler.decision import Limit, Rule
from sharedlogkv_operator.core.autoscaler.policy import Policy
from sharedlogkv_operator.core.model.resource import PodTemplate
from sharedlogkv_operator.core.topic.topic import OWNED_SETTINGS
from tests.support.operator.crd import CRD
from tests.support.operator.objects import build_autoscaling, build_resource

REPOSITORY = Path(__file__).parents[3]
RUNBOOK = (REPOSITORY / "docs/operations.md").read_text()
SCHEMA: dict[str, Any] = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]


def rows(heading: str, page: str) -> dict[str, str]:
    """The tables under a heading: what is named in each row's first cell, and the rest; of two, the first counts."""
    section = page.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    return dict(reversed(re.findall(r"^\| `([^`]+)` \| (.*) \|$", section, re.MULTILINE)))


@pytest.mark.parametrize("group", ["topic", "leader", "reads"])
def test_a_group_s_default_as_a_whole_is_that_of_its_fields(group: str) -> None:
    schema = SCHEMA["spec"]["properties"][group]
    defaults = {name: field["default"] for name, field in schema["properties"].items() if "default" in field}
    assert schema["default"] == defaults


def test_every_field_of_the_crd_has_a_description() -> None:
    def undescribed(schema: Mapping[str, Any], path: str) -> Iterator[str]:
        for name, field in schema.get("properties", {}).items():
            if "description" not in field:
                yield f"{path}.{name}"
            yield from undescribed(field, f"{path}.{name}")
            yield from undescribed(field.get("items", {}), f"{path}.{name}[]")

    for part in ("spec", "status"):
        assert list(undescribed(SCHEMA[part], part)) == []


def test_the_pod_template_s_fields_are_those_that_reach_the_pods() -> None:
    offered = set(SCHEMA["spec"]["properties"]["podTemplate"]["properties"])
    assert offered == {field.encode_name for field in structs.fields(PodTemplate)}


def test_every_setting_of_a_new_topic_is_there_with_its_value() -> None:
    documented = rows("The topic", (REPOSITORY / "docs/kafka.md").read_text())
    assert set(documented) == set(topic_settings.SETTINGS)
    for name in documented.keys() - {topic_settings.MIN_ISR}:
        assert topic_settings.SETTINGS[name].value in documented[name].split(" | ")[0]


def test_the_crd_accepts_the_declarations_that_a_replica_accepts() -> None:
    names = SCHEMA["spec"]["properties"]["topic"]["properties"]["declaredConfig"]["x-kubernetes-validations"][0]
    assert tuple(re.findall(r"'([^']+)'", names["rule"])) == topic_settings.DECLARABLE


def test_the_settings_that_the_crd_refuses_are_those_that_the_operator_owns() -> None:
    rules = SCHEMA["spec"]["properties"]["topic"]["properties"]["config"]["x-kubernetes-validations"]
    refused = {match for rule in rules for match in re.findall(r"key != '([^']+)'", rule["rule"])}
    assert refused == {*OWNED_SETTINGS, "min.insync.replicas"}


def list_harmless(text: str) -> list[str]:
    return re.findall(r"`(\w+)`", "".join(re.findall(r"These reasons need no action:[^.]+", text)))


def test_the_runbook_has_an_entry_for_every_reason_and_for_nothing_else() -> None:
    runbook = RUNBOOK.split('<a id="runbook"></a>')[1].split("\n## When replicas are scaled\n")[0]
    first_cells = "".join(re.findall(r"^\|[^|]+", runbook, re.MULTILINE))
    entries = re.findall(r"^### (\w+)$", runbook, re.MULTILINE) + re.findall(r"`(\w+)`", first_cells)
    entries += list_harmless(runbook)
    assert sorted(entries) == sorted(reason.value for reason in Reason)


def test_what_to_do_is_told_for_every_reason_of_the_scaling_and_for_nothing_else() -> None:
    section = RUNBOOK.split("\n## When replicas are scaled\n")[1].split("\n## ")[0]
    cells = re.findall(r"^\|[^|]+", section, re.MULTILINE)
    entries = [name for cell in cells for name in re.findall(r"`(\w+)`", cell)] + list_harmless(section)
    assert sorted(entries) == sorted(reason.value for reason in [*Rule, *Limit, *ScalingReason])


def test_every_rule_is_explained_in_its_order() -> None:
    assert re.findall(r"^\| ([A-Z]\w+) \|", rules.__doc__ or "", re.MULTILINE) == [rule.value for rule in Rule]


def test_the_defaults_of_the_autoscaling_are_the_policy_s() -> None:
    autoscaling = SCHEMA["spec"]["properties"]["autoscaling"]
    assert autoscaling["default"] == build_autoscaling()
    resource = build_resource(spec={"autoscaling": autoscaling["default"]})
    assert resource.spec.scaling_policy == Policy()


def test_the_crd_fits_into_the_annotation_of_a_client_side_apply() -> None:
    annotations_limit_bytes = 256 * 1024
    assert len(json.dumps(CRD)) < annotations_limit_bytes / 2, "keep room for a second API version"

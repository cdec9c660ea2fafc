"""The metrics that show the conditions of stores."""

import pytest

from sharedlogkv_operator.core.errors import KafkaBusy
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus
from sharedlogkv_operator.metrics import Metrics
from tests.support.operator.world import failing, set_interference, settled


def test_the_metric_names_the_store_and_has_only_its_current_condition() -> None:
    metrics = Metrics()
    metrics.set_store_conditions({"shop/prices": [Condition("Ready", ConditionStatus.TRUE, "Serving", "")]})
    metrics.set_store_conditions({"shop/prices": [Condition("Ready", ConditionStatus.FALSE, "NoLeader", "")]})
    (family,) = metrics.store_condition.collect()
    labels = {"namespace": "shop", "store": "prices", "condition": "Ready", "status": "False", "reason": "NoLeader"}
    assert [(sample.labels, sample.value) for sample in family.samples] == [(labels, 1)]


@pytest.mark.asyncio
async def test_a_condition_of_another_program_is_not_exported() -> None:
    world, metrics = await settled(), Metrics()
    world.status["conditions"].append({**world.status["conditions"][0], "type": "Audited"})
    # A postponed pass returns the conditions that it has read from the resource.
    set_interference(world, failing("describe_topic", KafkaBusy("busy")))
    metrics.set_store_conditions({"demo/store": (await world.reconcile()).conditions or ()})
    assert b'condition="Ready"' in metrics.render()
    assert b"Audited" not in metrics.render()

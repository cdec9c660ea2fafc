"""The fakes keep the contracts of what they stand in for."""

import copy
from typing import Any

import pytest

from sharedlogkv_operator.clients.kafka import KafkaAdmin
from tests.support.operator.fakes import FakeKafka, FakeKube
from tests.support.operator.kafka_contract import KafkaAdminContract
from tests.support.operator.kube_contract import KubeContract, KubeSite
from tests.support.operator.objects import build_resource, build_resource_body

Manifest = dict[str, Any]


class FakeSite:
    """A fake cluster with the resource `demo/store`."""

    def __init__(self) -> None:
        self.kube = FakeKube()
        self.namespace = "demo"
        self.kube.put(build_resource_body())

    async def read(self, kind: str, name: str) -> Manifest | None:
        """See `KubeSite`."""
        if kind == "SharedLogKV":
            return copy.deepcopy(self.kube.resources.get(("demo", name)))
        if kind == "Event":
            return copy.deepcopy(self.kube.events.get(name))
        return copy.deepcopy(self.kube.children.get((kind, "demo", name)))

    async def annotate(self, annotations: dict[str, str]) -> None:
        """See `KubeSite`."""
        self.kube.resources["demo", "store"]["metadata"]["annotations"] = dict(annotations)

    async def recreate(self) -> None:
        """See `KubeSite`."""
        self.kube.put(build_resource_body(metadata={"uid": "the-next"}))


class TestFakeKube(KubeContract):
    """The fake API server."""

    @pytest.fixture
    def site(self) -> KubeSite:
        return FakeSite()


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("status", "complaint"),
    [
        ({"leader": {"name": "a", "term": 1, "zone": "b"}}, "would prune status.leader.zone: add the field"),
        ({"leader": {"name": "a"}}, "rejects .* in status.leader"),
        ({"replicas": True}, "rejects True in status.replicas"),
        ({"restore": {"state": "Lost"}}, "rejects 'Lost' in status.restore.state"),
        ({"backup": {"dueTime": "soon"}}, "rejects 'soon' in status.backup.dueTime"),
        ({"plan": ["x" * 4097]}, r"in status.plan\[\]"),
    ],
)
async def test_a_status_that_does_not_fit_the_crd_fails_the_test(status: Manifest, complaint: str) -> None:
    with pytest.raises(AssertionError, match=complaint):
        await FakeSite().kube.write_status(build_resource().identity, status)


class TestFakeKafka(KafkaAdminContract):
    """The fake Kafka cluster."""

    @pytest.fixture
    def admin(self) -> KafkaAdmin:
        return FakeKafka()

    @pytest.fixture
    def topic(self) -> str:
        return "topic"

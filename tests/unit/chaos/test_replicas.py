"""A chaos run tolerates a missing answer to `/status`."""

import json
from unittest.mock import MagicMock, Mock

import pytest

from tests.chaos import replicas
from tests.chaos.replicas import Replica, Setting


@pytest.fixture
def replica(tmp_path):
    return Replica(Setting(testbed="", log="", log_id="", write_mode="Leader", folder=tmp_path, program=()), 1)


@pytest.fixture
def admin_request(monkeypatch):
    """The mock that answers each request to the admin port."""
    client = MagicMock()
    client.__enter__.return_value = client
    monkeypatch.setattr(replicas, "ReplicaClient", Mock(return_value=client))
    return client.request


@pytest.mark.parametrize("wait", [Replica.await_position, Replica.await_revision])
def test_a_wait_asks_again_after_a_missing_answer(replica, admin_request, wait):
    status = {"log": {"position": 7}, "store": {"revision": 7}}
    admin_request.side_effect = [TimeoutError, Mock(body=json.dumps(status))]
    wait(replica, 7)
    assert admin_request.call_count == 2


def test_a_replica_without_an_answer_is_silent_and_has_no_term(replica, admin_request):
    admin_request.side_effect = TimeoutError
    assert (replica.role, replica.term) == ("silent", None)

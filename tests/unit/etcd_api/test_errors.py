"""Each error of the replica that a call can meet has a status of etcd."""

import pytest
from google.protobuf.message import DecodeError

from sharedlogkv_replica import errors
from sharedlogkv_replica.etcd_api.errors import CODES, STATUSES, describe_error

OF_OTHER_PARTS = {
    *("ConfigError", "PeerRefused", "NoStandby", "TakeOverRefused"),  # settings, peers and the admin port
    "BadSnapshot",  # only before a replica serves
    *("InvalidToken", "TokenOfAnotherLog", "TokenOfLostWrite"),  # etcd's API has no such tokens
    *("ConsistencyUnavailable", "RequestIdReused"),  # only in the HTTP API
    *("PastOutOfReach", "RestoreRefused"),  # the same
    *("ReplicaError", "StateConflict", "AccountConflict", "AccessDenied"),  # their subclasses and reasons have a status
}


def test_each_error_has_a_status_or_belongs_to_another_part():
    kinds = [each for each in vars(errors).values() if isinstance(each, type) and issubclass(each, errors.ReplicaError)]
    assert {kind.__name__ for kind in kinds if not issubclass(kind, (*STATUSES, *CODES))} == OF_OTHER_PARTS


@pytest.mark.parametrize("reason", errors.DenialReason)
def test_a_denial_tells_no_details(reason):
    assert "shop" not in describe_error(errors.AccessDenied(reason, "the user shop lacks a rule"))[1]


def test_only_a_bug_is_logged(caplog):
    assert describe_error(DecodeError("malformed"))[0] == describe_error(KeyError("a key"))[0] == 13
    assert [type(record.exc_info[1]) for record in caplog.records] == [KeyError]

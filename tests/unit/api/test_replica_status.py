"""`/status` between releases. `tests/upgrade/samples/` has the recorded documents."""

import json

import msgspec
import pytest

from sharedlogkv.api.status import Leader, find_leader
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.operator.statuses import parse_replica_status
from tests.support.replica.owned_store import new_store, owned_replica
from tests.support.replica.status import describe_replica
from tests.upgrade.releases import RELEASE_0_4, RELEASES

each_sample = pytest.mark.parametrize(
    "document",
    [
        pytest.param(each, id=f"{release}-{mode}")
        for release in RELEASES
        for mode, each in release.read_statuses().items()
    ],
)


def flatten(document):
    """Return the values by their paths, such as `log.id`."""
    values = {}
    for name, value in document.items():
        values |= (
            {f"{name}.{member}": each for member, each in value.items()} if isinstance(value, dict) else {name: value}
        )
    return values


def recode(document):
    return json.loads(msgspec.json.encode(parse_replica_status(document)))


@each_sample
def test_no_value_of_a_release_is_lost(document):
    assert flatten(document).items() <= flatten(recode(document)).items()


@each_sample
def test_the_leader_of_each_release_is_found(document):
    expected = Leader("replica", 1) if document["writeMode"] == "Leader" else None
    assert find_leader({"replica": parse_replica_status(document)}) == expected


def test_a_field_that_a_release_lacks_differs_from_zero():
    statuses = [parse_replica_status(release.read_statuses()["Leader"]) for release in RELEASES[:5]]
    assert [status.store.skipped_to for status in statuses] == [None, None, None, 0, 0]
    assert [status.is_writer for status in statuses] == [False, True, True, True, True]
    assert [status.load.unresumable_streams for status in statuses] == [None] * 5


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
def test_missing_fields_stay_missing_and_null_fields_stay_null(mode):
    document = RELEASE_0_4.read_statuses()[mode]
    assert flatten(recode(document)).keys() - flatten(document).keys() == {
        "load.pinnedShare",
        "load.unresumableStreams",
    }


def test_unknown_fields_and_words_are_accepted():
    document = RELEASE_0_4.read_statuses()["Leader"]
    document["leader"] |= {"role": "witness", "later": 1}
    status = parse_replica_status(document | {"later": {}, "reason": "Later", "restore": {"state": "Later"}})
    assert (status.reason, status.leader.is_leading, status.restore.is_pending) == ("Later", False, True)


@pytest.mark.asyncio
async def test_a_replica_still_sends_each_field_of_the_last_release_with_its_type():
    ownership = {"owner": "prod", "topicId": "t", "storeId": "s"}
    recorded = flatten(RELEASE_0_4.read_statuses()["Leaderless"] | {"ownership": ownership})
    async with owned_replica(await new_store("prod"), "prod", write_mode=WriteMode.LEADERLESS) as replica:
        sent = flatten(describe_replica(replica))
    assert {path: type(sent[path]) for path in recorded} == {path: type(value) for path, value in recorded.items()}

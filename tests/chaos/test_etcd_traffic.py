"""The check of etcd's traffic, on a round written by hand and on damaged copies of it."""

import json

import pytest

from tests.chaos.etcd_traffic.driver import FOLDER_NAME
from tests.chaos.etcd_traffic.judge import judge_etcd_traffic
from tests.chaos.robustness import validator
from tests.chaos.robustness.topic import LEASE_KEY_PREFIX, TopicHistory

BASE = 100
"""The store's revision at the beginning of the round. The clients see it as 1."""
LEASE = 0xA1
TIMEOUT = {"Error": "context deadline exceeded"}
LIST = {"Type": "range", "Range": {"Start": "key", "End": "kez"}}


def put(key, value, lease=0):
    return {"Type": "put-operation", "Put": {"Key": key, "Value": {"Value": value}, "LeaseID": lease}}


def delete(key):
    return {"Type": "delete-operation", "Delete": {"Key": key}}


def txn(*steps):
    return {"Type": "txn", "Txn": {"OperationsOnSuccess": steps}}


def written(revision, result=None):
    return {"Txn": {"Results": [result or {}]}, "Revision": revision}


def listed(revision, **items):
    """Return the answer to `LIST`. Each item is a value with its revision."""
    kvs = [
        {"Key": key, "Value": {"Value": value}, "ModRevision": at, "Version": 1} for key, (value, at) in items.items()
    ]
    return {"Range": {"KVs": kvs, "Count": len(kvs)}, "Revision": revision}


def event(revision, key, value=None):
    change = {"Type": "put-operation", "Value": {"Value": value}, "IsCreate": True} if value else {}
    return {"Events": [{"Type": "delete-operation", "Key": key, "Revision": revision, **change}]}


class RecordedRound:
    """A correct round. Other clients take the revisions 3 and 7."""

    def __init__(self):
        self.requests = {
            "empty": (LIST, listed(1)),
            "put": (txn(put("key0", "1")), written(2)),
            "late compaction": (
                {"Type": "compact", "Compact": {"Revision": 2}},
                {"ClientError": "mvcc: required revision has been compacted"},
            ),
            "list": (LIST, listed(3, key0=("1", 2))),
            "grant": ({"Type": "leaseGrant", "LeaseGrant": {"LeaseID": LEASE}}, {"LeaseGrant": {}, "Revision": 3}),
            "put without an answer": (txn(put("key1", "2", LEASE)), TIMEOUT),
            "list after it": (LIST, listed(4, key0=("1", 2), key1=("2", 4))),
            "delete": (txn(delete("key0")), written(5, {"Deleted": 1})),
            "lost, with the same deletion": (txn(delete("key0"), put("key2", "3")), TIMEOUT),
            "revoke": ({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": LEASE}}, {"LeaseRevoke": {}, "Revision": 6}),
            "last": (LIST, listed(7)),
            "lost deletion of the lease's key": (txn(delete("key1")), TIMEOUT),
        }
        self.events = [event(2, "key0", "1"), event(4, "key1", "2"), event(5, "key0"), event(6, "key1")]
        self.records = {
            1: ("earlier.key", "0"),
            2: ("etcd7.key0", "1"),
            3: ("other.key", "a"),
            4: ("etcd7.key1", "2"),
            5: ("etcd7.key0", None),
            6: ("etcd7.key1", None),
            7: ("other.key", "b"),
        }

    def judge(self, folder):
        operations = [
            {"ClientId": n, "Call": 100 * n, "Return": 100 * n + 50, "Input": sent, "Output": {"Error": "", **answer}}
            for n, (sent, answer) in enumerate(self.requests.values(), start=1)
        ]
        for operation in operations:  # Go writes all fields
            operation["Input"] = {"Compact": None, **operation["Input"]}
            operation["Output"].setdefault("Revision", 0)
        watch = {"Request": {"Key": "key", "WithPrefix": True, "Revision": 2}, "Responses": self.events}
        recorded = {
            "Profile": "etcd",
            "Prefix": "etcd7.",
            "Base": BASE,
            "ExpectUniqueRevision": False,
            "Reports": [{"ClientID": 1, "KeyValue": operations, "Watch": [watch]}],
        }
        (folder / FOLDER_NAME).mkdir()
        (folder / FOLDER_NAME / "0007.json").write_text(json.dumps(recorded))
        return judge_etcd_traffic(folder, self._build_topic())

    def _build_topic(self):
        topic = TopicHistory()
        for seen_as, (key, value) in self.records.items():
            revision = BASE - 1 + seen_as
            topic.add_batch_header(revision)
            lease = f" {revision} 1 {LEASE:016x}" if value == "2" else ""
            topic.add_record(0, key, value, f"{revision}{lease}".encode(), read_at=0)
            if seen_as == 3:
                topic.add_compaction(b'{"revision":%d}' % revision)  # the previous round has asked for it
            if seen_as == 6:
                topic.add_lease_record(LEASE_KEY_PREFIX + b"%016x" % LEASE, None, read_at=0)
        return topic


@pytest.fixture(scope="module", autouse=True)
def _program():
    validator.build()


def test_a_correct_round_is_accepted_and_counted(tmp_path):
    judgement = RecordedRound().judge(tmp_path)
    assert judgement.breaches == []
    assert (judgement.counts["gRPC ranges of the etcd profile"], judgement.counts["gRPC watch events"]) == (4, 4)
    assert "the run has judged no gRPC txns of the kubernetes profile" in judgement.omissions


@pytest.mark.parametrize(
    ("request_name", "answer"),
    [
        pytest.param("list", listed(1), id="a stale list"),
        pytest.param("grant", {"LeaseGrant": {}, "Revision": 2}, id="a revision before another client's write"),
        pytest.param("last", listed(7, key1=("2", 4)), id="a key that outlasts its lease"),
        pytest.param("last", listed(7, key2=("3", 7)), id="a write that the topic lacks"),
        pytest.param("delete", written(3, {"Deleted": 1}), id="a write with another client's revision"),
    ],
)
def test_a_wrong_answer_is_not_linearizable(request_name, answer, tmp_path):
    recorded = RecordedRound()
    recorded.requests[request_name] = recorded.requests[request_name][0], answer
    (breach,) = recorded.judge(tmp_path).breaches
    assert "linearization: Failure" in breach


def test_of_many_failed_deletions_the_one_that_fits_the_topic_took_effect(tmp_path):
    def delete_version(revision):
        request = txn(delete("key0"))
        request["Txn"]["Conditions"] = [{"Key": "key0", "ExpectedRevision": revision}]
        return request, TIMEOUT

    recorded = RecordedRound()
    requests = list(recorded.requests.items())
    place = list(recorded.requests).index("delete")
    attempts = [(f"attempt {number}", delete_version(2 if number else 1)) for number in range(60)]
    too_late = ("nothing to delete", (txn(delete("key0")), written(5)))
    recorded.requests = dict([*requests[:place], *attempts, too_late, *requests[place + 1 :]])
    assert recorded.judge(tmp_path).breaches == []


def test_a_write_that_no_client_has_sent_is_found(tmp_path):
    recorded = RecordedRound()
    recorded.records[7] = "etcd7.key9", "9"
    (breach,) = recorded.judge(tmp_path).breaches
    assert "linearization: Failure" in breach


def test_a_dropped_event_is_found(tmp_path):
    recorded = RecordedRound()
    del recorded.events[1]
    (breach,) = recorded.judge(tmp_path).breaches
    assert "broke Reliable" in breach

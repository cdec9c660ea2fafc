"""Scripts rely on `kubectl slkv status --output json`. `status_output.json` is the output for the store below."""

import json
from pathlib import Path

from sharedlogkv.cli.plugin.report import build_report
from sharedlogkv.cli.plugin.screen import build_document
from tests.support.operator.statuses import parse_replica_status
from tests.unit.cli.test_screen import CREATED, build_event, build_pod, build_store
from tests.upgrade.releases import RELEASE_0_4, RELEASES

SAMPLE = Path(__file__).with_name("status_output.json")


def build_output():
    """Return the output for a store with a replica of each release that has revisions, and a silent one."""
    documents = {each.commit: each.read_statuses()["Leaderless"] for each in RELEASES if each.has_revisions}
    documents["replica"] = RELEASE_0_4.read_statuses()["Leader"] | {
        "warnings": [{"reason": "WritesThrottled", "message": "a warning"}],
        "refusals": [{"reason": "OfALaterVersion", "message": "a refusal"}],
        "quotas": [
            {"prefix": "a/", "usedBytes": 1, "maxBytes": 10, "counting": True},
            {"prefix": "b", "rangeEnd": "", "usedBytes": 9, "maxBytes": 10},
        ],
        "quotaCount": 3,
    }
    documents["replica"]["store"]["revision"] = 100
    store = build_store()
    store["status"] |= {
        "backup": {"lastSuccess": {"completionTime": CREATED, "location": "s3://b/f", "revision": 1, "sizeBytes": 9}},
        "memory": {"request": "1Gi", "limit": "1Gi"},
        "encryption": {"secretName": "keys", "key": "a", "neededKeys": [{"name": "a", "id": "1f"}]},
    }
    report = build_report(
        store,
        pods=[build_pod(name) for name in (*documents, "silent")],
        statuses={name: parse_replica_status(document) for name, document in documents.items()},
        events=[build_event("replica leads")],
        gaps=["a gap"],
    )
    return json.loads(json.dumps(build_document(report, [])))


def test_the_output_keeps_its_fields_with_replicas_of_all_releases():
    assert build_output() == json.loads(SAMPLE.read_text())

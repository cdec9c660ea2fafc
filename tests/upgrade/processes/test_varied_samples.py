"""A store of 563ddf4 with unusual keys, values and leases opens whole from its log, its backup, and a restored log.

`varied.json` describes the contents of all three files. The release has restored `varied.slkv.gz` into
`varied-restored.log`.
"""

import base64
import json
import shutil

import pytest

from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT
from tests.upgrade.stored_data import SAMPLES, describe, serving
from tools.commands import run

FOLDER = SAMPLES / "563ddf4"
CONTENTS = json.loads((FOLDER / "varied.json").read_text())
ETCD_PORT = 2379
WITH_ETCD = ("--etcd-port", str(ETCD_PORT))


def read_items(host):
    """Return all items through etcd's API, which shows most of them, in the form of `varied.json`."""
    everything = {"key": "AA==", "range_end": "AA=="}
    with ReplicaClient(host, ETCD_PORT) as client:
        response = client.request("POST", "/v3/kv/range", body=json.dumps(everything).encode()).json()
    return [
        {
            "keyBase64": item["key"],
            "valueBase64": item.get("value", ""),
            "version": int(item["mod_revision"]),
            "lease": f"{int(item['lease']):016x}" if "lease" in item else None,
            "etcdCreateRevision": int(item["create_revision"]),
            "etcdVersion": int(item["version"]),
        }
        for item in response["kvs"]
    ]


def check_contents(client, *, revision):
    assert read_items(client.host) == CONTENTS["items"]
    leases = describe(client, has_leases=True)["leases"]
    assert sorted((lease["id"], lease["ttl"]) for lease in leases) == [
        (lease["id"], lease["ttl"]) for lease in CONTENTS["leases"]
    ]
    assert [client.get(base64.b64decode(key)).status for key in CONTENTS["absentKeysBase64"]] == [404]
    assert int(client.put(b"new", b"1").headers["etag"].strip('"')) > revision


@pytest.mark.parametrize(
    ("name", "revision"),
    [("varied.log", CONTENTS["revision"]), ("varied-restored.log", CONTENTS["revisionOfRestoredLog"])],
)
def test_the_log_opens_whole(name, revision, tmp_path):
    shutil.copyfile(FOLDER / name, tmp_path / name)
    with serving((tmp_path / name).as_uri(), "Leader", options=WITH_ETCD) as client:
        check_contents(client, revision=revision)


def test_the_backup_restores_whole(tmp_path):
    with serving((tmp_path / "log").as_uri(), "Leader", options=WITH_ETCD) as client:
        environ = build_environ(SLKV_URL=f"http://{client.host}:{HTTP_PORT}")
        run("slkv", "restore", str(FOLDER / "varied.slkv.gz"), environ=environ)
        check_contents(client, revision=CONTENTS["revision"] + 10**9)

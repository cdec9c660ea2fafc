"""A store of caae855 opens whole with its users, roles, digests, and the time and user of each key.

`users.log` is the store's log, and `users.slkv.gz` its backup, of the format version 2. `users.json` has the passwords,
the keys as etcd's API returned them, and the last item of the HTTP API's list. Authentication is enabled.
"""

import base64
import gzip
import json
import shutil

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY
from sharedlogkv_replica.core.storage.store import Store
from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT
from tests.upgrade.releases import RELEASE_0_3, for_each
from tests.upgrade.stored_data import SAMPLES, serving
from tools.commands import run

FOLDER = SAMPLES / RELEASE_0_3.commit
LOG = FOLDER / "users.log"
BACKUP = FOLDER / "users.slkv.gz"
CONTENTS = json.loads((FOLDER / "users.json").read_text())
ETCD_PORT = 2379
WITH_USERS = ("--etcd-port", str(ETCD_PORT), "--etcd-user-management", "true")


def read_backup(section):
    lines = gzip.decompress(BACKUP.read_bytes()).splitlines()
    return [each for line in lines for each in json.loads(line).get(section, [])]


def restore(host, **variables):
    run("slkv", "restore", str(BACKUP), environ=build_environ(SLKV_URL=f"http://{host}:{HTTP_PORT}", **variables))


def call(host, credentials, method, **fields):
    """Call a method of etcd's JSON gateway, and return the response or the error."""
    with ReplicaClient(host, ETCD_PORT, credentials, timeout_seconds=30) as client:
        return client.request("POST", f"/v3/{method}", body=json.dumps(fields).encode()).json()


def log_in(host, name):
    response = call(host, ANONYMOUS, "auth/authenticate", name=name, password=CONTENTS["passwords"][name])
    return Credentials(token=response["token"])


def check_contents(anonymous):
    host = anonymous.host
    root, shop = log_in(host, "root"), log_in(host, "shop")
    assert call(host, root, "kv/range", key="AA==", range_end="AA==")["kvs"] == CONTENTS["kvs"]
    assert call(host, root, "auth/user/list")["users"] == ["root", "shop"]
    assert call(host, root, "auth/role/list")["roles"] == ["root", "shop"]
    assert anonymous.get(b"shop/last").status == 401

    with ReplicaClient(host, HTTP_PORT, root) as client:
        items = client.request("GET", "/v1/kv?consistency=linearizable").json()["items"]
    assert items[-1] == CONTENTS["last"]
    assert [{"time": item["time"], "user": item["user"]} for item in items] == read_backup("origins")

    with ReplicaClient(host, HTTP_PORT, shop) as client:
        (lease,) = read_backup("leases")
        assert client.request("POST", f"/v1/leases/{lease['id']}/keepalive").json()["ttl"] == lease["ttl"]
        assert client.put(b"other", b"1").status == 403
        assert int(client.put(b"shop/new", b"1").headers["etag"].strip('"')) > CONTENTS["last"]["version"]


def test_the_log_opens_whole(tmp_path):
    with serving(shutil.copyfile(LOG, tmp_path / "log").as_uri(), "Leader", options=WITH_USERS) as client:
        check_contents(client)


def test_the_map_matches_each_digest_in_the_log():
    # A replica compares no digests during its replay, so the test applies the records itself.
    _, *lines = LOG.read_text().splitlines()
    records = [
        (offset, *(None if part is None else base64.b64decode(part) for part in record))
        for batch in (json.loads(line.partition(" ")[2]) for line in lines)
        for offset, record in enumerate(batch["records"], batch["first"])
    ]
    headers = {offset: json.loads(value) for offset, key, value, _ in records if key == BATCH_HEADER_KEY}
    written = {offset: tuple(header["digest"]["sums"]) for offset, header in headers.items() if "digest" in header}
    store = Store()
    store.apply(records)
    assert store.digests_at_headers == written != {}


def test_the_backup_restores_whole(tmp_path):
    with serving((tmp_path / "log").as_uri(), "Leader", options=WITH_USERS) as client:
        restore(client.host)
        check_contents(client)


@for_each([RELEASE_0_3])
def test_a_topic_into_which_the_release_has_restored_the_backup_opens_whole(release, kafka_cluster):
    with kafka_cluster.new_topic("users") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with serving(log, "Leader", release.replica_program(), options=WITH_USERS) as client:
            restore(client.host, PYTHONPATH=str(release.unpack() / "client"))
        with serving(log, "Leader", options=WITH_USERS) as client:
            check_contents(client)

"""A store of a release opens whole with its users, roles, digests, and the time and user of each key.

| file of a sample | content |
|---|---|
| `NAME.log` | the store's log, with authentication enabled; an encrypted log uses two keys |
| `NAME.slkv.gz`, `NAME.slkv.age` | its backup: plain in the format version 2, or encrypted in version 3 |
| `NAME.json` | the passwords, the keys as etcd's API returned them, and the last write as the HTTP API listed it |
"""

import base64
import gzip
import json
import shutil

import pyrage
import pytest

from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY
from sharedlogkv_replica.core.storage.store import Store
from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT
from tests.upgrade.releases import RELEASE_0_3, RELEASE_0_4, RELEASES, WITHOUT_ENCRYPTION, for_each
from tests.upgrade.sample_keys import derive_identity, write_log_keys
from tests.upgrade.stored_data import SAMPLES, serving
from tools.commands import run

ETCD_PORT = 2379
WITH_USERS = ("--etcd-port", str(ETCD_PORT), "--etcd-user-management", "true")


class Sample:
    """The stored files of one store."""

    def __init__(self, release, *, is_encrypted=False):
        self.is_encrypted = is_encrypted
        self.log = SAMPLES / release.commit / ("encrypted.log" if is_encrypted else "users.log")
        self.backup = self.log.with_suffix(".slkv.age" if is_encrypted else ".slkv.gz")
        self.contents = json.loads(self.log.with_suffix(".json").read_text())

    def __str__(self):
        return f"{self.log.parent.name}-{self.log.stem}"

    def serving(self, log, folder, program=None):
        """Return the context of a replica that has the store's options. Its keys go into `folder`."""
        keys = f"--encryption-keys-dir={write_log_keys(folder / 'keys')}", "--encryption-key=second"
        return serving(log, "Leader", program, options=WITH_USERS + keys if self.is_encrypted else WITH_USERS)

    def read_backup(self, section):
        content = self.backup.read_bytes()
        if self.is_encrypted:  # the first line is plain
            content = pyrage.decrypt(content.partition(b"\n")[2], [pyrage.x25519.Identity.from_str(derive_identity())])
        return [each for line in gzip.decompress(content).splitlines() for each in json.loads(line).get(section, [])]

    def restore(self, host, **variables):
        environ = build_environ(SLKV_URL=f"http://{host}:{HTTP_PORT}", **variables)
        options = ["--identity=-"] if self.is_encrypted else []
        run("slkv", "restore", str(self.backup), *options, environ=environ, stdin=derive_identity())


PLAIN = [Sample(RELEASE_0_3), Sample(RELEASE_0_4)]
ENCRYPTED = Sample(RELEASE_0_4, is_encrypted=True)
each_sample = pytest.mark.parametrize(
    "sample", [pytest.param(PLAIN[0], marks=pytest.mark.slow), PLAIN[1], ENCRYPTED], ids=str
)


def call(host, credentials, method, **fields):
    """Call a method of etcd's JSON gateway, and return the response or the error."""
    with ReplicaClient(host, ETCD_PORT, credentials, timeout_seconds=30) as client:
        return client.request("POST", f"/v3/{method}", body=json.dumps(fields).encode()).json()


def log_in(sample, host, name):
    response = call(host, ANONYMOUS, "auth/authenticate", name=name, password=sample.contents["passwords"][name])
    return Credentials(token=response["token"])


def check_contents(sample, anonymous):
    host = anonymous.host
    root, shop = log_in(sample, host, "root"), log_in(sample, host, "shop")
    assert call(host, root, "kv/range", key="AA==", range_end="AA==")["kvs"] == sample.contents["kvs"]
    assert call(host, root, "auth/user/list")["users"] == ["root", "shop"]
    assert call(host, root, "auth/role/list")["roles"] == ["root", "shop"]
    assert anonymous.get(b"shop/last").status == 401

    with ReplicaClient(host, HTTP_PORT, root) as client:
        items = client.request("GET", "/v1/kv?consistency=linearizable").json()["items"]
    assert sample.contents["last"] in items
    origins = [{name: item[name] for name in ("time", "user") if name in item} for item in items]
    assert origins == sample.read_backup("origins")

    with ReplicaClient(host, HTTP_PORT, shop) as client:
        (lease,) = sample.read_backup("leases")
        assert client.request("POST", f"/v1/leases/{lease['id']}/keepalive").json()["ttl"] == lease["ttl"]
        assert client.put(b"other", b"1").status == 403
        assert int(client.put(b"shop/new", b"1").headers["etag"].strip('"')) > sample.contents["last"]["version"]


@each_sample
def test_the_log_opens_whole(sample, tmp_path):
    with sample.serving(shutil.copyfile(sample.log, tmp_path / "log").as_uri(), tmp_path) as client:
        check_contents(sample, client)


@pytest.mark.parametrize("sample", PLAIN, ids=str)
def test_the_map_matches_each_digest_in_the_log(sample):
    # A replica compares no digests during its replay, so the test applies the records itself.
    _, *lines = sample.log.read_text().splitlines()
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


@each_sample
def test_the_backup_restores_whole(sample, tmp_path):
    with sample.serving((tmp_path / "log").as_uri(), tmp_path) as client:
        sample.restore(client.host)
        check_contents(sample, client)


@for_each([RELEASE_0_3, RELEASE_0_4], slow=RELEASES[:-1])
def test_a_topic_into_which_the_release_has_restored_the_backup_opens_whole(release, kafka_cluster, tmp_path):
    sample = Sample(release, is_encrypted=release not in WITHOUT_ENCRYPTION)
    with kafka_cluster.new_topic("users") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with sample.serving(log, tmp_path, release.replica_program()) as client:
            sample.restore(client.host, PYTHONPATH=str(release.unpack() / "client"))
        with sample.serving(log, tmp_path) as client:
            check_contents(sample, client)


@for_each([RELEASE_0_4], slow=RELEASES)
def test_an_encrypted_topic_of_today_opens_whole_after_a_rollback(release, kafka_cluster, tmp_path):
    with kafka_cluster.new_topic("users") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with ENCRYPTED.serving(log, tmp_path) as client:
            ENCRYPTED.restore(client.host)
        with ENCRYPTED.serving(log, tmp_path, release.replica_program()) as client:
            check_contents(ENCRYPTED, client)

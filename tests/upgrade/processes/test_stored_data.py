"""A topic or a file that a release wrote opens whole, and takes further writes."""

import base64
import json

import pytest

from tests.support.replica.access import ADMIN, build_user
from tests.support.replica.client import ReplicaClient, key_path
from tests.support.waiting import wait_until
from tests.upgrade.releases import RELEASES, each_release, each_release_without_tenants, for_each
from tests.upgrade.stored_data import HTTP_PORT, MODES, VALUES, describe, load_topic, read_sample, serving, write_store
from tools.commands import run

each_mode = pytest.mark.parametrize("mode", MODES)
each_sample = pytest.mark.parametrize("release", RELEASES, ids=str)


@pytest.fixture
def topic(kafka_cluster):
    with kafka_cluster.new_topic("upgrade") as name:
        yield name


def without_versions(items):
    return [{name: value for name, value in item.items() if name.startswith(("key", "value"))} for item in items]


def check_store(release, log, mode, stored, *, token):
    """Open the log with today's replica, and compare it with the release's description."""
    has_leases = release.has_revisions and mode == "Leader"
    with serving(log, mode) as client:
        found = describe(client, has_leases=has_leases)
        if release.has_revisions:
            assert found == {"items": stored["items"], "leases": stored["leases"]}
            assert len(found["leases"]) == has_leases
        else:
            assert without_versions(found["items"]) == without_versions(stored["items"])
        assert {key: client.get(key, token=token).body for key in VALUES} == VALUES
        assert client.get(b"gone").status == 404
        if mode == "Leader":

            def read_strong_etag():
                etag = client.get(b"colour").headers["etag"]
                return None if etag.startswith("W/") else etag

            current = wait_until(read_strong_etag, what="a version of the key", timeout_seconds=30)
            statuses = [
                client.request("PUT", key_path(b"colour"), body=b"green", headers={"If-Match": etag}).status
                for etag in (stored["replacedEtag"], current)
            ]
            assert statuses == [412, 204]
        written = client.put(b"new", b"1")
        assert int(written.headers["etag"].strip('"')) > max(item["version"] for item in stored["items"])
        assert client.get(b"new", token=written.token).body == b"1"


@for_each(RELEASES[-1:])
def test_the_replica_of_the_release_imports_none_of_todays_modules(release):
    script = (
        "import sys, sharedlogkv_replica.log.kafka.log;"
        "print(*(module.__file__ for name, module in sys.modules.items() if name.startswith('sharedlogkv')), sep='\\n')"
    )
    files = run(*release.replica_program()[:-2], "-c", script).splitlines()
    assert {file.startswith(str(release.unpack())) for file in files} == {True}, files


@each_mode
@each_release
def test_a_file_of_the_release_opens_whole(release, mode, tmp_path):
    log = (tmp_path / "log").as_uri()
    stored = write_store(release, log, mode)
    check_store(release, log, mode, stored, token=stored["token"])


@each_mode
@each_release
def test_a_topic_of_the_release_opens_whole(release, mode, kafka_cluster, topic):
    log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
    stored = write_store(release, log, mode)
    check_store(release, log, mode, stored, token=stored["token"])


@each_mode
@each_sample
def test_the_stored_file_of_the_release_opens_whole(release, mode, tmp_path):
    sample, path = read_sample(release, "file", mode), tmp_path / "log"
    path.write_bytes(base64.b64decode(sample["base64"]))
    check_store(release, path.as_uri(), mode, sample["store"], token=sample["store"]["token"])


@each_mode
@each_sample
def test_the_stored_topic_of_the_release_opens_whole(release, mode, kafka_cluster, topic):
    sample = read_sample(release, "topic", mode)
    load_topic(kafka_cluster, topic, sample)
    token = sample["store"]["token"].replace(sample["id"], kafka_cluster.topic_id(topic))
    check_store(release, f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", mode, sample["store"], token=token)


@each_release_without_tenants
@pytest.mark.slow
def test_the_release_continues_a_file_with_users_and_keeps_them(release, tmp_path):
    log, access_file = (tmp_path / "log").as_uri(), tmp_path / "access.json"
    access_file.write_text(json.dumps({"users": [build_user("admin", "admin")]}))
    for key, program in ((b"1", None), (b"2", release.replica_program()), (b"3", None)):
        with (
            serving(log, "Leaderless", program, options=("--access-file", str(access_file))) as anonymous,
            ReplicaClient(anonymous.host, HTTP_PORT, ADMIN) as client,
        ):
            assert client.put(key, b"").status == 204
            items = describe(client, has_leases=False)["items"]
            assert len(items) == int(key)
    assert [item.get("user") for item in items] == ["admin", None, "admin"]

"""`slkv backup --consistency eventual` saves one replica's memory, and needs no log."""

import contextlib
import itertools
import select
import socket
import socketserver
import threading

import pytest

from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.backup_files import add_to_header
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.access import build_policy, build_user
from tests.support.replica.contents import fill, read_contents, read_values, with_store
from tests.support.replica.http import LOOPBACK

EVENTUAL = "--consistency=eventual"


@contextlib.contextmanager
def balancing(stores, *, cut_at=None):
    """Yield one URL whose connections go to the stores in turn, as with a Service.

    The answer to a request that contains `cut_at` is the last one of its connection.
    """
    ports = itertools.cycle(store.service.server.port for store in stores)

    class Forward(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection((LOOPBACK, next(ports))) as server, contextlib.suppress(ConnectionError):
                others = {self.request: server, server: self.request}
                while data := (source := select.select(others, [], [])[0][0]).recv(1 << 16):
                    if cut_at is not None and cut_at in data:
                        data = data.replace(b"\r\n", b"\r\nConnection: close\r\n", 1)
                    others[source].sendall(data)

    with socketserver.ThreadingTCPServer((LOOPBACK, 0), Forward) as proxy:
        proxy.socket.listen(64)
        threading.Thread(target=proxy.serve_forever, args=(0.01,)).start()
        try:
            yield f"http://{LOOPBACK}:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()


@pytest.fixture
def replicas(start_store):
    """Three replicas with the same log id, and with 150, 350 and 250 keys. Each has its own values."""

    def start(keys):
        broker = MemoryBroker()
        broker.log_id = "shared"
        for number in range(keys):
            broker.append([Entry(b"key/%d" % number, b"%d" % keys)])
        return start_store(broker=broker, write_mode=WriteMode.LEADERLESS)

    return [start(keys) for keys in (150, 350, 250)]


def test_without_the_log_the_error_names_the_option_that_saves_the_store(start_store, slkv, tmp_path):
    store, file = start_store(write_mode=WriteMode.LEADERLESS, read_timeout_seconds=0.05), tmp_path / "file"
    with_store(store.url, lambda client: client.put("key", "value"))
    assert slkv(store.url, "get", "key", "--consistency=linearizable").status == 0  # the replica has applied the put
    store.service.broker.fault = Fault.UNREACHABLE
    failed = slkv(store.url, "backup", file, "--timeout=2")
    assert failed.status == ExitStatus.UNAVAILABLE
    assert failed.notes.strip().endswith("add --consistency eventual")
    assert slkv(store.url, "backup", file, EVENTUAL, "-ojson").json()["keys"] == 1


def test_the_list_and_the_restore_say_how_it_was_taken(start_store, slkv, tmp_path):
    store, new = start_store(), start_store()
    fill(store.url, 250)
    assert slkv(store.url, "put", "leased", "value", "--ttl=600").status == 0
    for url, *words in [(store.url, "backup", EVENTUAL), (new.url, "backups"), (new.url, "restore")]:
        result = slkv(url, *words, tmp_path)
        assert (result.status, "taken with --consistency eventual" in result.notes) == (0, True), result
    (listed,) = slkv(new.url, "backups", tmp_path, "-ojson").json()["backups"]
    assert (listed["consistency"], listed["complete"]) == ("eventual", True)
    assert read_contents(new.url) == read_contents(store.url)


@pytest.mark.parametrize(("is_complete", "keys"), [(True, ["saved"]), (False, ["other", "saved"])])
def test_an_import_prunes_only_if_the_backup_is_complete(start_store, slkv, tmp_path, is_complete, keys):
    url, file = start_store().url, tmp_path / "file"
    assert slkv(url, "put", "saved", "1").status == 0
    assert slkv(url, "backup", file, EVENTUAL).status == 0
    add_to_header(file, {"complete": is_complete})
    assert slkv(url, "put", "other", "1").status == 0
    assert slkv(url, "import", file, "--all", "--prune", "--yes").status == 0
    assert sorted(read_values(url)) == keys


def test_it_replaces_no_file_and_lets_no_backup_expire(start_store, slkv, tmp_path):
    url = start_store().url
    first = slkv(url, "backup", tmp_path, "-ojson").json()["location"]
    fill(url, 1)
    assert slkv(url, "backup", first, EVENTUAL).status == ExitStatus.CONDITION_FAILED
    assert "displaces no other" in slkv(url, "backup", tmp_path, EVENTUAL, "--keep=1").notes
    assert slkv(url, "backup", first, "--verify", "-ojson").json()["keys"] == 0
    assert slkv(url, "backup", first, EVENTUAL, "--replace").status == 0


@pytest.mark.parametrize("has_service", [True, False])
def test_all_pages_come_from_the_replica_with_the_highest_revision(replicas, start_store, slkv, tmp_path, has_service):
    with balancing(replicas) as service, socket.socket() as closed:
        closed.bind((LOOPBACK, 0))
        urls = [f"http://{LOOPBACK}:{closed.getsockname()[1]}", *(each.url for each in replicas)]
        saved = slkv(service if has_service else ",".join(urls), "backup", tmp_path, EVENTUAL)
    assert (saved.status, "left out a replica" in saved.notes) == (0, not has_service), saved
    new = start_store()
    assert slkv(new.url, "restore", tmp_path).status == 0
    assert list(read_values(new.url).values()) == [b"350"] * 350


def test_no_page_comes_through_a_new_connection(replicas, slkv, tmp_path):
    with balancing(replicas[1:2], cut_at=b"/v1/backup/keys") as service:
        failed = slkv(service, "backup", tmp_path, EVENTUAL)
    assert (failed.status, "may reach another replica" in failed.notes) == (ExitStatus.UNAVAILABLE, True)
    assert not list(tmp_path.iterdir())


def test_the_revisions_of_two_stores_are_not_compared(replicas, start_store, slkv, tmp_path):
    failed = slkv(f"{replicas[0].url},{start_store().url}", "backup", tmp_path, EVENTUAL)
    assert (failed.status, "two logs" in failed.notes) == (ExitStatus.CONDITION_FAILED, True)


def test_a_refused_token_is_reported_as_such(start_store, slkv, tmp_path):
    store = start_store(policy=build_policy(build_user("admin", "admin")))
    assert slkv(store.url, "backup", tmp_path, EVENTUAL).status == ExitStatus.ACCESS_DENIED

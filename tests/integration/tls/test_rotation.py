"""Certificates expire and CAs change while clients write to real replica processes."""

import functools
import http.client
import time
import uuid
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.certificates import Certificate, create_authority, issue
from tests.support.credentials import Credentials
from tests.support.replica.access import ADMIN
from tests.support.replica.client import ReplicaClient
from tests.support.replica.client_threads import ClientThreads
from tests.support.replica.led_store import ADMIN_PORT, HTTP_PORT, LedReplica
from tests.support.replica.tls_store import TlsStore
from tests.support.waiting import wait_until


class Writers(ClientThreads):
    """Two clients for each replica write and read back. One keeps its connection, and the other always reconnects."""

    def __init__(self, replicas: Sequence[LedReplica], credentials: Credentials) -> None:
        self._credentials = credentials
        self._errors: list[Exception] = []
        self._rounds = {(replica.host, reconnects): 0 for replica in replicas for reconnects in (False, True)}
        super().__init__("writer", [functools.partial(self._write, *client) for client in self._rounds])

    def _write(self, host: str, reconnects: bool) -> None:
        with ReplicaClient(host, HTTP_PORT, self._credentials) as client:
            try:
                while not self._stop.wait(0.005):
                    key = uuid.uuid4().hex
                    written = client.request("PUT", f"/v1/kv/{key}", body=b"v", headers={"Idempotency-Key": key})
                    assert written.status == 204, written
                    assert client.get(key.encode(), token=written.token).body == b"v"
                    self._rounds[host, reconnects] += 1
                    if reconnects:
                        client.close()
            except (AssertionError, OSError, http.client.HTTPException) as error:
                self._errors.append(error)

    def expect_progress(self) -> None:
        """Wait for further writes of every client. Fail if any request has failed since the start."""
        before = dict(self._rounds)
        wait_until(
            lambda: self._errors or all(self._rounds[client] >= count + 3 for client, count in before.items()),
            what="writes of every client",
            timeout_seconds=30,
        )
        assert not self._errors


def present(certificate: Certificate, *, trusted: str, folder: Path) -> Credentials:
    file = folder / f"{certificate.parsed.serial_number}.pem"
    file.write_text(certificate.pem + certificate.key_pem)
    return Credentials(ca=trusted, certificate_file=file)


def await_expiry(certificate: Certificate) -> None:
    wait_until(lambda: time.time() > certificate.expires_at + 1, what="the expiry", timeout_seconds=20)


def expect_refused_handshake(client: ReplicaClient, replica: LedReplica) -> None:
    with pytest.raises(OSError, match=r"ALERT_(CERTIFICATE_EXPIRED|UNKNOWN_CA)"):
        client.get(b"key")
    series = ("slkv_replica_tls_handshake_failures_total", '{port="data",reason="client-certificate"}')
    wait_until(lambda: replica.metric(*series) == 1, what="the count of the refusal", timeout_seconds=20)


def test_an_expiry_ends_only_the_client_whose_certificate_was_not_replaced(tmp_path: Path) -> None:
    """Both certificates are in one test, so that it waits only once for their expiry."""
    ca = create_authority()
    store = TlsStore(tmp_path, issue(ca), ca, replicas=1)
    (replica,) = store.replicas
    with store.running():
        of_server, of_client = issue(ca, valid_seconds=8), issue(ca, "shop", valid_seconds=8)
        renewed = issue(ca, valid_seconds=3600)
        store.replace_secret(of_server, ca)
        with (
            Writers([replica], present(issue(ca, "shop"), trusted=ca.pem, folder=tmp_path)) as writers,
            ReplicaClient(replica.host, HTTP_PORT, present(of_client, trusted=ca.pem, folder=tmp_path)) as client,
        ):
            assert client.get(b"key").status == 404
            writers.expect_progress()
            store.replace_secret(renewed, ca)
            await_expiry(of_client)
            wait_until(lambda: client.get(b"key").status == 401, what="a 401", timeout_seconds=10)
            client.close()
            expect_refused_handshake(client, replica)
            writers.expect_progress()
        for port in ("data", "admin", "peer"):
            metric = functools.partial(replica.metric, labels=f'{{port="{port}"}}')
            assert metric("slkv_replica_tls_certificate_expiry_timestamp_seconds") == renewed.expires_at
            assert metric("slkv_replica_tls_certificate_lifetime_seconds") == 25 * 3600


def test_a_rotated_ca_ends_only_the_clients_of_the_old_ca(tmp_path: Path) -> None:
    old_ca, new_ca = create_authority("old"), create_authority("new")
    old, new = issue(old_ca, names=["localhost"]), issue(new_ca, names=["localhost"])
    both = old_ca.pem + new_ca.pem
    store = TlsStore(tmp_path, old, old_ca, replicas=2)
    first = store.replicas[0]
    outdated = ReplicaClient(first.host, HTTP_PORT, present(issue(old_ca, "shop"), trusted=both, folder=tmp_path))
    with store.running(), outdated, Writers(store.replicas, replace(ADMIN, ca=both)) as with_token:
        with_token.expect_progress()
        store.replace_secret(old, old_ca, new_ca)
        with Writers(store.replicas, present(issue(new_ca, "shop"), trusted=both, folder=tmp_path)) as with_certificate:
            with_certificate.expect_progress()
            store.replace_secret(new, old_ca, new_ca)
            assert outdated.get(b"key").status == 404

            store.replace_secret(new, new_ca)
            with pytest.raises(OSError):  # noqa: PT011 # the end of the stream, or a reset
                outdated.get(b"key")
            expect_refused_handshake(outdated, first)

            transfer_leadership(store, replace(ADMIN, ca=new_ca.pem))  # the peers connect with the new files
            with_certificate.expect_progress()
        with_token.expect_progress()
        assert all(replica.metric("slkv_replica_forwarded_writes_total") for replica in store.replicas)


def transfer_leadership(store: TlsStore, credentials: Credentials) -> None:
    leader, (follower,) = store.leader(), store.followers()
    with ReplicaClient(leader.host, ADMIN_PORT, credentials) as admin:
        path = f"/leader/transfer?to={follower.name}"
        wait_until(lambda: admin.request("POST", path).status == 200, what="an eligible follower", timeout_seconds=20)
    wait_until(lambda: store.leader() is follower, what="the next leader", timeout_seconds=30)


def test_a_follower_refuses_a_leader_with_another_name(tmp_path: Path) -> None:
    ca = create_authority()
    store = TlsStore(tmp_path, issue(ca), ca, replicas=2)
    follower = store.replicas.pop()
    follower.options["internal-tls-name"] = "other.example"
    with store.running():
        store.replicas.append(follower)
        follower.start()

        def find_refusals() -> list[str]:
            return [line["detail"] for line in follower.logged("no connection to the leader") if line["fault"] == "tls"]

        assert "not valid for 'other.example'" in wait_until(find_refusals, what="the refusal", timeout_seconds=60)[0]

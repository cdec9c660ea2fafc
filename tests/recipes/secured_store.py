"""A store with TLS and tokens, as the recipes expect it."""

import json
from collections.abc import Mapping
from pathlib import Path

from tests.support.certificates import create_authority, issue
from tests.support.credentials import Credentials
from tests.support.replica.access import build_user, token_of
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT, LedReplica, LedStore


def url_of(replica: LedReplica) -> str:
    """Return the address of a replica's data port."""
    return f"https://{replica.host}:{HTTP_PORT}"


class SecuredStore(LedStore):
    """A store with the users `admin` and `program`. It is not started yet.

    Attributes:
        ca: The CA of the data ports.
        certificate: The certificate of the data ports.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__(f"file://{folder}/log", folder)
        self.ca = create_authority()
        self.certificate = issue(self.ca, names=[replica.host for replica in self.replicas])
        for name, text in self.certificate.entries.items():
            (folder / name).write_text(text)
        for replica in self.replicas:
            replica.options = {
                "access-file": folder / "access.json",
                "tls-certificate-file": folder / "tls.crt",
                "tls-key-file": folder / "tls.key",
                "read-timeout-seconds": 10,
                "write-timeout-seconds": 10,
            }

    def start_for(self, *actions: str, prefix: str, replicas: int = 1, origins: tuple[str, ...] = ()) -> None:
        """Start the store. The user `program` may do `actions` on `prefix`, and nothing else."""
        users = [build_user("admin", "admin"), build_user("program", *actions, prefix=prefix)]
        (self._folder / "access.json").write_text(json.dumps({"users": users, "corsOrigins": origins}))
        del self.replicas[replicas:]
        self.start()

    def transact(self, *operations: Mapping[str, object]) -> int:
        """Run a transaction as `admin` at the first replica, and return its revision."""
        host = self.replicas[0].host
        with ReplicaClient(host, HTTP_PORT, Credentials(token_of("admin"), self.ca.pem, host)) as client:
            reply = client.request("POST", "/v1/txn", body=json.dumps({"then": operations}).encode())
        assert reply.status == 200, reply
        return int(reply.json()["revision"])

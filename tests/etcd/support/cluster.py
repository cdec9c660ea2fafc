"""Starts real etcd or our replicas on loopback, behind one interface."""

import enum
import hashlib
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import MappingProxyType
from typing import Final

from tests.bench.programs import free_port
from tests.etcd.support import programs
from tests.etcd.support.health import wait_until_healthy
from tests.support.certificates import client_context, create_authority, issue
from tests.support.server_process import ENVIRONMENT, ServerProcess
from tools.commands import run
from tools.project import REPOSITORY
from tools.replica_program import replica_program

ROOT: Final = "root"
"""The common name of the client certificate."""
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})


class Server(enum.Enum):
    """The implementation of etcd's API that a test runs against."""

    ETCD = "etcd"
    REPLICA = "replica"


def chosen_server() -> Server:
    """Return the server that the variable `ETCD_SERVER` names. The default is the replica."""
    return Server(os.environ.get("ETCD_SERVER") or Server.REPLICA.value)


def python_with_replica(module: str) -> tuple[str, ...]:
    """Return the words that run a module of the tests. It imports the compiled replica if there is one."""
    return ("env", f"--chdir={REPOSITORY}", *replica_program()[:-1], module)


class Tls:
    """PEM files of a CA, and of a certificate for `localhost` and 127.0.0.1 that suits servers and clients.

    Attributes:
        context: the context of a client that trusts the CA and presents the certificate.
    """

    def __init__(self, folder: Path) -> None:
        authority = self._authority = create_authority()
        certificate = issue(authority, ROOT)
        self.ca_file, self.certificate_file, self.key_file = folder / "ca.crt", folder / "tls.crt", folder / "tls.key"
        self.ca_file.write_text(authority.pem)
        self.certificate_file.write_text(certificate.pem)
        self.key_file.write_text(certificate.key_pem)
        self.context = client_context(authority, certificate=certificate)

    def add_client(self, name: str) -> None:
        """Write a certificate with this common name to `NAME.crt` and `NAME.key`, beside the other files."""
        certificate = issue(self._authority, name)
        self.ca_file.with_name(f"{name}.crt").write_text(certificate.pem)
        self.ca_file.with_name(f"{name}.key").write_text(certificate.key_pem)


class Member(ServerProcess):
    """One process of a cluster, with its client URL."""

    def __init__(
        self, server: Server, options: Sequence[str], variables: Mapping[str, str], *, url: str, output: Path
    ) -> None:
        environ = {**ENVIRONMENT, **variables}
        super().__init__(options, program=_program(server), output=output, environ=environ, name=output.stem)
        self.url = url

    @property
    def port(self) -> int:
        return int(self.url.rpartition(":")[2])

    def admin_url(self) -> str:
        """Return the URL of a replica's admin port."""
        return f"http://127.0.0.1:{self.logged('replica started')[-1]['admin_port']}"


@dataclass(frozen=True)
class Cluster:
    """A running cluster. `users` has the password of each user."""

    server: Server
    members: Sequence[Member]
    tls: Tls | None
    users: Mapping[str, str]

    @property
    def url(self) -> str:
        """The client URL of the first member."""
        return self.members[0].url

    @property
    def urls(self) -> list[str]:
        return [member.url for member in self.members]

    def wait_until_healthy(self, *members: Member) -> None:
        """Return when these members, or else all, have a leader."""
        for member in members or self.members:
            wait_until_healthy(member.url, self.tls.context if self.tls else None, member.require_running)

    def etcdctl(self, *words: str, stdin: str = "", member: Member | None = None) -> str:
        """Run etcdctl as the first user, and return its output. Raises `CommandFailed` if it fails."""
        login = [f"--user={name}:{password}" for name, password in self.users.items()][:1]
        return run(*self.etcdctl_command(member), *login, *words, stdin=stdin)

    def etcdctl_command(self, member: Member | None = None) -> list[str]:
        """Return the words that run etcdctl against one member or all, without a password."""
        endpoints = member.url if member else ",".join(self.urls)
        words = [str(programs.require(programs.ETCDCTL)), f"--endpoints={endpoints}"]
        if tls := self.tls:
            words += [f"--cacert={tls.ca_file}", f"--cert={tls.certificate_file}", f"--key={tls.key_file}"]
        return [*words, "--dial-timeout=30s", "--command-timeout=30s"]

    def leader(self) -> Member:
        """Return the running member that leads. Raises `AssertionError` if there is not exactly one."""
        leaders = [member for member in self.members if member.runs and self._leads(member)]
        assert len(leaders) == 1, f"{len(leaders)} members lead"
        return leaders[0]

    def _leads(self, member: Member) -> bool:
        if self.server is Server.ETCD:
            (endpoint,) = json.loads(self.etcdctl("endpoint", "status", "--write-out=json", member=member))
            return bool(endpoint["Status"].get("leader") == endpoint["Status"]["header"]["member_id"])
        # Every replica names itself as the leader on the etcd port.
        login = ["--oauth2-bearer", next(iter(self.users.values()))] if self.users else []
        status = run("curl", "--silent", "--fail", *login, f"{member.admin_url()}/status")
        return bool(json.loads(status)["leader"]["leaseHolds"])


@contextmanager
def running_cluster(
    folder: Path,
    server: Server | None = None,
    *,
    size: int = 1,
    tls: bool = False,
    client_certificates: bool = False,
    users: Mapping[str, str] = _NOTHING,
    flags: Sequence[str] = (),
    variables: Mapping[str, str] = _NOTHING,
) -> Iterator[Cluster]:
    """Start an empty cluster, yield it when it is healthy, and kill it.

    Args:
        folder: a new or empty folder for the data and the output.
        server: the implementation. The default is `chosen_server()`.
        size: the number of members.
        tls: serve https.
        client_certificates: with `tls`, a client may log in with a certificate whose common name is its user's name.
        users: passwords by name. If there are users, clients must log in. Each user has all rights.
        flags: further flags of etcd. See `launcher.py` for their effect on a replica.
        variables: further environment variables, such as `SLKV_REPLICA_HISTORY_BYTES`.
    """
    server = server or chosen_server()
    folder.mkdir(parents=True, exist_ok=True)
    files = Tls(folder) if tls else None
    if files:
        flags = [f"--cert-file={files.certificate_file}", f"--key-file={files.key_file}", *flags]
        if client_certificates:
            flags = [f"--trusted-ca-file={files.ca_file}", "--client-cert-auth", *flags]
    if users and server is Server.REPLICA:
        variables = {"SLKV_REPLICA_ACCESS_FILE": str(_write_access_file(folder, users)), **variables}
    ports = _free_ports(2 * size)
    peers = {f"member-{number}": f"http://127.0.0.1:{ports.pop()}" for number in range(size)}
    with ExitStack() as stack:
        members = []
        for name in peers:
            url = f"{'https' if tls else 'http'}://127.0.0.1:{ports.pop()}"
            options = [f"--data-dir={folder / name}", *_addresses(name, url, peers), *flags]
            member = Member(server, options, variables, url=url, output=folder / f"{name}.out")
            members.append(stack.enter_context(member))
        cluster = Cluster(server, members, files, users)
        cluster.wait_until_healthy()
        if users and server is Server.ETCD:
            _enable_auth(cluster)
        yield cluster


def _program(server: Server) -> Sequence[str]:
    if server is Server.REPLICA:
        return python_with_replica("tests.etcd.support.launcher")
    return str(programs.require(programs.ETCD)), "--unsafe-no-fsync", "--log-level=warn"


def _free_ports(count: int) -> set[int]:
    ports: set[int] = set()
    while len(ports) < count:
        ports.add(free_port())
    return ports


def _addresses(name: str, url: str, peers: Mapping[str, str]) -> list[str]:
    return [
        f"--name={name}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls={peers[name]}",
        f"--initial-advertise-peer-urls={peers[name]}",
        f"--initial-cluster={','.join(f'{member}={peer}' for member, peer in peers.items())}",
    ]


def _write_access_file(folder: Path, users: Mapping[str, str]) -> Path:
    rules = [{"prefix": "", "actions": ["read", "write", "admin"]}]
    hashes = {name: hashlib.sha256(password.encode()).hexdigest() for name, password in users.items()}
    entries = [{"name": name, "tokenHashes": [hashes[name]], "commonNames": [name], "rules": rules} for name in users]
    path = folder / "access.json"
    path.write_text(json.dumps({"users": entries}))
    return path


def _enable_auth(cluster: Cluster) -> None:
    etcdctl = cluster.etcdctl_command()
    for name, password in {ROOT: os.urandom(8).hex(), **cluster.users}.items():  # etcd demands the user root
        run(*etcdctl, "user", "add", f"{name}:{password}")
        run(*etcdctl, "user", "grant-role", name, "root")
    run(*etcdctl, "auth", "enable")

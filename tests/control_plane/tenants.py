"""Two API servers on one store, each with its own user, certificate, prefix and quota."""

import base64
import itertools
import json
import subprocess
import urllib.error
import urllib.request
from collections import Counter
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Final

from tests.bench.api_server import ApiServer
from tests.bench.group import Group
from tests.control_plane import programs
from tests.support.certificates import client_context, create_authority, issue, mount_secret
from tests.support.replica.access import build_user

QUOTA_BYTES: Final = {"noisy": 8 << 20, "quiet": 256 << 20}
LIMITS: Final = {"requestsPerSecond": 2000, "writeBytesPerSecond": 1 << 20, "readBytesPerSecond": 2 << 20}


class Tenant:
    """A user of the store. Its API server is not started yet.

    Args:
        name: of the user, and of its prefix.
        site: has the folder for the files.
        store: the replicas.
        authority: signs the certificates of the store and of its users.
        launcher: words before the commands of the API server and the flood.
    """

    def __init__(self, name, site, store, authority, *, launcher=()):
        self.prefix = f"/{name}"
        self._launcher = launcher
        self._floods = itertools.count()
        self._urls = [f"https://127.0.0.1:{port}" for port in store.etcd_ports]
        self._secret = secret = site.folder / f"tenant-{name}"
        certificate = issue(authority, name)
        mount_secret(secret, {**certificate.entries, "ca.crt": authority.pem})
        self._context = client_context(authority, certificate=certificate)
        etcd_options = [
            f"--etcd-servers={','.join(self._urls)}",
            f"--etcd-prefix={self.prefix}",
            f"--etcd-cafile={secret}/ca.crt",
            f"--etcd-certfile={secret}/tls.crt",
            f"--etcd-keyfile={secret}/tls.key",
            "--etcd-compaction-interval=0",  # a compaction concerns all keys
        ]
        self.api_server = ApiServer(site.folder, store, etcd_options=etcd_options, launcher=launcher)

    def call_on_folder(self, path, folder):
        """Call etcd's JSON gateway for the keys below `folder`. Return the response, or the error."""
        key, end = (base64.b64encode(f"{folder}{last}".encode()).decode() for last in "/0")
        body = {"key": key, "range_end": end}
        body = json.dumps({"create_request": body} if path == "watch" else body).encode()
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self._context)
        try:
            response = urllib.request.build_opener(*handlers).open(f"{self._urls[0]}/v3/{path}", body, timeout=60)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return json.loads(response.readline())

    @contextmanager
    def flooding(self):
        """Fill the quota, and flood the store during the block. Yield a function that counts the outcomes so far."""
        # One value of an earlier flood makes room for the namespace of this one.
        assert "error" not in self.call_on_folder("kv/deleterange", f"{self.prefix}/flood/{next(self._floods)}")
        where = f"-etcd-servers={','.join(self._urls)}", f"-etcd-credentials={self._secret}"
        flags = *self.api_server.build_load_flags(), *where, f"-etcd-prefix={self.prefix}"
        command = [*self._launcher, programs.LOAD, *flags, "flood"]

        def count_outcomes():
            print(file=flood.stdin, flush=True)
            return Counter(json.loads(flood.stdout.readline()))

        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as flood:
            try:
                assert flood.stdout.readline() == "full\n", "the flood has failed"
                yield count_outcomes
                assert flood.poll() is None, "the flood has failed"
            finally:
                flood.kill()


@dataclass(frozen=True)
class SharedStore:
    """Three replicas and their tenants."""

    group: Group
    noisy: Tenant
    quiet: Tenant


@contextmanager
def run_shared_store(site, *, copies, options=(), noisy_launcher=()):
    """Yield a `SharedStore` whose API servers are ready. `options` are further flags of the replicas."""
    authority, secret = create_authority(), site.folder / "shared-store"
    access = {
        "users": [
            build_user("admin", "admin"),
            *(build_user(name, "read", "write", prefix=f"/{name}/") for name in QUOTA_BYTES),
        ],
        "quotas": [{"prefix": f"/{name}/", "maxBytes": max_bytes} for name, max_bytes in QUOTA_BYTES.items()],
        "limits": LIMITS,
    }
    mount_secret(secret, {**issue(authority).entries, "ca.crt": authority.pem, "access.json": json.dumps(access)})
    files = {"certificate": "tls.crt", "key": "tls.key", "client-ca": "ca.crt"}
    options = [*(f"--tls-{kind}-file={secret / name}" for kind, name in files.items()), *options]
    topic, access_file = site.create_topic(copies=copies), secret / "access.json"
    group = Group(site, topic, name="shared", size=3, has_etcd_port=True, access_file=access_file, options=options)
    with ExitStack() as stack:
        stack.enter_context(group).await_ready()
        noisy = Tenant("noisy", site, group, authority, launcher=noisy_launcher)
        quiet = Tenant("quiet", site, group, authority)
        for tenant in (noisy, quiet):
            stack.enter_context(tenant.api_server).await_ready()
        yield SharedStore(group, noisy, quiet)

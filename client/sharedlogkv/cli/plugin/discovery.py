"""Finds the pods and the credentials of a store, and connects to it through `kubectl port-forward`."""

import asyncio
import base64
import contextlib
import dataclasses
import tempfile
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv.api.names import ETCD_PORT, GROUP, HTTP_PORT, PLURAL, STORE_LABEL
from sharedlogkv.cli.connection import Connection, build_token_reader
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import LOOPBACK, Kubectl, Manifest
from sharedlogkv.cli.plugin.report import is_ready, is_running, is_standby
from sharedlogkv.cli.records import Arguments, ClusterArguments, Needs
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client.backups import BackupSource
from sharedlogkv.inputs.saved import to_utf8

RESOURCE: Final = f"{PLURAL}.{GROUP}"
RETRY_SECONDS: Final = 1.0


@dataclass(frozen=True, slots=True)
class Credentials:
    """A function that returns the bearer token, and the file with the store's CAs."""

    read_token: Callable[[], str] | None = field(repr=False)
    ca_file: str | None


@dataclass(frozen=True, slots=True)
class StoreResource:
    """A SharedLogKV resource, and a kubectl for its namespace."""

    manifest: Manifest
    kubectl: Kubectl

    @property
    def name(self) -> str:
        """The name of the resource."""
        return str(self.manifest["metadata"]["name"])

    @property
    def server_name(self) -> str:
        """The Service's DNS name, for TLS verification. A certificate from `tls.secretRef` may lack `localhost`."""
        return f"{self.name}.{self.manifest['metadata']['namespace']}.svc"

    async def list_pods(self) -> list[Manifest]:
        """Return the pods of the replicas."""
        selector = f"app.kubernetes.io/component=replica,{STORE_LABEL}={self.name}"
        return list((await self.kubectl.get("pods", f"--selector={selector}"))["items"])

    async def list_bound_pods(self) -> list[Manifest]:
        """Return the pods without those that a move has started on another topic."""
        return [pod for pod in await self.list_pods() if not is_standby(pod, self.manifest)]

    async def list_running_pods(self) -> list[str]:
        """Return the names of the bound pods whose replica runs."""
        return [pod["metadata"]["name"] for pod in await self.list_bound_pods() if is_running(pod)]

    async def list_events(self) -> list[Manifest]:
        """Return the events of the resource. The uid excludes former resources of this name."""
        selector = f"involvedObject.uid={self.manifest['metadata']['uid']}"
        return list((await self.kubectl.get("events", f"--field-selector={selector}"))["items"])

    @contextlib.asynccontextmanager
    async def load_credentials(
        self, arguments: Arguments, *, needs_token: bool = True, needs_ca: bool = True
    ) -> AsyncIterator[Credentials]:
        """Yield the credentials from the options, completed from the admin Secret. The token is not written to disk."""
        given = Credentials(build_token_reader(arguments.token_file), arguments.ca_file)
        lacks_token = needs_token and given.read_token is None
        if not lacks_token and (given.ca_file or not needs_ca):
            yield given
            return
        entries = await self._read_admin_secret()
        read_token = to_utf8(entries["SLKV_TOKEN"]).strip().decode if lacks_token else given.read_token
        with tempfile.NamedTemporaryFile(prefix="slkv-", suffix=".crt", buffering=0) as file:
            file.write(entries["ca.crt"])
            yield Credentials(read_token, given.ca_file or file.name)

    async def _read_admin_secret(self) -> dict[str, bytes]:
        name = f"{self.name}-admin"
        try:
            data = (await self.kubectl.get(f"secret/{name}")).get("data", {})
        except CommandFailed as error:
            if error.status is not ExitStatus.ACCESS_DENIED:
                raise
            advice = "to use other credentials, pass --token-file and --ca-file"
            raise CommandFailed(f"{error}; {advice}", error.status) from error
        if missing := [entry for entry in ("SLKV_TOKEN", "ca.crt") if not data.get(entry)]:
            raise CommandFailed(f"the Secret {name} lacks {' and '.join(missing)}; check that the operator runs")
        return {entry: base64.b64decode(value) for entry, value in data.items()}


def warn_of_unused_credentials(arguments: Arguments, *, asks_admin_ports: bool = False) -> None:
    """Name the credentials that a command without a connection to the data port does not send."""
    files = {"--cert-file": arguments.cert_file, "--key-file": arguments.key_file}
    cause = "this command logs in with --token-file, or else with the admin Secret"
    if not asks_admin_ports:
        files |= {"--token-file": arguments.token_file, "--ca-file": arguments.ca_file}
        cause = "this command acts only through kubectl, with your rights in Kubernetes"
    for option in filter(files.get, files):
        streams.warn_unused(option, cause)


def build_kubectl(arguments: ClusterArguments) -> Kubectl:
    """Return a kubectl for the cluster and the namespace that the arguments name."""
    namespace = [f"--namespace={arguments.namespace}"] if arguments.namespace else []
    return Kubectl([*arguments.kubectl_words, *namespace], arguments.timeout_seconds)


def describe_namespace(arguments: ClusterArguments) -> str:
    """Return the words for the namespace in a message."""
    return f"the namespace {arguments.namespace}" if arguments.namespace else "the current namespace"


async def find_store(arguments: ClusterArguments) -> StoreResource:
    """Return the store that the arguments name."""
    kubectl = build_kubectl(arguments)
    try:
        manifest = await kubectl.get(f"{RESOURCE}/{arguments.store}")
    except CommandFailed as error:
        if not str(error).endswith(f'"{arguments.store}" not found'):
            raise
        where = describe_namespace(arguments)
        advice = "`kubectl get slkv --all-namespaces` lists the stores"
        raise CommandFailed(f"there is no store '{arguments.store}' in {where}; {advice}") from error
    # A long watch must stay in this namespace if the user changes the namespace of the context meanwhile.
    options = [*arguments.kubectl_words, f"--namespace={manifest['metadata']['namespace']}"]
    return StoreResource(manifest, dataclasses.replace(kubectl, options=options))


@contextlib.asynccontextmanager
async def connect(arguments: Arguments) -> AsyncIterator[Connection]:
    """Yield a connection to a ready replica, at the port that the command needs."""
    store = await find_store(arguments)
    async with connect_to_store(store, arguments) as connection:
        yield connection


@contextlib.asynccontextmanager
async def connect_to_store(store: StoreResource, arguments: Arguments) -> AsyncIterator[Connection]:
    """Like `connect`, for a store that was found before."""
    pod_port = ETCD_PORT if arguments.handler.needs is Needs.ETCD_CONNECTION else HTTP_PORT
    if pod_port == ETCD_PORT and not store.manifest["spec"].get("etcd", {}).get("enabled"):
        raise CommandFailed(f"the store {store.name} has no etcd port; set spec.etcd.enabled to true")
    pod = await _choose_pod(store)
    async with _prepare_connection(store, arguments) as build, _keep_forwarding(store, pod, pod_port) as port:
        yield build(port)


@contextlib.asynccontextmanager
async def connect_to_pod(store: StoreResource, arguments: Arguments, pod: str) -> AsyncIterator[BackupSource]:
    """Yield a source that stays with the present process of one pod, which need not be Ready."""
    async with (
        _prepare_connection(store, arguments) as build,
        store.kubectl.forward(pod, HTTP_PORT) as forward,
        BackupSource.of(build(forward.port).build_store()).pin(0) as source,
    ):
        yield source


@contextlib.asynccontextmanager
async def _prepare_connection(store: StoreResource, arguments: Arguments) -> AsyncIterator[Callable[[int], Connection]]:
    """Yield a function that returns the connection through a forwarded port."""
    spec = store.manifest["spec"]
    has_tls = spec.get("tls", {}).get("mode", "").lower() != "disabled"
    needs_token = spec.get("access", {}).get("mode", "").lower() != "open" and arguments.cert_file is None
    async with store.load_credentials(arguments, needs_token=needs_token, needs_ca=has_tls) as credentials:
        yield lambda port: Connection(
            urls=[f"{'https' if has_tls else 'http'}://{LOOPBACK}:{port}"],
            bearer_token=credentials.read_token,
            ca_file=credentials.ca_file,
            cert_file=arguments.cert_file,
            key_file=arguments.key_file,
            timeout_seconds=arguments.timeout_seconds,
            server_name=store.server_name,
        )


async def _choose_pod(store: StoreResource) -> str:
    """Return a ready pod. The leader is the first choice, because a rollout replaces it last."""
    names: list[str] = [pod["metadata"]["name"] for pod in await store.list_pods() if is_ready(pod)]
    if not names:
        state = "is suspended" if store.manifest["spec"].get("suspend") else "has no ready replica"
        message = f"the store {store.name} {state}; `kubectl slkv status {store.name}` says what to do"
        raise CommandFailed(message, ExitStatus.UNAVAILABLE)
    leader = store.manifest.get("status", {}).get("leader", {}).get("name")
    return next((name for name in names if name == leader), names[0])


@contextlib.asynccontextmanager
async def _keep_forwarding(store: StoreResource, pod: str, pod_port: int) -> AsyncIterator[int]:
    """Yield a local port that leads to `pod`, and to another pod once kubectl ends. The client retries meanwhile."""
    async with store.kubectl.forward(pod, pod_port) as first:

        async def replace_forwards() -> None:
            await first.ended
            while True:
                with contextlib.suppress(CommandFailed):
                    other = await _choose_pod(store)
                    async with store.kubectl.forward(other, pod_port, local_port=first.port) as forward:
                        await forward.ended
                await asyncio.sleep(RETRY_SECONDS)

        replacing = asyncio.create_task(replace_forwards())
        try:
            yield first.port
        finally:
            replacing.cancel()
            await asyncio.wait([replacing])

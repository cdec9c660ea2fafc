"""Run the replicas of a cluster without nodes: each pod becomes a process on this machine."""

import asyncio
import http.client
import secrets
import ssl
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from sharedlogkv.api import names
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from sharedlogkv_operator.core.children.manifests import MOUNT_ROOT
from sharedlogkv_operator.core.model.pods import SECRETS_VERSION
from tests.support.background import in_background
from tests.support.certificates import mount_secret
from tests.support.cluster.kubernetes import KINDS, MERGE, KubeApi
from tests.support.credentials import Credentials
from tests.support.environ import inherit_environ
from tools.replica_program import replica_program

Manifest = dict[str, Any]

START_TIME: Final = "2026-01-01T00:00:00Z"
EVERY_SECONDS: Final = 0.2


@dataclass(frozen=True, slots=True)
class LocalPod:
    """The process of one pod.

    Attributes:
        address: a loopback address that only this pod uses, so that all pods can have the same ports.
        process: the replica.
    """

    address: str
    process: asyncio.subprocess.Process


class LocalPods:
    """Does the work of a kubelet for all pods of one namespace: it starts and stops them, and reports their status."""

    def __init__(self, api: KubeApi, namespace: str, folder: Path, images: Mapping[str, Path]) -> None:
        """Create an object that has not started any pod. The replicas' logs and secrets are in `folder`."""
        self._api = api
        self._namespace = namespace
        self._folder = folder
        self._images = images
        self._pods: dict[str, LocalPod] = {}
        self._mounted_versions: dict[str, str] = {}

    async def run(self) -> None:
        """Start and stop processes until this task is cancelled."""
        try:
            while True:
                pods = {pod["metadata"]["name"]: pod for pod in await self._api.list("Pod", self._namespace)}
                for name in self._pods.keys() - pods.keys():
                    await self._stop(name)
                for name, pod in pods.items():
                    await self._mount_secrets(pod)
                    if name not in self._pods:
                        self._pods[name] = await self._start(pod)
                    await self._report(pod, self._pods[name])
                await asyncio.sleep(EVERY_SECONDS)
        finally:
            for name in list(self._pods):
                await self._stop(name)

    async def _start(self, pod: Manifest) -> LocalPod:
        program = replica_program()
        if sources := self._images.get(pod["spec"]["containers"][0]["image"]):
            program = ("env", f"PYTHONPATH={sources}", sys.executable, "-m", "sharedlogkv_replica")
        return await start_pod(pod, self._folder, program)

    async def _mount_secrets(self, pod: Manifest) -> None:
        """Write the pod's volumes at its start, and when the operator's annotation has changed."""
        name, version = pod["metadata"]["name"], pod["metadata"].get("annotations", {}).get(SECRETS_VERSION, "")
        if self._mounted_versions.get(name) == version:
            return
        self._mounted_versions[name] = version
        (self._folder / name).mkdir(exist_ok=True)
        for volume in pod["spec"]["volumes"]:
            files: dict[str, str] = {}
            for source in volume["projected"]["sources"] if "projected" in volume else [volume]:
                if token := source.get("serviceAccountToken"):
                    files[token["path"]] = await self._request_token(pod, token)
                else:
                    files |= await self._read_files(source["secret"])
            if files:
                mount_secret(self._folder / name / volume["name"], files)

    async def _request_token(self, pod: Manifest, source: Manifest) -> str:
        path = f"/api/v1/namespaces/{self._namespace}/serviceaccounts/{pod['spec']['serviceAccountName']}/token"
        spec = {"audiences": [source["audience"]], "expirationSeconds": source["expirationSeconds"]}
        return (await self._api.call("POST", path, body={"spec": spec}))["status"]["token"]

    async def _read_files(self, source: Manifest) -> dict[str, str]:
        secret = await self._api.get("Secret", self._namespace, source.get("secretName") or source["name"])
        entries = parse_entries(secret)
        paths = {item["key"]: item["path"] for item in source.get("items", [])}
        return {paths.get(key, key): entries[key].decode() for key in paths or entries} if entries else {}

    async def _stop(self, name: str) -> None:
        process = self._pods.pop(name).process
        if process.returncode is None:
            process.terminate()
        await process.wait()

    async def _report(self, pod: Manifest, local: LocalPod) -> None:
        """Write the pod's status if its readiness has changed. `PodScheduled` is left to the scheduler."""
        name = pod["metadata"]["name"]
        assert "nodeName" not in pod["spec"], "a kubelet runs this pod too; give the store `podTemplate=NO_NODE`"
        assert local.process.returncode is None, (self._folder / f"{name}.log").read_text()
        is_ready = await asyncio.to_thread(_is_ready, local.address)
        conditions = {found["type"]: found["status"] for found in pod["status"].get("conditions", [])}
        if conditions.get("Ready") == str(is_ready):
            return
        container = {"name": names.CONTAINER, "image": "", "imageID": "", "ready": is_ready, "restartCount": 0}
        status = {
            "phase": "Running",
            "podIP": local.address,
            "podIPs": [{"ip": local.address}],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": START_TIME}],
            "containerStatuses": [{**container, "state": {"running": {"startedAt": START_TIME}}}],
        }
        path = f"{KINDS['Pod'].format(namespace=self._namespace)}/{name}/status"
        answer, _ = await self._api.request("PATCH", path, body={"status": status}, content_type=MERGE)
        assert answer in (200, 404), "404 means that the pod was deleted meanwhile"


async def start_pod(pod: Manifest, folder: Path, program: Sequence[str], **variables: str) -> LocalPod:
    """Start the pod's replica with further variables. Its volumes are in `folder/NAME`, and its log is beside them."""
    name = pod["metadata"]["name"]
    address = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    environment = inherit_environ() | read_environment(pod, address) | variables
    environment |= {"SLKV_REPLICA_HOST": address, "SLKV_REPLICA_DRAIN_SECONDS": "0"}
    environment = {key: value.replace(MOUNT_ROOT, str(folder / name)) for key, value in environment.items()}
    command = ("setpriv", "--pdeathsig", "KILL", *program, *pod["spec"]["containers"][0].get("args", ()))
    with (folder / f"{name}.log").open("wb") as log:
        process = await asyncio.create_subprocess_exec(*command, env=environment, stdout=log, stderr=log)
    return LocalPod(address, process)


def read_environment(pod: Manifest, address: str) -> dict[str, str]:
    """Return the environment variables of the pod's first container."""
    fields = {
        "metadata.name": pod["metadata"]["name"],
        "status.podIP": address,
        "metadata.labels['topology.kubernetes.io/zone']": "",
    }
    return {
        variable["name"]: fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        if "valueFrom" in variable
        else variable.get("value", "").replace("$(POD_IP)", address)
        for variable in pod["spec"]["containers"][0]["env"]
    }


async def read_admin_credentials(api: KubeApi, namespace: str, store: str) -> Credentials:
    """Return the credentials of the store's user `admin`."""
    secret = await api.get("Secret", namespace, f"{store}-admin")
    assert secret is not None
    return Credentials.from_admin_secret(secret)


def _is_ready(address: str) -> bool:
    """Probe the replica as a kubelet does, without verifying its certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        with closing(http.client.HTTPSConnection(address, names.ADMIN_PORT, timeout=2, context=context)) as probe:
            probe.request("GET", "/readyz")
            return probe.getresponse().status == 200
    except OSError:
        return False


@asynccontextmanager
async def local_pods(
    api: KubeApi, namespace: str, folder: Path, *, images: Mapping[str, Path] | None = None
) -> AsyncIterator[LocalPods]:
    """Run the pods of the namespace as processes while the context lasts.

    `images` maps image names to folders with another version of the replica's package.
    """
    pods = LocalPods(api, namespace, folder, images or {})
    async with in_background(pods.run):
        yield pods

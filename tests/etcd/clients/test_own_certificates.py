"""The operator calls a certificate invalid exactly if a real client with the admin's Secret fails at a real replica."""

import asyncio
import contextlib
import subprocess

import pytest

from sharedlogkv.client import Store, StoreError
from tests.etcd.support import programs
from tests.etcd.support.encryption import prepare_encryption
from tests.support.certificates import mount_secret
from tests.support.operator.own_certificates import (
    ETCD,
    HOST,
    INVALID,
    build_cases,
    put_certificate,
    read_reports,
    serve_certificate,
)
from tests.support.replica.led_store import HTTP_PORT, LedStore
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.asyncio, pytest.mark.slow, pytest.mark.timeout(600)]

ETCD_PORT = 2379
SUCCESS_SECONDS = 60
FAILURE_SECONDS = 5
"""A client that rejects a certificate keeps trying until its timeout, so an expected failure gets a short one."""
RELOAD_MESSAGES = "files reloaded", "reload failed; the last good content stays in use"


def mount(world, folder):
    for name in ("server", "store-replica", "store-admin"):
        mount_secret(folder / name, {entry: value.decode() for entry, value in world.read_secret(name).items()})


def remount(world, folder, replica):
    def count_reloads():
        return sum(line["files"] == "etcd-tls" for message in RELOAD_MESSAGES for line in replica.logged(message))

    before = count_reloads()
    mount(world, folder)
    wait_until(lambda: count_reloads() > before, what="the reload", timeout_seconds=30)


async def start_relay(replica):
    """Lead a Unix socket to the etcd port. etcdctl takes the socket's name as the host, so it needs no DNS."""

    async def copy(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)

    async def relay(from_client, to_client):
        from_replica, to_replica = await asyncio.open_connection(replica.host, ETCD_PORT)
        await asyncio.gather(copy(from_client, to_replica), copy(from_replica, to_client))

    return await asyncio.start_unix_server(relay, f"{HOST}:{ETCD_PORT}")


async def list_failing_clients(replica, token, timeout_seconds):
    ca_file = "store-admin/ca.crt"

    async def run(*words):
        return (await asyncio.to_thread(subprocess.run, words, capture_output=True)).returncode == 0

    async def put():
        options = {"ca_file": ca_file, "server_name": HOST, "timeout_seconds": timeout_seconds}
        with contextlib.suppress(StoreError):
            async with Store(f"https://{replica.host}:{HTTP_PORT}", bearer_token=token, **options) as store:
                await store.put("key", b"value")
                return True
        return False

    route = "--noproxy", "*", "--connect-to", f"::{replica.host}:{HTTP_PORT}"
    timeouts = f"--dial-timeout={timeout_seconds}s", f"--command-timeout={timeout_seconds}s"
    login = f"--cacert={ca_file}", f"--user=admin:{token}", *timeouts
    results = await asyncio.gather(
        put(),
        run("curl", "--fail", *route, "--cacert", ca_file, "--oauth2-bearer", token, f"https://{HOST}/v1/kv"),
        run(programs.require(programs.ETCDCTL), f"--endpoints=unixs:{HOST}:{ETCD_PORT}", *login, "get", "key"),
    )
    return [name for name, works in zip(("slkv", "curl", "etcdctl"), results, strict=True) if not works]


async def test_the_status_agrees_with_real_clients(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    cases = build_cases()
    world = await serve_certificate(cases["RSA"].entries, **ETCD)
    mount(world, tmp_path)
    replica, internal = LedStore(f"file://{tmp_path}/log", tmp_path).replicas[0], tmp_path / "store-replica"
    replica.options = {
        **prepare_encryption(tmp_path),
        "etcd-port": ETCD_PORT,
        "access-file": internal / "access.json",
        "tls-certificate-file": tmp_path / "server/tls.crt",
        "tls-key-file": tmp_path / "server/tls.key",
        "internal-tls-certificate-file": internal / "tls.crt",
        "internal-tls-key-file": internal / "tls.key",
        "internal-tls-ca-file": internal / "ca.crt",
        "internal-tls-name": HOST,
    }
    token = world.read_secret("store-admin")["SLKV_TOKEN"].decode()
    async with await start_relay(replica), contextlib.AsyncExitStack() as stack:
        replica.start()
        stack.callback(replica.kill)
        wait_until(lambda: replica.logged("replica started"), what="the start", timeout_seconds=60)
        async with asyncio.timeout(60):
            while await list_failing_clients(replica, token, SUCCESS_SECONDS):  # until the replica leads
                pass
        for name, case in cases.items():
            put_certificate(world, case.entries)
            await world.reconcile()
            remount(world, tmp_path, replica)
            reports = read_reports(world)
            timeout_seconds = FAILURE_SECONDS if INVALID in reports else SUCCESS_SECONDS
            failing = await list_failing_clients(replica, token, timeout_seconds)
            print(name, failing, reports)
            assert bool(failing) == (INVALID in reports), name

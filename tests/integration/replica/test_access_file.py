"""The access file of a replica process."""

import json
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tests.support.certificates import mount_secret
from tests.support.credentials import Credentials
from tests.support.replica.access import ADMIN, build_user, token_of
from tests.support.replica.client import ReplicaClient
from tests.support.replica.process import Running, running
from tests.support.server_process import ENVIRONMENT
from tests.support.waiting import wait_until
from tools.replica_program import replica_program


def mount_users(folder: Path, *users: dict[str, Any]) -> None:
    mount_secret(folder, {"access.json": json.dumps({"users": [build_user("admin", "admin"), *users]})})


def connect(replica: Running, user: str) -> ReplicaClient:
    return ReplicaClient("127.0.0.1", replica.http_port, Credentials(token=token_of(user)))


def read_metric(replica: Running, series: str) -> float:
    with ReplicaClient("127.0.0.1", replica.admin_port, ADMIN) as admin:
        page = admin.request("GET", "/metrics").body.decode()
    return float(re.findall(rf"slkv_replica_{re.escape(series)} (\S+)", page)[0])


def work(replica: Running, user: str, stop: threading.Event, rounds: list[str]) -> int | None:
    """Write and read on one connection until `stop`. Return early with the status of the first error."""
    with connect(replica, user) as client:
        while not stop.is_set():
            reply = client.put(user.encode(), b"v")
            if reply.status == 204:
                reply = client.get(user.encode(), token=reply.token)
            if reply.status != 200:
                return reply.status
            rounds.append(user)
    return None


def test_a_replaced_or_broken_file_under_load_affects_only_the_revoked_token(tmp_path: Path) -> None:
    kept, revoked, added = (build_user(name, "read", "write") for name in ("kept", "revoked", "added"))
    mount_users(tmp_path, kept, revoked)
    stop, rounds = threading.Event(), list[str]()

    def await_rounds(user: str) -> None:
        goal = rounds.count(user) + 20
        wait_until(lambda: rounds.count(user) >= goal, what=f"requests of {user}", timeout_seconds=30)

    with running("--access-file", str(tmp_path / "access.json")) as replica, ThreadPoolExecutor(5) as pool:
        try:
            allowed = [pool.submit(work, replica, "kept", stop, rounds) for _ in range(3)]
            refused = pool.submit(work, replica, "revoked", stop, rounds)
            await_rounds("revoked")
            mount_users(tmp_path, kept, added)
            assert refused.result(timeout=30) == 401
            allowed.append(pool.submit(work, replica, "added", stop, rounds))

            mount_secret(tmp_path, {"access.json": '{"open": true, '})
            failures = 'file_reload_failures_total{files="access"}'
            wait_until(lambda: read_metric(replica, failures) > 0, what="a failed reload", timeout_seconds=30)
            await_rounds("kept")
            await_rounds("added")
        finally:
            stop.set()
        assert [worker.result() for worker in allowed] == [None] * 4
        assert replica.get("/v1/kv/kept")[0] == replica.get("/status", admin=True)[0] == 401
        assert read_metric(replica, 'access_refusals_total{reason="invalid-credentials"}') == 1
        replica.kill()
        output = replica.read_output()
        assert '"logger": "audit"' in output
        assert "s3cret" not in output


def test_a_replica_without_the_file_is_open_and_warns() -> None:
    with running() as replica:
        assert replica.get("/v1/kv")[0] == replica.get("/status", admin=True)[0] == 200
        assert [line["level"] for line in replica.lines if "--access-file" in str(line["message"])] == ["WARNING"]


def test_a_replica_with_a_broken_file_does_not_start(tmp_path: Path) -> None:
    mount_users(tmp_path, build_user("shop", "everything"))
    command = [*replica_program(), "--log", "memory:", "--access-file", str(tmp_path / "access.json")]
    ended = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=30, check=False)
    assert ended.returncode == 2
    assert "gives the user 'shop' the action 'everything'" in ended.stderr

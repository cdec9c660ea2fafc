"""Runs a replica from etcd's command line: `python -m tests.etcd.support.launcher --data-dir DIR ...`.

The replicas of one `--initial-cluster` share a log file beside their data folders. Flags that mean nothing to a replica
are ignored. Variables `SLKV_REPLICA_*` set the other options of the replica. As in etcd, user management is on.
"""

import argparse
import fcntl
import hashlib
import math
import os
import re
import sys
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from sharedlogkv_replica import program
from tests.etcd.support.encryption import IS_ENCRYPTED, has_preamble, prepare_encryption
from tests.etcd.support.health import wait_until_healthy
from tests.support.certificates import issue

READY_LINE: Final = "ready to serve client requests"
"""etcd's own test framework waits for this line."""

_OPTIONS: Final = {
    "name": "name",
    "advertise-client-urls": "etcd-advertise-urls",
    "cert-file": "tls-certificate-file",
    "key-file": "tls-key-file",
    "trusted-ca-file": "tls-client-ca-file",
    "quota-backend-bytes": "max-bytes",
    "max-txn-ops": "max-txn-ops",
    "watch-progress-notify-interval": "etcd-progress-seconds",
}
"""etcd's flags that have an equivalent option."""
_DEFAULTS: Final = {
    "data-dir": "default.etcd",
    "listen-client-urls": "http://127.0.0.1:2379",
    "listen-peer-urls": "http://127.0.0.1:2380",
    "initial-cluster": "",
    "max-request-bytes": "0",
}


def run(arguments: Sequence[str]) -> int:
    """Run a replica until it is stopped, and return its exit status."""
    flags = _parse_flags(arguments)
    url = flags["listen-client-urls"].split(",")[0]
    Path(flags["data-dir"]).mkdir(parents=True, exist_ok=True)
    turn = _take_turn(_find_log(flags))
    if flags["advertise-client-urls"] == url:  # etcd demands this flag, and a replica must do without it
        flags["advertise-client-urls"] = ""
    if url.startswith("https:") and not flags["cert-file"]:
        flags |= _write_self_signed_certificate(Path(flags["data-dir"]))
    threading.Thread(target=_announce, args=(url, turn, _find_log(flags)), daemon=True).start()
    variables = {"SLKV_REPLICA_ETCD_USER_MANAGEMENT": "true", **os.environ}
    keys = [f"--{name}={value}" for name, value in prepare_encryption(Path(flags["data-dir"])).items()]
    return program.run([*_client_options(url, flags), *_cluster_options(flags), *keys], variables)


def _parse_flags(arguments: Sequence[str]) -> dict[str, str]:
    parser = argparse.ArgumentParser(prog="etcd", allow_abbrev=False)
    for flag in (*_OPTIONS, *_DEFAULTS):
        parser.add_argument(f"--{flag}", dest=flag, default=_DEFAULTS.get(flag, ""))
    return vars(parser.parse_known_args(arguments)[0])


def _take_turn(log: Path) -> int | None:
    """Wait for the first replica of a new cluster. If this is the first one, return a lock to hold until it leads.

    The tests expect revision 1 in a new cluster, and each further candidate of the first election would add one.
    """
    lock = os.open(log.parent, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    if not log.exists():
        return lock
    os.close(lock)
    return None


def _write_self_signed_certificate(folder: Path) -> dict[str, str]:
    """Do as etcd does for `--auto-tls`. Return the flags that name the files."""
    certificate = issue(None)
    (folder / "tls.crt").write_text(certificate.pem)
    (folder / "tls.key").write_text(certificate.key_pem)
    return {"cert-file": f"{folder}/tls.crt", "key-file": f"{folder}/tls.key"}


def _client_options(url: str, flags: dict[str, str]) -> list[str]:
    # As in etcd, a zero means the default.
    given = [f"--{option}={flags[flag]}" for flag, option in _OPTIONS.items() if not re.fullmatch("|0s?", flags[flag])]
    ports = ["--host=127.0.0.1", "--http-port=0", "--admin-port=0", f"--etcd-port={urlsplit(url).port}"]
    if request_bytes := int(flags["max-request-bytes"]):
        given.append(f"--value-limit-bytes={math.ceil(request_bytes / 1.5)}")
    return [*given, *ports, "--drain-seconds=0"]


def _name_cluster(flags: dict[str, str]) -> str | None:
    """Return a hash of the members; None if there is only one."""
    members = sorted(flags["initial-cluster"].split(","))
    return hashlib.sha256(",".join(members).encode()).hexdigest() if len(members) > 1 else None


def _find_log(flags: dict[str, str]) -> Path:
    folder, cluster = Path(flags["data-dir"]).absolute(), _name_cluster(flags)
    return folder / "store.log" if cluster is None else folder.parent / f"{cluster[:16]}.log"


def _cluster_options(flags: dict[str, str]) -> list[str]:
    options, cluster = ["--write-mode=Leader", f"--log={_find_log(flags)}"], _name_cluster(flags)
    if cluster is None:
        return options
    secret = Path(flags["data-dir"], "peer-secret").absolute()
    secret.write_text(cluster)
    return [*options, f"--peer-port={urlsplit(flags['listen-peer-urls']).port}", f"--peer-secret-file={secret}"]


def _announce(url: str, turn: int | None, log: Path) -> None:
    wait_until_healthy(url)
    if IS_ENCRYPTED and not has_preamble(log):
        print(f"ETCD_ENCRYPTED is set, but {log} is plain", file=sys.stderr, flush=True)
        os._exit(1)
    if turn is not None:
        os.close(turn)
    os.write(sys.stdout.fileno(), f"{READY_LINE}\n".encode())


if __name__ == "__main__":
    sys.exit(run(sys.argv[1:]))

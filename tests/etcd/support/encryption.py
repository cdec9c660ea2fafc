"""With `ETCD_ENCRYPTED=1`, the replicas of these tests have an encrypted log."""

import base64
import json
import os
from pathlib import Path
from typing import Final

from sharedlogkv_replica.core.keys import PREAMBLE_PREFIX
from tests.support.log.encrypted import write_keys

IS_ENCRYPTED: Final = os.environ.get("ETCD_ENCRYPTED", "") not in ("", "0")


def prepare_encryption(folder: Path) -> dict[str, object]:
    """Write a key below a replica's folder, and return the replica's options. A plain run has none."""
    if not IS_ENCRYPTED:
        return {}
    return {"encryption-keys-dir": write_keys(folder.absolute() / "keys", "first"), "encryption-key": "first"}


def has_preamble(log: Path) -> bool:
    """Return whether a log file begins as an encrypted log does."""
    with log.open("rb") as file:
        file.readline()
        return parse_records(file.readline())[0][0].startswith(PREAMBLE_PREFIX)


def parse_records(line: bytes) -> list[list[bytes]]:
    """Return the key, the value and the header of each record in a line of a log file."""
    records = json.loads(line.partition(b" ")[2])["records"]
    return [[base64.b64decode(part or "") for part in record] for record in records]

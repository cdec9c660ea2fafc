r"""The records in which a replica hands its copy of the accounts to the leader, after a loss (`recovery.py`).

The values are parts of the copy's JSON. The keys are `\0Slkv/auth/copy/`, a hash of the JSON, `/` and a number.
So equal copies of several replicas take the room of one, and the hash shows whether all parts are there.
"""

import contextlib
import hashlib
import itertools
from collections.abc import Mapping

import msgspec

from sharedlogkv_replica.core.access.accounts import COPY_PREFIX, AccountsCopy
from sharedlogkv_replica.core.records import Entry


def encode_copy(copy: AccountsCopy, *, part_bytes: int) -> list[Entry]:
    """Return the records of a copy."""
    content = msgspec.json.encode(copy, order="deterministic")
    prefix = COPY_PREFIX + b"%d-%b" % (part_bytes, _hash(content))  # parts of different sizes must not mix
    starts = enumerate(range(0, len(content), part_bytes))
    return [Entry(b"%b/%06d" % (prefix, number), content[start : start + part_bytes]) for number, start in starts]


def decode_copies(parts: Mapping[bytes, bytes]) -> list[AccountsCopy]:
    """Return the copies that are whole and valid. `parts` has the values of the records by their keys."""
    copies = []
    for prefix, keys in itertools.groupby(sorted(parts), lambda key: key.rpartition(b"/")[0]):
        content = b"".join(parts[key] for key in keys)
        if prefix.endswith(_hash(content)):
            with contextlib.suppress(ValueError, RecursionError):  # msgspec's errors are ValueErrors
                copies.append(msgspec.json.decode(content, type=AccountsCopy))
    return copies


def _hash(content: bytes) -> bytes:
    return hashlib.sha256(content).hexdigest()[:32].encode()

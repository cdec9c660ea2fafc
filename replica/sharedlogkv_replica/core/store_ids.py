"""The id of a store, which changes with each take-over (`core/leadership/ownership.py`)."""

import hashlib

from sharedlogkv_replica.core.control_records import Ownership


def derive_store_id(previous_store_id: str, owner: str, log_id: str) -> str:
    """Return the id of a store. All releases compute it like this."""
    return hashlib.sha256(f"{previous_store_id}\n{owner}\n{log_id}".encode()).hexdigest()[:16]


def is_take_over(record: Ownership) -> bool:
    """Return whether the log had an owner before `record`. Earlier releases leave `previous_store_id` empty."""
    return record.store_id != derive_store_id("", record.owner, record.log_id)

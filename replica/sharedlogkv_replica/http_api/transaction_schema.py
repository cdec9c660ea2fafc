"""The members and types of the body of `POST /v1/txn`. `transactions.py` checks how they may be combined."""

from typing import Annotated

import msgspec
from msgspec import UNSET, UnsetType

from sharedlogkv_replica.core.lease.leases import MAX_TTL_SECONDS, MIN_TTL_SECONDS


class ConditionJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel", gc=False):
    """One member of `if`. Bytes are given either as text, or in base64."""

    key: str | UnsetType = UNSET
    key_base64: bytes | UnsetType = UNSET
    version: Annotated[int, msgspec.Meta(ge=0, lt=10**18)] | UnsetType = UNSET
    exists: bool | UnsetType = UNSET
    value: str | UnsetType = UNSET
    value_base64: bytes | UnsetType = UNSET
    lease: str | UnsetType = UNSET


class OperationJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel", gc=False):
    """One member of `then` or `else`."""

    put: str | UnsetType = UNSET
    put_base64: bytes | UnsetType = UNSET
    delete: str | UnsetType = UNSET
    delete_base64: bytes | UnsetType = UNSET
    get: str | UnsetType = UNSET
    get_base64: bytes | UnsetType = UNSET
    value: str | UnsetType = UNSET
    value_base64: bytes | UnsetType = UNSET
    lease: str | UnsetType = UNSET
    ttl: Annotated[int, msgspec.Meta(ge=MIN_TTL_SECONDS, le=MAX_TTL_SECONDS)] | UnsetType = UNSET
    prefix: bool = False


class TransactionJson(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """The whole body."""

    conditions: tuple[ConditionJson, ...] = msgspec.field(default=(), name="if")
    then: tuple[OperationJson, ...] = ()
    otherwise: tuple[OperationJson, ...] | UnsetType = msgspec.field(default=UNSET, name="else")

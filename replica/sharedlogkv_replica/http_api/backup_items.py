"""The content of a store as JSON, with all that a restore needs. Backups contain these documents, so they are fixed."""

from datetime import UTC, datetime, timedelta
from typing import Annotated, Final, TypeAlias

import msgspec
from msgspec import UNSET, UnsetType

from sharedlogkv_replica.core.access.accounts import PasswordHash, Role, RolePermission, User
from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.records import NO_LEASE, TIME_LIMIT_MS, LeaseId
from sharedlogkv_replica.core.revisions import FOREIGN_REV, join_rev
from sharedlogkv_replica.core.writes.branches import Item
from sharedlogkv_replica.core.writes.restores import SavedLease
from sharedlogkv_replica.http_api.items import JsonObject
from sharedlogkv_replica.http_api.lease_options import parse_lease_id
from sharedlogkv_replica.http_server.problems import RequestRefused

_Number: TypeAlias = Annotated[int, msgspec.Meta(ge=1, lt=10**18)]
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)


def describe_lease(lease_id: LeaseId, lease: Lease) -> JsonObject:
    """Return a lease as it was granted."""
    return {"id": lease_id, "ttl": lease.ttl_seconds, "user": lease.user, "endsWhenEmpty": lease.ends_when_empty}


class ItemJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel", gc=False):
    """A result of `describe_whole_item`, perhaps with the time and the user of the key's last change."""

    version: Annotated[int, msgspec.Meta(ge=0, lt=10**18)]
    key: str | UnsetType = UNSET
    key_base64: bytes | UnsetType = UNSET
    value: str | UnsetType = UNSET
    value_base64: bytes | UnsetType = UNSET
    lease: str | UnsetType = UNSET
    created: _Number | UnsetType = UNSET
    writes: _Number = 1
    time: Annotated[datetime, msgspec.Meta(tz=True)] | UnsetType = UNSET
    user: str = ""

    def parse(self) -> Item:
        """Return key, header `slkv-rev` and value. Raises `RequestRefused` if the members do not fit together."""
        lease_id = NO_LEASE if self.lease is UNSET else parse_lease_id(self.lease.encode())
        created = self.version if self.created is UNSET else self.created
        if created > self.version:
            raise RequestRefused("bad-request", 'an item has a "created" above its "version"')
        rev = join_rev(self.version, created, self.writes, lease_id) if self.version else FOREIGN_REV
        return _choose(self.key, self.key_base64, "key"), rev, _choose(self.value, self.value_base64, "value")


def parse_origins(items: tuple[ItemJson, ...]) -> tuple[tuple[str, int], ...]:
    """Return the user of each item, and its time in ms or 0. Raises `RequestRefused` if a time is out of range."""
    origins: list[tuple[str, int]] = []
    time: datetime | UnsetType = UNSET
    time_ms = 0
    for item in items:
        if item.time != time:  # neighbours are often written together
            time = item.time
            time_ms = 0 if time is UNSET else (time - _EPOCH) // _MILLISECOND
            if not 0 <= time_ms < TIME_LIMIT_MS:
                raise RequestRefused("bad-request", 'an item has a "time" before 1970 or after 9999')
        origins.append((item.user, time_ms))
    return tuple(origins)


class LeaseJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel", gc=False):
    """A result of `describe_lease`."""

    id: str
    ttl: Annotated[int, msgspec.Meta(ge=1, le=10**10)]  # etcd's API grants longer ones than the HTTP API
    user: str
    ends_when_empty: bool

    def parse(self) -> SavedLease:
        """Return the lease. Raises `RequestRefused` if its id is not valid."""
        return SavedLease(parse_lease_id(self.id.encode()), self.ttl, self.user, self.ends_when_empty)


class RoleJson(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """A role. Its permissions have the form of the log."""

    name: str
    permissions: tuple[RolePermission, ...]

    def parse(self) -> Role:
        """Return the role."""
        return Role(self.permissions)


class UserJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel", omit_defaults=True, gc=False):
    """A user. The members have the form of the log."""

    name: str
    roles: tuple[str, ...]
    password: PasswordHash | None = None
    no_password: bool = False

    def parse(self) -> User:
        """Return the user."""
        return User(self.roles, self.password, self.no_password)


def _choose(text: str | UnsetType, decoded: bytes | UnsetType, name: str) -> bytes:
    if text is not UNSET and decoded is UNSET:
        return text.encode()
    if text is UNSET and decoded is not UNSET:
        return decoded
    raise RequestRefused("bad-request", f'an item needs either "{name}" or "{name}Base64"')

"""The steps below `/v1/restores/{id}`, which `slkv restore` sends. `core/writes/restore_planner.py` has the rules."""

import functools
import re
from collections.abc import Callable
from typing import Annotated, Final, TypeAlias

import msgspec
import orjson

from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, Revision
from sharedlogkv_replica.core.writes.account_changes import LoadAccounts
from sharedlogkv_replica.core.writes.restores import BeginRestore, FinishRestore, LoadBackup, RestoreStep
from sharedlogkv_replica.http_api.backup_items import ItemJson, LeaseJson, RoleJson, UserJson, parse_origins
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject
from sharedlogkv_replica.http_api.writes import WriteEndpoints
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, refuse_fields
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.backups import Backups, build_begin_step
from sharedlogkv_replica.service.service import Service

PATH: Final = b"/v1/restores/"

_RUN: Final = re.compile(rb"[0-9a-f]{16}")
_Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0, lt=10**18)]
_Id: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f.]{0,32}\Z")]


def find_body_limit_bytes(value_limit_bytes: int) -> int:
    """Return the size limit of a step. It fits the JSON of a key with the largest value of etcd's API, in base64."""
    return 2 * value_limit_bytes + 8 * KEY_LIMIT_BYTES


class AccountsJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    """The facts about the users of a backup that `begin` checks."""

    auth_enabled: bool
    has_root: bool


class BeginJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    """The body of `begin`."""

    backup_revision: Annotated[int, msgspec.Meta(ge=0, lt=10**17)]  # far above each raise, and with room for skips
    checksum: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]{1,64}\Z")]
    cancel: bool = False
    backup_store: _Id = ""
    backup_id: _Id = ""
    accounts: AccountsJson | None = None

    def parse(self, run: str, backups: Backups) -> RestoreStep:
        """Return the step. Raises the errors of `Backups.require_accounts_restorable`."""
        if self.accounts is not None:
            backups.require_accounts_restorable(enables=self.accounts.auth_enabled, has_root=self.accounts.has_root)
        origin = {"backup_store": self.backup_store, "backup_id": self.backup_id}
        return build_begin_step(run, Revision(self.backup_revision), self.checksum, cancels=self.cancel, **origin)


class LoadJson(msgspec.Struct, forbid_unknown_fields=True):
    """The body of `load`."""

    revision: _Count
    leases: tuple[LeaseJson, ...] = ()
    items: tuple[ItemJson, ...] = ()
    roles: tuple[RoleJson, ...] = ()
    users: tuple[UserJson, ...] = ()

    def parse(self, run: str, _backups: Backups) -> RestoreStep:
        """Return the step. Raises `RequestRefused` if an item or a lease is not valid."""
        leases, items = tuple(map(LeaseJson.parse, self.leases)), tuple(map(ItemJson.parse, self.items))
        roles, users = (
            {each.name: each.parse() for each in self.roles},
            {each.name: each.parse() for each in self.users},
        )
        accounts = LoadAccounts(roles, users) if roles or users else None
        return LoadBackup(run, self.revision, leases, items, accounts, parse_origins(self.items))


class FinishJson(msgspec.Struct, forbid_unknown_fields=True, rename="camel"):
    """The body of `finish`."""

    revision: _Count
    keys: _Count
    auth_enabled: bool = False
    decrypted: bool = False

    def parse(self, run: str, backups: Backups) -> RestoreStep:
        """Return the step. Raises the errors of `Backups.build_enable`."""
        enable = backups.build_enable() if self.auth_enabled else None
        return FinishRestore(run, self.revision, self.keys, enable, self.decrypted)


_Body: TypeAlias = type[BeginJson | LoadJson | FinishJson]


class RestoreEndpoints:
    """The routes of the three steps.

    Attributes:
        route_begin, route_load, route_finish: see `Endpoint.route`.
    """

    def __init__(self, service: Service, writes: WriteEndpoints) -> None:
        self._service = service
        self._writes = writes
        self.route_begin = functools.partial(self._route, BeginJson)
        self.route_load = functools.partial(self._route, LoadJson)
        self.route_finish = functools.partial(self._route, FinishJson)

    def _route(self, body: _Body, request: Request, query: bytes, run: bytes) -> Callable[[], Answer]:
        parse_query(query, NO_PARAMETERS)
        refuse_fields(request, (b"if-match", b"if-none-match", b"if-unmodified-since"), "a restore has no version")
        if not _RUN.fullmatch(run):
            raise RequestRefused("bad-request", "the id of a restore must be 16 hexadecimal digits in lower case")
        self._service.backups.require_restorable(request)
        return functools.partial(self._send, body, request, run.decode())

    def _send(self, body: _Body, request: Request, run: str) -> Answer:
        try:
            document: BeginJson | LoadJson | FinishJson = msgspec.json.decode(request.body, type=body)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise RequestRefused("bad-request", f"the body is not a step of a restore: {str(error)[:200]}") from None
        backups = self._service.backups
        step = document.parse(run, backups)
        return PendingResponse(backups.send(request, step), functools.partial(self._finish, step), abandonable=False)

    def _finish(self, step: RestoreStep, request: Request, pending: PendingResponse) -> Response:
        result = self._service.writes.take_result(request, pending.future, began_at=pending.began_at)
        headers = NO_STORE + JSON_TYPE + self._writes.result_headers(request, result)
        document: JsonObject = {"done": result.succeeded, "revision": result.revision}
        if isinstance(step, BeginRestore):
            document["userManagement"] = self._service.users.is_managed
        elif isinstance(step, LoadBackup) and step.accounts is not None:
            roles, users, withheld = self._service.backups.find_conflicts(step.accounts)
            document["kept"] = {"roles": roles, "users": users}
            document["withheld"] = withheld
        return Response(200, headers, orjson.dumps(document))

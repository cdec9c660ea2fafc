"""The reads below `/v1/backup`. `slkv backup` makes its file from them. docs/backup.md explains them."""

import functools
import logging
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Final

import msgspec
import orjson

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.access.accounts import AccountsCopy
from sharedlogkv_replica.http_api import leases, listing, read_options
from sharedlogkv_replica.http_api.backup_items import RoleJson, UserJson, describe_lease
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject, describe_backup_page
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, refuse_fields
from sharedlogkv_replica.http_server.urls import parse_choice, parse_number, parse_query
from sharedlogkv_replica.service.pages import KeyPageQuery, LeasePageQuery
from sharedlogkv_replica.service.past import check_history
from sharedlogkv_replica.service.service import Service

logger = logging.getLogger(__name__)

_ENCRYPTED_FORMAT: Final = 3


class BackupEndpoints:
    """Each `route_...` method is an `Endpoint.route`."""

    def __init__(self, service: Service, pipeline: ReadPipeline) -> None:
        self._service = service
        self._pipeline = pipeline

    def route_summary(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/backup`."""
        parameters = _parse_parameters(request, query, frozenset({"accounts", "format"}))
        newest_format = parse_number(parameters, "format", minimum=1, maximum=1000) or 1
        if self._service.backups.is_encrypted and newest_format < _ENCRYPTED_FORMAT:
            raise RequestRefused(
                "bad-request",
                "the store is encrypted, and this client would save it as plain data; use a later slkv or spec.image, "
                f"or ask with format={_ENCRYPTED_FORMAT}",
            )
        render = functools.partial(
            self._render_summary, request, parse_choice(parameters, "accounts", ("all", "count"))
        )
        return self._pipeline.admit(request, parameters, functools.partial(self._pipeline.defer, request, render))

    def route_keys(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/backup/keys`."""
        parameters = _parse_parameters(request, query, leases.PAGE_PARAMETERS | {"revision"})
        page = listing.parse_key_page_query(parameters)
        return self._pipeline.admit(
            request, parameters, functools.partial(self._defer_keys, request, page), page.revision
        )

    def route_leases(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/backup/leases`."""
        parameters = _parse_parameters(request, query, leases.PAGE_PARAMETERS)
        render = functools.partial(self._render_leases, request, leases.parse_lease_page_query(parameters))
        return self._pipeline.admit(request, parameters, functools.partial(self._pipeline.defer, request, render))

    def _render_summary(self, request: Request, wanted_accounts: str | None) -> Response:
        keys = self._service.backups.count_keys(request, keeps_revision=wanted_accounts == "all")
        identity, restore, problem, map_state = self._service.backups.describe_source()
        store: JsonObject = {"id": identity.store_id, "name": identity.owner}
        if identity.previous_store_id:
            store["takenOverFrom"] = identity.previous_store_id
        if restore is not None and restore.backup_revision:
            origin = {"store": restore.backup_store, "id": restore.backup_id, "revision": restore.backup_revision}
            store["restoredFrom"] = origin
        document: JsonObject = {"revision": self._service.state.revision, "keys": keys, "store": store}
        document["position"] = self._service.backups.position
        if self._service.backups.is_encrypted:
            document["encrypted"] = True
        if (accounts := self._service.backups.get_accounts()) is not None:
            document["accounts"] = self._describe_accounts(request, accounts, wanted_accounts)
        now = datetime.fromtimestamp(clock.unix_seconds(), UTC)
        return self._render(document | {"time": now, "problem": problem, "map": msgspec.to_builtins(map_state)})

    def _describe_accounts(self, request: Request, accounts: AccountsCopy, wanted: str | None) -> JsonObject:
        """Return the accounts in one piece, so that they belong to the summary's revision. Their size is limited."""
        if wanted is None:
            logger.warning("a backup lacks the store's users and roles; take it with slkv of the store's release")
        counts = {"userCount": len(accounts.users), "roleCount": len(accounts.roles)}
        document: JsonObject = {**counts, "authEnabled": accounts.state.enabled}
        if wanted == "all" and self._service.backups.may_save_accounts(request):
            roles = [RoleJson(name, role.permissions) for name, role in accounts.roles.items()]
            users = [
                UserJson(name, each.roles, each.password, each.no_password) for name, each in accounts.users.items()
            ]
            for kind, entries in (("roles", roles), ("users", users)):
                document[kind] = orjson.Fragment(msgspec.json.encode(entries))
        return document

    def _defer_keys(self, request: Request, query: KeyPageQuery) -> Answer:
        return self._pipeline.defer(request, functools.partial(self._render_keys, request, query))

    def _render_keys(self, request: Request, query: KeyPageQuery) -> Answer:
        check_history(self._service.past.replica, query.revision, accepts_doubt=read_options.accepts_doubt(request))
        page = self._service.backups.list_kept_keys(request, query) or self._service.reads.list_keys(request, query)
        if isinstance(page, KeyPageQuery):
            return self._defer_keys(request, page)
        document: JsonObject = {"revision": page.revision, **describe_backup_page(page.items)}
        if page.last is not None:
            document["cursor"] = listing.encode_cursor(page.revision, page.last)
        return self._render(document)

    def _render_leases(self, request: Request, query: LeasePageQuery) -> Response:
        page = self._service.backups.list_leases(request, query)
        document: JsonObject = {"leases": [describe_lease(*each) for each in page]}
        if len(page) == query.limit:
            document["cursor"] = page[-1][0]
        return self._render(document)

    def _render(self, document: JsonObject) -> Response:
        document["replica"] = self._service.backups.replica_name
        return Response(200, NO_STORE + JSON_TYPE + state_headers(self._service.state), orjson.dumps(document))


def _parse_parameters(request: Request, query: bytes, names: frozenset[str]) -> Mapping[str, bytes]:
    refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
    return parse_query(query, read_options.PARAMETERS | names)

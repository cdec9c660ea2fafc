"""`GET /v1/keys`: browse, count and search keys without their values. `service/key_tree.py` has the rules.

A cursor has the form of a list's cursor. It contains the first key of the next page, and its revision is always 0.
"""

import functools
from collections.abc import Callable, Mapping
from typing import Final

import orjson

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import lease_of, revision_of
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.http_api import listing, read_options
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject, add_bytes, describe_key
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.values import FRESHNESS
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, refuse_fields
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.service.key_tree import KeySummary, PrefixSummary, TreeQuery
from sharedlogkv_replica.service.service import Service

_PARAMETERS: Final = read_options.PARAMETERS | {"prefix", "delimiter", "contains", "limit", "cursor"}
_NO_REVISION: Final = Revision(0)


class KeyTreeEndpoint:
    """Serves `/v1/keys`."""

    def __init__(self, service: Service, pipeline: ReadPipeline) -> None:
        self._state = service.state
        self._reads = service.reads
        self._pipeline = pipeline

    def route(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """See `Endpoint.route`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
        parameters = parse_query(query, _PARAMETERS)
        render = functools.partial(self._render, request, _parse_tree_query(parameters))
        return self._pipeline.admit(request, parameters, functools.partial(self._pipeline.defer, request, render))

    def _render(self, request: Request, query: TreeQuery, revision: Revision | None = None) -> Answer:
        """Make a step of a page. The page has the `revision` of its first step, so no item is older."""
        revision = self._state.revision if revision is None else revision
        page = self._reads.list_tree(request, query)
        if isinstance(page, TreeQuery):
            return self._pipeline.defer(request, functools.partial(self._render, request, page, revision))
        items = [_describe(item) for item in page.items]
        document: JsonObject = {"revision": revision, "count": page.key_count, "items": items}
        if page.next_key is not None:
            document["cursor"] = listing.encode_cursor(_NO_REVISION, page.next_key)
        readable = listing.filter_header(request.require_caller(), (query.prefix, prefix_end(query.prefix)))
        return Response(200, FRESHNESS + JSON_TYPE + state_headers(self._state) + readable, orjson.dumps(document))


def _parse_tree_query(parameters: Mapping[str, bytes]) -> TreeQuery:
    """Return the query of a page. Raises `RequestRefused` if a parameter is not valid."""
    for name in ("delimiter", "contains"):
        if parameters.get(name) == b"":
            raise RequestRefused("bad-request", f"{name} is empty; give it a value, or leave it out")
    if "delimiter" in parameters and "contains" in parameters:
        raise RequestRefused("bad-request", "a search has no levels; give either delimiter or contains")
    start = prefix = parameters.get("prefix", b"")
    if "cursor" in parameters:
        revision, start = listing.decode_cursor(parameters["cursor"])
        if revision != _NO_REVISION or not start.startswith(prefix):
            detail = "the cursor belongs to another listing: repeat all other parameters with it"
            raise RequestRefused("bad-request", detail)
    limit = listing.parse_limit(parameters)
    return TreeQuery(prefix, start, limit, parameters.get("delimiter", b""), parameters.get("contains", b""))


def _describe(item: KeySummary | PrefixSummary) -> JsonObject:
    if isinstance(item, PrefixSummary):
        document: JsonObject = {}
        add_bytes(document, "prefix", item.prefix)
        return document | {"count": item.key_count}
    document = describe_key(item.key) | {"version": revision_of(item.rev), "sizeBytes": item.size_bytes}
    if lease_id := lease_of(item.rev):
        document["lease"] = lease_id
    return document

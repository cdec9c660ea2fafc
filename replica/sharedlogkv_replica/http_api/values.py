"""The response to a `GET` of one key: its value as bytes or as JSON, 304, or 404."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import orjson

from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import lease_of, revision_of
from sharedlogkv_replica.core.storage.store import WithOrigin
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_api.preconditions import parse_version
from sharedlogkv_replica.http_api.state_headers import etag_header, lease_header, origin_headers
from sharedlogkv_replica.http_server.messages import Request, Response
from sharedlogkv_replica.http_server.problems import problem
from sharedlogkv_replica.http_server.urls import parse_choice

# Clients may store a response, but must revalidate it by its ETag before they use it again. Shared caches
# must not store it, because it depends on the caller.
FRESHNESS: Final = b"Cache-Control: private, no-cache\r\nVary: Accept, Authorization, Origin\r\n"
VALUE_TYPE: Final = b"Content-Type: application/octet-stream\r\n"

MISSING_VERSION: Final = Revision(0)
"""Entity tag of a key that does not exist. With it, a long poll waits until the key is created."""

FIRST_WEAK_VERSION: Final = 9 * 10**17
"""The numbers in weak entity tags begin here, and no revision gets this high. So a client that drops the `W/` still has
no version that a later write could take."""

_BYTES_TYPES: Final = frozenset({b"*/*", b"application/*", b"application/octet-stream"})


@dataclass(frozen=True, slots=True)
class Formats:
    """The formats in which a client accepts a value. With `metadata`, it also wants the time and the user."""

    json: bool = False
    raw: bool = True
    metadata: bool = False


def accepted_types(request: Request) -> set[bytes]:
    """Return the media types in `Accept`, without those that `q=0` excludes (RFC 9110 section 12.5.1)."""
    types = set()
    for member in request.headers.get(b"accept", b"").lower().split(b","):
        name, *parameters = (part.strip() for part in member.split(b";"))
        if not any(parameter.rstrip(b"0") in (b"q=", b"q=0.") for parameter in parameters):
            types.add(name)
    return types


def parse_formats(request: Request, parameters: Mapping[str, bytes]) -> Formats:
    """Return the formats that the parameters or `Accept` ask for. Raises `RequestRefused` for an invalid parameter."""
    metadata = parse_choice(parameters, "metadata", ("true", "false")) == "true"
    if parse_choice(parameters, "format", ("json",)):
        return Formats(json=True, raw=False, metadata=metadata)
    types = accepted_types(request)
    is_json = b"application/json" in types
    return Formats(json=is_json, raw=not is_json or bool(types & _BYTES_TYPES), metadata=metadata)


def weak_version(value: bytes) -> Revision:
    """Return the number in the weak entity tag of a foreign record: a hash of its value, with 18 digits."""
    return Revision(FIRST_WEAK_VERSION + int.from_bytes(hashlib.blake2b(value, digest_size=7).digest(), "big"))


def is_known_version(request: Request, found: WithOrigin | None) -> bool:
    """Return whether `If-None-Match` names the version of a key, or the weak tag of its value."""
    if found is None:
        return MISSING_VERSION in _known_versions(request)
    if _names_version(request, revision_of(found[0])):
        return True
    weak_versions = [version for version in _known_versions(request) if version >= FIRST_WEAK_VERSION]
    return bool(weak_versions) and weak_version(found[1]) in weak_versions


def newest_known_version(request: Request) -> Revision:
    """Return the highest version in `If-None-Match`. Weak tags are left out, because they are not revisions."""
    versions = [parse_version(tag) for tag in _known_tags(request)]
    return max([each for each in versions if each is not None and each < FIRST_WEAK_VERSION], default=MISSING_VERSION)


def _names_version(request: Request, version: Revision) -> bool:
    """Return whether `If-None-Match` matches `version` by the weak comparison (RFC 9110 section 13.1.2)."""
    return b"*" in _known_tags(request) or version in _known_versions(request)


def _known_versions(request: Request) -> list[Revision]:
    versions = [parse_version(tag.removeprefix(b"W/")) for tag in _known_tags(request)]
    return [version for version in versions if version is not None]


def _known_tags(request: Request) -> list[bytes]:
    """Return the entity tags in `If-None-Match`. Unlike a write, a read ignores tags that are not ours."""
    return [tag.strip() for tag in request.headers.get(b"if-none-match", b"").split(b",")]


def render_value(request: Request, found: WithOrigin, formats: Formats, *, is_foreign: bool, state: bytes) -> Response:
    """Return the response for a key that exists. `state` has the token and the lag."""
    rev, value, origin = found
    version = weak_version(value) if is_foreign else revision_of(rev)
    headers = state + etag_header(version, is_weak=is_foreign) + lease_header(lease_of(rev))
    if formats.metadata:
        headers += origin_headers(origin)
    if request.headers and _names_version(request, version):
        return Response(304, FRESHNESS + headers)
    if formats.json:
        document = value if formats.raw else to_utf8(value)  # a client that accepts bytes gets them unchanged
        try:
            orjson.loads(document)
        except orjson.JSONDecodeError as error:
            if not formats.raw:
                return problem("not-json", f"the value can't be served as JSON: {error}; read it as bytes")
        else:
            return Response(200, FRESHNESS + JSON_TYPE + headers, document)
    return Response(200, FRESHNESS + VALUE_TYPE + headers, value)


def render_missing(*, is_unchanged: bool, state: bytes) -> Response:
    """Return the response for a key that does not exist. It is 304 if a long poll has waited for the key in vain."""
    if is_unchanged:
        return Response(304, FRESHNESS + state + etag_header(MISSING_VERSION))
    return problem("key-not-found", "no such key at the revision that was read", headers=etag_header(MISSING_VERSION))

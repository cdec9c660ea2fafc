"""Pages of a key listing: parse the query, and render one page. No IO, no waiting.

A cursor contains the revision of the first page, and the last key of its own page. So all pages show the same revision,
and every replica accepts the cursor as long as its history reaches back to this revision.
"""

import base64
import binascii
import hashlib
from collections.abc import Mapping
from typing import Final

import orjson

from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges, key_end
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, Revision
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.http_api.items import JsonObject, describe_page_items
from sharedlogkv_replica.http_api.read_options import parse_revision
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_number
from sharedlogkv_replica.service.pages import KeyPage, KeyPageQuery

RANGE_PARAMETERS: Final[frozenset[str]] = frozenset({"prefix", "start", "end"})
PARAMETERS: Final = RANGE_PARAMETERS | {"limit", "cursor", "revision"}
DEFAULT_LIMIT: Final = 100
MAX_LIMIT: Final = 1000


def parse_range(parameters: Mapping[str, bytes]) -> KeyRange:
    """Return the keys that satisfy all of `prefix`, `start` and `end`."""
    prefix = parameters.get("prefix", b"")
    ends = [end for end in (parameters.get("end"), prefix_end(prefix)) if end is not None]
    return max(prefix, parameters.get("start", b"")), min(ends, default=None)


def parse_key_page_query(parameters: Mapping[str, bytes]) -> KeyPageQuery:
    """Return the keys that satisfy all of `prefix`, `start`, `end` and `cursor`.

    Raises:
        RequestRefused: the limit, the revision or the cursor is not valid.
    """
    start, end = parse_range(parameters)
    limit, revision = parse_limit(parameters), parse_revision(parameters)
    if "cursor" not in parameters:
        return KeyPageQuery(start, end, limit, revision)
    first_revision, last = decode_cursor(parameters["cursor"])
    if last < start or revision not in (None, first_revision):
        raise RequestRefused(
            "bad-request", "the cursor belongs to another listing: repeat all other parameters with it"
        )
    return KeyPageQuery(key_end(last), end, limit, first_revision)


def parse_limit(parameters: Mapping[str, bytes]) -> int:
    """Return the maximum number of items on a page. Raises `RequestRefused` if `limit` is not valid."""
    return parse_number(parameters, "limit", minimum=1, maximum=MAX_LIMIT) or DEFAULT_LIMIT


def encode_cursor(revision: Revision, last: bytes) -> str:
    """Return the cursor of a page that shows `revision` and ends with the key `last`."""
    return f"{revision}.{base64.urlsafe_b64encode(last).rstrip(b'=').decode('ascii')}"


def decode_cursor(cursor: bytes) -> tuple[Revision, bytes]:
    """Return the revision and the last key of the page that had this cursor.

    Raises:
        RequestRefused: the cursor does not come from a listing.
    """
    number, _, text = cursor.partition(b".")
    revision = Revision(int(number) if number.isdigit() and len(number) <= 18 else 0)
    try:
        last = base64.b64decode(text + b"=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except binascii.Error:
        last = b""
    if not 0 < len(last) <= KEY_LIMIT_BYTES or encode_cursor(revision, last).encode() != cursor:
        raise RequestRefused("bad-request", "the cursor is not one that a listing gave; pass it on unchanged")
    return revision, last


def filter_header(caller: Caller, key_range: KeyRange) -> bytes:
    """Return a hash of the readable parts of a range as a header line; nothing if `caller` may read the whole range.

    Rules change, and replicas load them at different times. Clients compare the hash to detect this.
    """
    ranges = allowed_ranges(caller, Action.READ, *key_range)
    if ranges == [key_range]:
        return b""
    return b"SLKV-Filter: %b\r\n" % hashlib.sha256(repr(ranges).encode()).hexdigest()[:16].encode()


def render_page(page: KeyPage) -> bytes:
    """Return a page as JSON: `revision`, `items`, and `cursor` if there may be more."""
    document: JsonObject = {"revision": page.revision, "items": describe_page_items(page.items)}
    if page.last is not None:
        document["cursor"] = encode_cursor(page.revision, page.last)
    return orjson.dumps(document)

"""Pages of a key listing: parse the query, and render one page. No IO, no waiting.

A cursor contains only the last key of its page. So it never expires, and every replica accepts it. The pages are no
snapshot: each one shows the map at the time of its request. A key that exists during the whole listing appears exactly
once.
"""

import base64
import binascii
import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

import orjson

from sharedlogkv_replica.core.authorization import Action, Caller, allowed_ranges, key_end
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.core.revisions import FOREIGN_REV
from sharedlogkv_replica.core.store import Store, prefix_end
from sharedlogkv_replica.http_api.items import JsonObject, describe_item
from sharedlogkv_replica.http_api.problems import RequestRefused
from sharedlogkv_replica.http_api.urls import parse_number

PARAMETERS: Final = frozenset({"prefix", "start", "end", "limit", "cursor"})
DEFAULT_LIMIT: Final = 100
MAX_LIMIT: Final = 1000
PAGE_BYTES: Final = 1 << 20  # limit for keys and values; a page has at least one item, whatever its size


@dataclass(frozen=True, slots=True)
class Span:
    """Range of keys that one page lists.

    Attributes:
        start: lower bound, inclusive.
        end: upper bound, exclusive; None if there is none.
        limit: maximum number of items.
    """

    start: bytes
    end: bytes | None
    limit: int


def parse_span(parameters: Mapping[str, bytes]) -> Span:
    """Return the keys that satisfy all of `prefix`, `start`, `end` and `cursor`.

    Raises:
        RequestRefused: the limit or the cursor is not valid.
    """
    limit = parse_limit(parameters)
    prefix = parameters.get("prefix", b"")
    start = max(prefix, parameters.get("start", b""))
    ends = [end for end in (parameters.get("end"), prefix_end(prefix)) if end is not None]
    cursor = parameters.get("cursor")
    if cursor is not None:
        last = decode_cursor(cursor)
        if last < start:
            raise RequestRefused(
                "bad-request", "the cursor belongs to another listing: repeat all other parameters with it"
            )
        start = key_end(last)
    return Span(start, min(ends, default=None), limit)


def parse_limit(parameters: Mapping[str, bytes]) -> int:
    """Return the maximum number of items on a page. Raises `RequestRefused` if `limit` is not valid."""
    return parse_number(parameters, "limit", minimum=1, maximum=MAX_LIMIT) or DEFAULT_LIMIT


def encode_cursor(last: bytes) -> str:
    """Return the cursor of a page that ends with the key `last`."""
    return base64.urlsafe_b64encode(last).rstrip(b"=").decode("ascii")


def decode_cursor(cursor: bytes) -> bytes:
    """Return the last key of the page that had this cursor.

    Raises:
        RequestRefused: the cursor does not come from a listing.
    """
    try:
        last = base64.b64decode(cursor + b"=" * (-len(cursor) % 4), altchars=b"-_", validate=True)
    except binascii.Error:
        last = b""
    if not 0 < len(last) <= KEY_LIMIT_BYTES or encode_cursor(last).encode() != cursor:
        raise RequestRefused("bad-request", "the cursor is not one that a listing gave; pass it on unchanged")
    return last


def render_page(store: Store, span: Span, caller: Caller) -> bytes:
    """Return one page as JSON: `items`, and `cursor` if there may be more.

    Keys that `caller` may not read are not scanned, so they affect neither the items nor the cursor.
    """
    scans = (store.scan(start, end) for start, end in allowed_ranges(caller, Action.READ, span.start, span.end))
    items: list[JsonObject] = []
    size = 0
    last = b""
    document: dict[str, object] = {"items": items}
    for key, versioned in itertools.chain.from_iterable(scans):
        size += len(key) + len(versioned[1])
        if len(items) == span.limit or (items and size > PAGE_BYTES):
            document["cursor"] = encode_cursor(last)
            break
        items.append(describe_item(key, FOREIGN_REV if key in store.foreign.pending else versioned[0], versioned[1]))
        last = key
    return orjson.dumps(document)

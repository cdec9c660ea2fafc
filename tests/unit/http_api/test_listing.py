"""The range of keys of one page, and its cursor."""

import orjson
import pytest

from sharedlogkv_replica.core.access.access_policy import ANONYMOUS
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.http_api.listing import (
    decode_cursor,
    encode_cursor,
    parse_key_page_query,
)
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.service.pages import MAX_SKIPPED_KEYS, PAGE_BYTES, KeyPageQuery
from tests.support.replica.pages import render_page
from tests.unit.core.recorded_store import RecordedStore


@pytest.mark.parametrize(
    ("parameters", "span"),
    [
        ({}, KeyPageQuery(b"", None, 100)),
        ({"limit": b"7"}, KeyPageQuery(b"", None, 7)),
        ({"prefix": b"a"}, KeyPageQuery(b"a", b"b", 100)),
        ({"prefix": b"\xff"}, KeyPageQuery(b"\xff", None, 100)),
        ({"prefix": b"a", "start": b"ab", "end": b"ac"}, KeyPageQuery(b"ab", b"ac", 100)),
        ({"prefix": b"b", "start": b"a", "end": b"z"}, KeyPageQuery(b"b", b"c", 100)),
        ({"cursor": b"9.YQ"}, KeyPageQuery(b"a\x00", None, 100, Revision(9))),
        ({"cursor": b"9.YQ", "prefix": b"a", "start": b"a"}, KeyPageQuery(b"a\x00", b"b", 100, Revision(9))),
        ({"revision": b"9"}, KeyPageQuery(b"", None, 100, Revision(9))),
        ({"cursor": b"9.YQ", "revision": b"9"}, KeyPageQuery(b"a\x00", None, 100, Revision(9))),
    ],
)
def test_all_parameters_narrow_the_span(parameters: dict[str, bytes], span: KeyPageQuery) -> None:
    assert parse_key_page_query(parameters) == span


@pytest.mark.parametrize(
    "cursor",
    [
        *(b"9." + key for key in (b"", b"YQ==", b"Y", b"YR", b"YQ\n", b"Y Q", b"+w")),
        *(revision + b"YQ" for revision in (b"", b".", b"09.", b"-9.", b"9" * 19 + b".")),
        b"",
        encode_cursor(Revision(9), b"a" * 4097).encode(),
    ],
)
def test_a_cursor_that_no_listing_returned_is_refused(cursor: bytes) -> None:
    with pytest.raises(RequestRefused):
        decode_cursor(cursor)


def test_a_cursor_of_another_revision_is_refused() -> None:
    with pytest.raises(RequestRefused, match="another listing"):
        parse_key_page_query({"cursor": b"9.YQ", "revision": b"8"})


def test_a_page_has_an_item_however_large() -> None:
    store = Store()
    store.apply([(Offset(0), b"a", b"x" * (PAGE_BYTES + 1), b"7 3 2"), (Offset(1), b"b", b"", b"8")])
    page = render_page(store, KeyPageQuery(b"", None, 10), ANONYMOUS, revision=Revision(9))
    assert page.endswith(b'"version":7}],"cursor":"9.YQ"}')


def test_the_last_page_has_no_cursor_even_if_it_is_full() -> None:
    store = Store()
    store.apply([(Offset(0), b"a", b"1", None), (Offset(1), b"b", b"2", None)])
    assert b"cursor" not in render_page(store, KeyPageQuery(b"", None, 2), ANONYMOUS, revision=Revision(9))
    assert b"cursor" in render_page(store, KeyPageQuery(b"", None, 1), ANONYMOUS, revision=Revision(9))


def test_a_page_of_the_past_stops_among_many_newer_keys_and_the_next_one_continues() -> None:
    made = RecordedStore()
    made.commit({b"a": b"", b"c": b""})
    made.commit({b"b%05d" % number: b"" for number in range(3 * MAX_SKIPPED_KEYS)})
    views = PastViews(made.store, made.history)
    while (view := views.at(Revision(1))) is None:
        pass
    query, pages, steps = KeyPageQuery(b"", None, 10), [], 0
    while query is not None:
        steps += 1
        query = render_page(view, query, ANONYMOUS, revision=Revision(1))
        if isinstance(query, bytes):
            page = orjson.loads(query)
            pages.append([item["key"] for item in page["items"]])
            query = parse_key_page_query({"cursor": page["cursor"].encode()}) if "cursor" in page else None
    assert (pages, steps) == ([["a"], ["c"]], 4)

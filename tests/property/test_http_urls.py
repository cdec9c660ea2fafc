"""Percent-encoding and queries preserve all bytes."""

from urllib.parse import quote_from_bytes, quote_plus, unquote_to_bytes, urlencode

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.http_server.urls import parse_query, percent_decode, split_target


@given(key=st.binary(max_size=200), safe=st.sampled_from(["", "/", "/:@!$&'()*+,;=~"]))
def test_encoded_keys_are_decoded(key: bytes, safe: str) -> None:
    assert percent_decode(quote_from_bytes(key, safe=safe).encode()) == key


@given(key=st.binary(max_size=200))
def test_bytes_may_be_encoded_without_need(key: bytes) -> None:
    assert percent_decode("".join(f"%{byte:02x}" for byte in key).encode()) == key


@given(text=st.binary(max_size=50).map(lambda raw: raw.replace(b"a", b"%").replace(b"b", b"%4")))
def test_text_is_decoded_as_by_urllib_or_refused(text: bytes) -> None:
    assert percent_decode(text) in (unquote_to_bytes(text), None)


@given(parameters=st.dictionaries(st.text("abc", min_size=1, max_size=3), st.binary(max_size=30), max_size=5))
def test_queries_of_html_forms_are_parsed(parameters: dict[str, bytes]) -> None:
    query = urlencode(parameters, quote_via=quote_plus).encode()
    assert parse_query(query, frozenset(parameters)) == parameters
    assert split_target(b"/v1/kv?" + query) == (b"/v1/kv", query)

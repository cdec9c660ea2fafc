"""Lists of URLs."""

import pytest

from sharedlogkv.inputs.addresses import split_urls


@pytest.mark.parametrize(
    ("text", "urls"),
    [
        ("http://a/shop,http://b/shop", ["http://a/shop", "http://b/shop"]),
        ("http://a/shop http://b/shop", ["http://a/shop", "http://b/shop"]),
        ("http://a/, b", ["http://a/", "b"]),
        ("http://proxy/stores/a,b", ["http://proxy/stores/a,b"]),
    ],
)
def test_a_comma_separates_urls_unless_it_is_in_the_path_of_a_single_one(text, urls):
    assert split_urls(text) == urls

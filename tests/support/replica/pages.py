"""Pages of a listing as a client gets them."""

from sharedlogkv_replica.http_api import listing
from sharedlogkv_replica.service.pages import KeyPage, scan_keys


def render_page(store, query, caller, *, revision):
    """Return the JSON of one page, or the query with which to continue."""
    page = scan_keys(store, query, caller, revision=revision)
    return listing.render_page(page) if isinstance(page, KeyPage) else page

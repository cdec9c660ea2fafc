"""The announcements of the replicas' URLs, and their records."""

import pytest

from sharedlogkv_replica.core.announced_urls import EXPIRY_ROUNDS, AnnouncedUrls
from sharedlogkv_replica.core.control_records import (
    UrlAnnouncement,
    UrlExpiry,
    decode_control_record,
    encode_control_record,
)
from sharedlogkv_replica.core.keys import is_own_record, is_reserved

OWN, PEER = UrlAnnouncement("http://a:2379", "store", False), UrlAnnouncement("http://b:2379", "store", False)


@pytest.mark.parametrize("record", [OWN, UrlAnnouncement("https://bücher%41:1", "store", True), UrlExpiry(OWN.url)])
def test_a_record_survives_the_log_and_earlier_releases_take_it_for_one_of_the_store(record):
    entry = encode_control_record(record)
    assert decode_control_record(entry.key, entry.value) == record
    assert is_reserved(entry.key)
    assert is_own_record(entry.key, entry.value)


def test_a_url_expires_after_rounds_without_its_announcement():
    urls = AnnouncedUrls()
    for _ in range(2):
        urls.apply(PEER)
        for _ in range(EXPIRY_ROUNDS):
            assert urls.plan_round([OWN]) == [OWN]
            urls.apply(OWN)
            urls.count_round()
    assert urls.plan_round([OWN]) == [OWN, UrlExpiry(PEER.url)]


def test_replicas_with_and_without_the_option_do_not_replace_each_others_announcement_for_ever():
    urls, configured = AnnouncedUrls(), UrlAnnouncement(OWN.url, "store", True)
    urls.apply(OWN)
    assert not urls.has_all([configured])
    urls.apply(configured)
    assert urls.has_all([OWN, configured])


def test_the_urls_of_a_store_that_was_copied_are_not_listed():
    urls = AnnouncedUrls()
    urls.apply(OWN)
    assert (urls.list_of("store"), urls.list_of("copy")) == ([OWN], [])
    assert not urls.has_all([UrlAnnouncement(OWN.url, "copy", False)])

"""The writer and the reader of backups."""

import gzip
import io
import json

import pytest

from sharedlogkv.cli.backup.file_format import BackupReader, BackupWriter, encode_json
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.client.past.pages import Page

LINE = {"items": [{"key": '"items":[]', "value": "ä\n/", "version": 2}], "origins": [{"user": "ada"}]}
PAGE = {"revision": 2, **LINE, "cursor": "2.YQ", "replica": 'ö}],"items":[]'}


def copy_page(body):
    """Return the lines that a replica's answer adds to a backup."""
    file = io.BytesIO()
    writer = BackupWriter(file.write, Header(2, "2026-03-01T13:30:00Z", 1))
    writer.copy_items(Page(json.loads(body), body))
    writer.finish()
    assert len(list(BackupReader(file, "it").read_pages())) == writer.totals["items"]
    return gzip.decompress(file.getvalue()).splitlines()[1:-1]


def test_a_page_is_not_encoded_again():
    assert copy_page(encode_json(PAGE).replace(b"/", rb"\/")) == [encode_json(LINE).replace(b"/", rb"\/")]


@pytest.mark.parametrize(
    "body",
    [
        encode_json(LINE),
        json.dumps(PAGE).encode(),
        encode_json(PAGE).replace(b"[{", b"[\n{"),
        encode_json({"origins": None, **PAGE}),
        encode_json({"items": None, **PAGE}),
    ],
)
def test_the_layout_of_a_page_does_not_change_its_line(body):
    assert copy_page(body) == [encode_json(LINE)]


def test_an_empty_page_has_no_line_and_a_page_of_an_earlier_release_has_no_origins():
    assert copy_page(encode_json(PAGE | {"items": [], "origins": []})) == []
    assert copy_page(encode_json({"revision": 2, "items": LINE["items"]})) == [encode_json({"items": LINE["items"]})]


@pytest.mark.parametrize("damage", [{"origins": []}, {"origins": None}, {"origins": [1]}, {"items": [1]}])
def test_a_page_whose_lists_do_not_fit_is_not_saved(damage):
    with pytest.raises((TypeError, ValueError)):
        copy_page(encode_json(PAGE | damage))


def test_no_cut_and_no_changed_bit_yields_other_content():
    file, page = io.BytesIO(), [{"key": "a", "value": "b", "version": 2}]
    writer = BackupWriter(file.write, Header(2, "2026-03-01T13:30:00Z", 1))
    writer.add_page("items", page)
    writer.finish()
    data = file.getvalue()

    def read(content):
        try:
            return list(BackupReader(io.BytesIO(content), "it").read_pages())
        except CommandFailed:
            return None

    assert read(data) == [("items", page)]
    assert read(data + data) is None
    for at in range(len(data)):
        assert read(data[:at]) is None
        for bit in range(8):  # some bits, such as those of gzip's time, mean nothing
            assert read(data[:at] + bytes([data[at] ^ 1 << bit]) + data[at + 1 :]) in (None, [("items", page)])

"""Moments as people type them, and the reader of backups."""

import io
import time
from datetime import UTC, datetime

import pytest

from sharedlogkv.cli.backup.file_format import BackupReader, BackupWriter
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.points import format_moment, parse_point

NOW = datetime(2026, 3, 1, 13, 30, tzinfo=UTC)


@pytest.fixture
def in_central_europe(monkeypatch):
    monkeypatch.setenv("TZ", "CET-1")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.usefixtures("in_central_europe")
@pytest.mark.parametrize(
    ("text", "moment"),
    [
        ("14:05", "2026-03-01T13:05:00Z"),
        ("9:05:30", "2026-03-01T08:05:30Z"),
        ("23:50", "2026-02-28T22:50:00Z"),
        ("13:05z", "2026-03-01T13:05:00Z"),
        ("2026-03-01 14:05", "2026-03-01T13:05:00Z"),
        ("2026-02-28", "2026-02-27T23:00:00Z"),
        (" 2026-03-01t08:05:00.5-05:00", "2026-03-01T13:05:00Z"),
        ("10m", "2026-03-01T13:20:00Z"),
        ("1h30m ago", "2026-03-01T12:00:00Z"),
        ("10 minutes ago", "2026-03-01T13:20:00Z"),
        ("1 hour 30min", "2026-03-01T12:00:00Z"),
        ("yesterday 9:05", "2026-02-28T08:05:00Z"),
        ("13:05 UTC", "2026-03-01T13:05:00Z"),
        ("2026-03-01 9:05", "2026-03-01T08:05:00Z"),
        ("20260301T130500Z", "2026-03-01T13:05:00Z"),
    ],
)
def test_a_moment_is_in_local_time_unless_it_names_a_zone(text, moment):
    assert format_moment(parse_point(text, now=NOW)) == moment


def test_a_number_is_a_revision():
    assert parse_point("1405", now=NOW) == 1405


@pytest.mark.parametrize(
    "text", ["", "1.5", "-3", "25:00", "yesterday", "nan", "2026-13-01", "9" * 19 + "d", "2026-03-02"]
)
def test_other_texts_and_the_future_are_refused(text):
    with pytest.raises(ValueError, match=r"must be a revision|in the future"):
        parse_point(text, now=NOW)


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

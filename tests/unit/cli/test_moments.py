"""Moments as people type them, also on the days on which the clocks change."""

import time
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from sharedlogkv.cli.connection import translate_error
from sharedlogkv.cli.points import describe_point, format_local, format_moment, parse_point
from sharedlogkv.client import HistoryGone

NOW = datetime(2026, 3, 1, 13, 30, tzinfo=UTC)  # a Sunday


@pytest.fixture(autouse=True)
def in_central_europe(monkeypatch):
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


FORMS = {
    "2026-03-01T13:05:00Z": [
        *("14:05", "2:05pm", "2:05 P.M.", "today 14:05", "at 14:05", "13:05z", "13:05 UTC", "14:05 CET", "15:05 CEST"),
        *("14:05+01:00", "15:05 UTC+2", "8:05 America/New_York", "sunday 14:05", "@1772370300"),
        *("2026-03-01 14:05", "2026-03-01 1405", "2026/3/1 14:05", "1.3.2026 14:05", "2026-03-01 13:05 UTC"),
        *("20260301T130500Z", " 2026-03-01t08:05:00.5-05:00", "2026-03-01T13:05:00.123456789Z"),
        *("Sun Mar  1 14:05:00 CET 2026", "Sun 01 Mar 2026 02:05:00 PM CET", "Sun, 01 Mar 2026 13:05:00 GMT"),
        *("Sun Mar 1 08:05:00 2026 -0500", "2026-03-01 14:05:00 +0100", "2026-03-01 13:05:00.1 +0000 UTC"),
        *("Mar 01 14:05:00", "March 1st, 2026 at 2:05pm", "Sun 2026-03-01 14:05:00 CET", "14:05:00+01:00:00"),
    ],
    "2026-03-01T13:20:00Z": ["10m", "10min", "10 min", "10 Minutes ago", "-10m", "now-10m", "600 secs ago"],
    "2026-03-01T13:00:00Z": ["2pm", "2 PM", "half an hour ago"],
    "2026-03-01T12:30:00Z": ["an hour ago", "1hr"],
    "2026-03-01T12:00:00Z": [
        "1h30m ago",
        "1H30M",
        "1 hour 30min",
        "1 hour and 30 minutes ago",
        "1.5 hours ago",
        "1h 30m",
    ],
    "2026-03-01T11:00:00Z": ["noon", "12pm"],
    "2026-03-01T08:05:30Z": ["9:05:30", "2026-03-01 9:05:30"],
    "2026-03-01T13:30:00Z": ["now"],
    "2026-02-28T23:00:00Z": ["today", "midnight", "12am", "2026-03-01"],
    "2026-02-28T22:50:00Z": ["23:50"],
    "2026-02-28T13:30:00Z": ["yesterday", "1d", "a day ago"],
    "2026-02-28T08:05:00Z": ["yesterday 9:05", "Yesterday at 9:05am", "9:05 yesterday", "Sat 9:05"],
    "2026-02-22T13:30:00Z": ["1w", "a week ago", "last sunday 14:30"],
    "2026-02-22T15:00:00Z": ["sunday 4pm"],
    "2025-12-31T22:59:00Z": ["Dec 31 23:59"],
    "2025-07-01T12:05:00Z": ["2025-07-01 14:05"],
}


@pytest.mark.parametrize(("moment", "texts"), FORMS.items(), ids=list(FORMS))
def test_a_moment_is_in_local_time_unless_it_names_a_zone(moment, texts):
    assert {text: format_moment(parse_point(text, now=NOW)) for text in texts} == dict.fromkeys(texts, moment)


def test_a_number_is_a_revision():
    assert parse_point("1405", now=NOW) == 1405


@pytest.mark.parametrize(
    "text",
    [
        "",
        "1.5",
        "-3",
        "25:00",
        "13pm",
        "nan",
        "2026-13-01",
        "9" * 19 + "d",
        "14:05 15:05",
        "march",
        "14:05 soon",
        "UTC",
    ],
)
def test_other_texts_are_refused_with_the_forms(text):
    with pytest.raises(ValueError, match="must be a revision, or a moment such as"):
        parse_point(text, now=NOW)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("2026-03-02", "in the future: it is 2026-03-01 14:30:00 CET now"),
        ("today 18:00", "in the future"),
        ("1/2/2026 14:05", "with the day or with the month"),
        ("7:05 CST", "not the local time zone"),
        ("7:05 Europe/Atlantis", "unknown time zone"),
        ("Mon Mar 1 14:05 2026", "weekday that does not fit"),
        ("3M", "minutes or months"),
    ],
)
def test_a_moment_that_may_be_misread_is_refused_with_the_cause(text, message):
    with pytest.raises(ValueError, match=message):
        parse_point(text, now=NOW)


@pytest.mark.parametrize(
    ("now", "text", "moment"),
    [
        ("2026-10-25T00:40:00Z", "2:30", "2026-10-25T00:30:00Z"),
        ("2026-10-25T01:20:00Z", "2:30", "2026-10-25T00:30:00Z"),
        ("2026-10-25T01:40:00Z", "2:30", "2026-10-25T01:30:00Z"),
        ("2026-10-25T01:40:00Z", "2:30 CEST", "2026-10-25T00:30:00Z"),
        ("2026-10-25T01:10:00Z", "2026-10-25 02:30", "2026-10-25T00:30:00Z"),
        ("2026-10-25T01:10:00Z", "20m", "2026-10-25T00:50:00Z"),
        ("2026-10-25T11:00:00Z", "yesterday 14:05", "2026-10-24T12:05:00Z"),
        ("2026-03-29T01:10:00Z", "1:55", "2026-03-29T00:55:00Z"),
        ("2026-03-29T01:10:00Z", "20m", "2026-03-29T00:50:00Z"),
        ("2026-03-29T10:00:00Z", "14:05", "2026-03-28T13:05:00Z"),
    ],
)
def test_a_moment_is_right_when_the_clocks_change(now, text, moment):
    in_local_zone = datetime.fromisoformat(now).astimezone(ZoneInfo("Europe/Berlin"))
    assert format_moment(parse_point(text, now=in_local_zone)) == moment


@pytest.mark.parametrize(
    ("now", "text", "moment", "warning"),
    [
        ("2026-03-29T10:00:00Z", "2:30", "2026-03-29T01:30:00Z", "skip 02:30"),
        ("2026-03-29T23:00:00Z", "2:30", "2026-03-29T01:30:00Z", "skip 02:30"),
        ("2026-04-01T10:00:00Z", "2026-03-29 02:30", "2026-03-29T01:30:00Z", "'2026-03-29 03:30:00+02:00'"),
        ("2026-10-26T10:00:00Z", "2026-10-25 02:30", "2026-10-25T00:30:00Z", "repeat 02:30"),
        ("2026-03-01T13:30:00Z", "14:32", "2026-02-28T13:32:00Z", "2m in the future, so it means the day before"),
    ],
)
def test_a_doubtful_time_works_with_a_warning(now, text, moment, warning, capsys):
    assert format_moment(parse_point(text, now=datetime.fromisoformat(now))) == moment
    assert warning in capsys.readouterr().err


@pytest.mark.parametrize("start", ["2026-03-28T23:00:00.412Z", "2026-10-24T23:00:00.412Z"])
def test_each_time_that_is_shown_can_be_passed_as_the_same_moment(start):
    for minutes in range(0, 240, 10):
        moment = datetime.fromisoformat(start) + timedelta(minutes=minutes)
        assert parse_point(format_local(moment), now=moment + timedelta(days=2)) == moment


def test_a_moment_out_of_reach_is_named_in_local_time():
    error = HistoryGone("history-gone: 2026-03-01T13:05:00.412Z is out of reach")
    assert str(translate_error(error)) == "history-gone: 2026-03-01T14:05:00.412+01:00 is out of reach"


def test_a_plan_shows_local_time_and_age():
    described = describe_point(NOW - timedelta(minutes=4), 812, now=NOW)
    assert described == "revision 812 (2026-03-01 14:26:00 CET, 4m ago)"

"""Passing failures are retried within the timeout, and permanent ones are not."""

import socket

import pytest

from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.s3.transfers import FOLDER, KEY, LARGE, SMALL, URL, connect, fail, load, save
from tests.support.mock_s3 import answer, cut, drop, lose_answer, refuse, stall

SLOW_DOWN = refuse(503, "SlowDown")
PASSING = [
    SLOW_DOWN,
    refuse(500, "InternalError"),
    answer(502, "<html><body>Bad Gateway<br></body></html>"),
    answer(504, "timeout"),
    answer(429, ""),
    refuse(400, "RequestTimeout"),
    refuse(409, "OperationAborted"),
    drop,
]
COMPLETE = "CompleteMultipartUpload"


def list_ranges(s3):
    return [each.headers["Range"] for each in s3.seen]


def test_each_request_outlasts_each_passing_failure(s3):
    uploads = ("PutObject", "CreateMultipartUpload", "UploadPart", COMPLETE)
    s3.faults = {name: list(PASSING) for name in (*uploads, "GetObject", "ListObjectsV2", "DeleteObject")}
    save()
    save(LARGE)
    assert load() == LARGE
    s3.faults["GetObject"] = [*PASSING, cut(2)]
    assert connect().read_head(URL, 5) == LARGE[:5]
    assert len(connect().list_files(FOLDER)) == 1
    connect().delete(URL)
    assert (s3.objects, s3.uploads, any(s3.faults.values())) == ({}, {}, False)


def test_a_body_that_is_damaged_on_its_way_is_sent_again(s3):
    def damage(exchange):
        exchange.body = exchange.body.upper()
        exchange.serve()

    s3.faults["PutObject"] = [damage]
    save()
    assert s3.objects == {KEY: SMALL}


def test_a_storage_that_stays_busy_is_unavailable_after_the_timeout(s3, pauses):
    s3.faults["PutObject"] = [refuse(503, "SlowDown", headers={"Retry-After": "300"})] * 10
    assert fail(save, timeout_seconds=1000) == (ExitStatus.UNAVAILABLE, f"can't write {URL}: PutObject got SlowDown")
    assert pauses == [300] * 3


def test_a_storage_that_is_down_or_silent_is_unavailable(s3, monkeypatch):
    s3.faults["GetObject"] = [stall()] * 10
    status, message = fail(load, timeout_seconds=0.3)
    assert (status, "does not answer in time" in message) == (ExitStatus.UNAVAILABLE, True)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{unused.getsockname()[1]}")
        status, message = fail(load, timeout_seconds=10)
    assert (status, "Connection refused" in message) == (ExitStatus.UNAVAILABLE, True)


@pytest.mark.parametrize(
    ("fault", "status"),
    [
        (refuse(403, "AccessDenied"), ExitStatus.ACCESS_DENIED),
        (refuse(400, "ExpiredToken"), ExitStatus.ACCESS_DENIED),
        (refuse(200, "AccessDenied"), ExitStatus.ACCESS_DENIED),
        (refuse(200, "InvalidPart"), ExitStatus.FAILED),
        (refuse(404, "NoSuchUpload"), ExitStatus.FAILED),
        (refuse(501, "NotImplemented"), ExitStatus.FAILED),
        (refuse(507, "XMinioStorageFull"), ExitStatus.FAILED),
    ],
)
def test_a_permanent_error_is_not_retried(s3, fault, status):
    s3.faults[COMPLETE] = [fault]
    assert fail(save, LARGE)[0] == status
    assert (s3.operations.count(COMPLETE), s3.objects, s3.uploads) == (1, {}, {})


@pytest.mark.parametrize(("mode", "count"), [("standard", 1), ("legacy", 7), ("Adaptive\n", 2)])
def test_the_user_limits_the_attempts_in_each_mode(s3, monkeypatch, mode, count):
    monkeypatch.setenv("AWS_RETRY_MODE", mode)
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", f"{count}\n")
    s3.faults["PutObject"] = [refuse(500, "InternalError")] * 10
    assert fail(save)[0] == ExitStatus.UNAVAILABLE
    assert len(s3.seen) == count


def test_the_adaptive_mode_limits_the_rate_after_a_throttled_request(s3, monkeypatch):
    waits = []
    monkeypatch.setattr("botocore.retries.bucket.TokenBucket.acquire", lambda _: waits.append(len(s3.seen)))
    monkeypatch.setenv("AWS_RETRY_MODE", "adaptive")
    s3.faults["PutObject"] = [SLOW_DOWN]
    save()
    assert waits == [1]


@pytest.mark.parametrize(
    "fault",
    [refuse(200, "InternalError"), answer(200, ""), answer(200, "   "), lose_answer, cut(3)],
    ids=["error inside 200", "empty", "only keep-alive", "lost", "cut"],
)
def test_an_upload_completes_although_its_last_answer_fails(s3, fault):
    s3.faults[COMPLETE] = [fault]
    save(LARGE)
    assert (s3.objects, s3.uploads) == ({KEY: LARGE}, {})


@pytest.mark.parametrize("earlier", [None, LARGE[::-1], LARGE[:-1]], ids=["none", "same size", "same beginning"])
def test_an_earlier_object_does_not_pass_for_a_lost_upload(s3, earlier):
    s3.objects = {} if earlier is None else {KEY: earlier}
    s3.faults[COMPLETE] = [drop, refuse(404, "NoSuchUpload")]
    assert fail(save, LARGE)[0] == ExitStatus.FAILED


def test_a_lost_answer_leaves_the_outcome_unknown_to_credentials_that_only_write(s3):
    s3.faults = {COMPLETE: [lose_answer], "GetObject": [refuse(403, "AccessDenied")]}
    assert fail(save, LARGE)[0] == ExitStatus.OUTCOME_UNKNOWN


def test_a_download_resumes_for_as_long_as_it_advances(s3, monkeypatch):
    monkeypatch.setenv("AWS_MAX_ATTEMPTS", "2")
    s3.objects[KEY], s3.faults["GetObject"] = LARGE, [cut(70_000)] * 3
    assert load() == LARGE
    assert list_ranges(s3) == [None, "bytes=70000-", "bytes=140000-", "bytes=210000-"]


def test_a_stalled_download_resumes(s3):
    s3.objects[KEY], s3.faults["GetObject"] = LARGE, [stall(), stall(cut(1 << 17))]
    assert load(timeout_seconds=4.5) == LARGE
    assert list_ranges(s3)[-1] == "bytes=131072-"


def test_a_download_that_never_advances_ends(s3):
    s3.objects[KEY], s3.faults["GetObject"] = LARGE, [cut(10)] + [cut(0)] * 100
    assert fail(load, timeout_seconds=5)[0] == ExitStatus.UNAVAILABLE


@pytest.mark.parametrize("ignored", ["nothing", "If-Match", "Range"])
@pytest.mark.parametrize("later", [LARGE, LARGE[::-1], SMALL], ids=["same", "replaced", "shorter"])
def test_a_download_never_joins_two_versions(s3, ignored, later):
    def replace(exchange):
        s3.objects[KEY] = later
        del exchange.headers[ignored]
        exchange.send_object()

    s3.objects[KEY], s3.faults["GetObject"] = LARGE, [cut(70_000), replace]
    assert load() == later

"""Uploads, lists and deletions, with the demands that buckets make."""

import base64
import hashlib
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from sharedlogkv.cli.backup.s3 import upload
from sharedlogkv.cli.backup.storage import StoredFile
from sharedlogkv.cli.errors import ExitStatus, Signalled
from tests.integration.backup.s3.transfers import FOLDER, KEY, LARGE, PART_BYTES, SMALL, URL, connect, fail, load, save
from tests.support.mock_s3 import answer, build_crc, refuse

ENCRYPTION, KMS_KEY = "SLKV_S3_SERVER_SIDE_ENCRYPTION", "SLKV_S3_KMS_KEY_ID"


def list_checksums(s3):
    return {name.lower() for each in s3.seen for name in each.headers if "checksum" in name or "MD5" in name}


@pytest.mark.parametrize(("size", "requests"), [(0, 1), (PART_BYTES, 1), (PART_BYTES + 1, 4), (2 * PART_BYTES, 4)])
def test_a_bucket_with_object_lock_gets_md5_and_a_small_backup_one_request(s3, size, requests):
    save(LARGE[:size])
    assert len(s3.seen) == requests
    assert load() == LARGE[:size]
    assert list_checksums(s3) == {"content-md5"}


@pytest.mark.parametrize("reason", ["variable", "FIPS"])
def test_the_newer_checksums_replace_md5(s3, monkeypatch, reason):
    def refuse_md5(*_, **__):
        raise ValueError("unsupported")

    if reason == "FIPS":
        monkeypatch.setattr(upload, "hashlib", SimpleNamespace(md5=refuse_md5))
    else:
        monkeypatch.setenv("AWS_REQUEST_CHECKSUM_CALCULATION", "WHEN_SUPPORTED")
    save()
    save(LARGE)
    assert s3.objects[KEY] == LARGE
    assert list_checksums(s3) == {"x-amz-checksum-crc32", "x-amz-checksum-algorithm"}
    assert s3.seen[-1].body.count(b"<ChecksumCRC32>") == 3


def test_md5_is_not_requested_for_security(s3, monkeypatch):
    def md5(data=b"", *, usedforsecurity=True):
        assert not usedforsecurity
        return hashlib.new("md5", data)

    monkeypatch.setattr(upload, "hashlib", SimpleNamespace(md5=md5))
    save()
    assert list_checksums(s3) == {"content-md5"}


def test_a_download_with_a_wrong_checksum_begins_anew_if_the_user_asks_for_validation(s3, monkeypatch):
    monkeypatch.setenv("AWS_RESPONSE_CHECKSUM_VALIDATION", "when_supported")
    s3.objects[KEY] = SMALL
    headers = {"x-amz-checksum-crc32": base64.b64encode(build_crc(SMALL)).decode()}
    s3.faults["GetObject"] = [lambda exchange: exchange.answer(200, SMALL.upper(), headers)]
    assert load() == SMALL


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({ENCRYPTION: "", KMS_KEY: ""}, (None, None)),
        ({ENCRYPTION: "aes256\n"}, ("AES256", None)),
        ({ENCRYPTION: "aws:kms"}, ("aws:kms", None)),
        ({KMS_KEY: "alias/backups\r\n"}, ("aws:kms", "alias/backups")),
        ({ENCRYPTION: "aws:kms:dsse", KMS_KEY: "1234"}, ("aws:kms:dsse", "1234")),
    ],
)
def test_only_the_first_request_of_an_upload_asks_for_the_encryption(s3, monkeypatch, capfd, data, variables, expected):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    save(data)
    name = "x-amz-server-side-encryption"
    first, *others = [(each.headers[name], each.headers[f"{name}-aws-kms-key-id"]) for each in s3.seen]
    assert first == expected
    assert set(others) <= {(None, None)}
    assert capfd.readouterr().err == ""


def test_a_storage_that_ignores_the_encryption_gets_a_note(s3, monkeypatch, capfd):
    monkeypatch.setenv(ENCRYPTION, "AES256")
    s3.faults["PutObject"] = [lambda exchange: exchange.answer(200, headers={"ETag": "1"})]
    save()
    assert "does not confirm the encryption" in capfd.readouterr().err


@pytest.mark.parametrize("error", [Signalled(2), OSError("the store's error")])
@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
def test_an_interrupted_upload_leaves_nothing(s3, data, error):
    def interrupt():
        with connect().create(URL) as write:
            write(data)
            raise error

    s3.faults["AbortMultipartUpload"] = [refuse(503, "SlowDown")]
    with pytest.raises(type(error)):
        interrupt()
    assert (s3.objects, s3.uploads) == ({}, {})


def test_parts_that_stay_get_a_note_and_do_not_hide_the_error(s3, capfd):
    s3.faults = {"UploadPart": [refuse(400, "QuotaExceeded")], "AbortMultipartUpload": [refuse(403, "AccessDenied")]}
    assert fail(save, LARGE) == (ExitStatus.FAILED, f"can't write {URL}: UploadPart got QuotaExceeded")
    assert "lifecycle rule" in capfd.readouterr().err


def test_a_list_has_all_pages_and_no_folders(s3):
    s3.objects = {f"folder/{number}": b"x" * number for number in range(7)}
    s3.objects |= dict.fromkeys(["folder/", "folder/inner/file", "folder2"], b"")
    moment = datetime(2026, 3, 1, 14, 5, tzinfo=UTC)
    assert connect().list_files(FOLDER) == [StoredFile(str(number), number, moment) for number in range(7)]
    assert connect().list_files("s3://bucket/empty/") == []


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        (refuse(404, "NoSuchBucket"), "create the bucket"),
        (answer(200, "<html><body>Log in</body></html>"), "not a list of objects"),
        (answer(200, ""), "not a list of objects"),
        (answer(200, "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>"), "not a list of objects"),
        (answer(200, "<Result><IsTruncated>true</IsTruncated></Result>"), "only a part of the folder"),
    ],
)
def test_a_doubtful_list_is_never_an_empty_folder(s3, fault, expected):
    s3.faults["ListObjectsV2"] = [fault]
    status, message = fail(connect().list_files, FOLDER)
    assert (status, expected in message) == (ExitStatus.FAILED, True)


def test_a_web_page_is_no_confirmation_of_an_upload(s3):
    s3.faults["PutObject"] = [answer(200, "<html/>")]
    assert "check that the endpoint is S3" in fail(save)[1]


def test_threads_read_the_first_bytes_of_objects(s3):
    s3.objects = {"large": LARGE, "short": b"ab", "empty": b""}
    storage, keys = connect(), ["large", "short", "empty", "missing"] * 4
    with ThreadPoolExecutor(8) as pool:
        heads = list(pool.map(lambda key: storage.read_head(f"s3://bucket/{key}", 5), keys))
    assert heads == [LARGE[:5], b"ab", b"", None] * 4
    assert "NoSuchBucket" in fail(storage.read_head, "s3://other/key", 5)[1]


def test_the_first_bytes_come_from_a_server_that_ignores_ranges(s3):
    s3.faults["GetObject"] = [lambda exchange: exchange.answer(200, LARGE)]
    assert connect().read_head(URL, 5) == LARGE[:5]


def test_deleting_a_missing_object_succeeds(s3, capfd):
    s3.objects[KEY] = SMALL
    s3.faults["DeleteObject"] = [refuse(404, "NoSuchKey")]
    connect().delete(f"{FOLDER}missing")
    connect().delete(URL)
    assert (s3.objects, capfd.readouterr().err) == ({}, "")


def test_a_versioned_bucket_gets_one_note(s3, capfd):
    s3.is_versioned, storage = True, connect()
    storage.delete(URL)
    storage.delete(f"{URL}2")
    assert capfd.readouterr().err.count("keeps deleted backups as old versions") == 1


def test_a_store_comes_back_through_a_storage_that_falters(s3, start_store, slkv):
    source, target = start_store(), start_store()
    slkv(source.url, "put", "key", "value")
    s3.faults = {name: [refuse(503, "SlowDown")] * 3 for name in ("PutObject", "GetObject", "ListObjectsV2")}
    assert slkv(source.url, "backup", FOLDER).status == 0
    assert slkv(target.url, "restore", FOLDER).status == 0
    assert slkv(target.url, "get", "key").output == "value"


def test_a_backup_keeps_a_copy_of_an_object_that_is_not_a_backup(s3, start_store, slkv):
    url = start_store().url
    assert slkv(url, "backup", URL).status == 0
    save()
    assert (slkv(url, "backup", URL).status, s3.objects[f"{KEY}.replaced-1"]) == (0, SMALL)


def test_a_name_of_both_an_object_and_a_folder_means_the_object(s3, start_store, slkv):
    url, bare = start_store().url, FOLDER.rstrip("/")
    last = [slkv(url, "backup", target, "-o", "json") for target in (bare, FOLDER, bare)][-1]
    assert (last.json()["location"], "both an object and a folder" in last.notes) == (bare, True)


def test_a_folder_with_backups_needs_no_final_slash(s3, start_store, slkv):
    url, bare = start_store().url, FOLDER.rstrip("/")
    locations = [slkv(url, "backup", target, "-o", "json").json()["location"] for target in (FOLDER, bare)]
    assert all(location.startswith(FOLDER) for location in locations)
    assert slkv(url, "backup", "--verify", bare, "-o", "json").json()["location"] == locations[-1]

"""Backups in local files and folders."""

import os
from datetime import UTC, datetime
from pathlib import Path

import pytest

from sharedlogkv.cli.backup.storage import LocalStorage, StoredFile
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from tests.support.file_access import share

STORAGE = LocalStorage()
GZIP = b"\x1f\x8b..."


def save(path):
    with STORAGE.create(str(path)) as write:
        write(GZIP)


def make_old(path):
    os.utime(path, (60, 60))


def test_a_list_has_only_regular_files_and_links_to_them(tmp_path):
    save(tmp_path / "file")
    make_old(tmp_path / "file")
    (tmp_path / "folder").mkdir()
    os.mkfifo(tmp_path / "pipe")
    for name, target in {"link": "file", "broken": "gone", "loop": "loop"}.items():
        (tmp_path / name).symlink_to(target)
    expected = {StoredFile(name, len(GZIP), datetime.fromtimestamp(60, UTC)) for name in ("file", "link")}
    assert set(STORAGE.list_files(f"{tmp_path}/")) == expected
    heads = [STORAGE.read_head(str(tmp_path / name), 2) for name in ("link", "pipe", "folder", "broken", "gone")]
    assert heads == [GZIP[:2], None, None, None, None]


def test_a_missing_folder_is_not_empty_and_a_backup_creates_it(tmp_path):
    with pytest.raises(CommandFailed) as raised:
        STORAGE.list_files(f"{tmp_path}/new/inner/")
    assert raised.value.status == ExitStatus.NOT_FOUND
    save(tmp_path / "new/inner" / ("n" * 255))
    assert len(STORAGE.list_files(f"{tmp_path}/new/inner/")) == 1


def test_a_missing_right_is_denied_access(tmp_path, monkeypatch):
    def deny(*_, **__):  # root, who runs the tests in CI, has all rights
        raise PermissionError(13, "Permission denied")

    STORAGE.delete(str(tmp_path / "gone"))
    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", deny)
        with pytest.raises(CommandFailed, match="Permission denied") as raised:
            STORAGE.delete(str(tmp_path / "file"))
    assert raised.value.status == ExitStatus.ACCESS_DENIED


def test_a_backup_removes_only_the_old_partial_files_of_killed_backups(tmp_path):
    killed = {".a.slkv.gz.abcd1234.partial": GZIP, ".b.abcd_234.partial": b""}
    killed[".c.slkv.age.abcd1234.partial"] = b'{"format":"sharedlogkv-backup","version":3}'
    others = {".notes.abcd1234.partial": b"text", "download.partial": GZIP, ".rsync.partial": GZIP}
    for name, content in (killed | others).items():
        (tmp_path / name).write_bytes(content)
        make_old(tmp_path / name)
    (tmp_path / ".young.abcd1234.partial").write_bytes(GZIP)
    save(tmp_path / "new")
    assert {path.name for path in tmp_path.iterdir()} == {*others, ".young.abcd1234.partial", "new"}


def test_the_partial_file_of_a_running_backup_stays_however_old_it_is(tmp_path):
    with STORAGE.create(str(tmp_path / "slow")) as write:
        make_old(*tmp_path.iterdir())
        save(tmp_path / "quick")
        write(GZIP)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"slow": GZIP, "quick": GZIP}


def test_a_stranger_gets_no_backup_by_creating_its_file_in_a_shared_folder(tmp_path):
    tmp_path.chmod(0o1777)
    (path := tmp_path / "nightly").touch()
    share(path)
    save(path)
    assert (path.stat().st_uid, path.read_bytes()) == (os.geteuid(), GZIP)
